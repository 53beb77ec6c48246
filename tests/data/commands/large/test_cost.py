"""The memory cost of commands is estimated before admission; see respkv/replication/replica/room."""

import random
from pathlib import Path

import pytest

from respkv.data.commands.estimates import Need
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import EXPANDS, resolve
from respkv.data.keyspace.type_table.table import estimate_payload_memory
from respkv.data.keyspace.types.memory_estimate import unpacked_memory_of
from tests.data.commands.generic.test_dump_restore import VALUES, dumped, fill
from tests.data.commands.reference import Argv, Ours, Reference, Served, Server
from tests.harness.simulated import SimulatedServer

MEMBERS = [b"%d" % number for number in range(15_000)]
LARGE_BYTES = 20_000


def used_bytes(ours: Ours, key: bytes) -> int:
    value = ours.keyspace.databases[0].get(key)
    return 0 if value is None else unpacked_memory_of(key, value)


@pytest.mark.parametrize("name", VALUES)
def test_payload_estimate_is_close_to_the_restored_size(
    name: str, reference: Reference, handlers: Ours
) -> None:
    reference.call([b"DEL", b"k"])
    fill(reference, VALUES[name])
    payload = dumped(reference)
    handlers.call([b"RESTORE", b"k", b"0", payload])
    used = used_bytes(handlers, b"k")
    estimate = estimate_payload_memory(payload)
    assert estimate < 10 * used  # the estimate ignores the length of the items in a node
    assert used < 4 * estimate + LARGE_BYTES


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "SUNIONSTORE to a b",
        "SINTERSTORE to a b",
        "SDIFFSTORE to a none",
        "ZUNIONSTORE to 2 a b",
        "ZINTERSTORE to 2 a b WEIGHTS 1 2",
        "ZDIFFSTORE to 2 z none",
        "ZRANGESTORE to z 0 -1",
        "ZRANGESTORE to z 0 inf BYSCORE",
        "ZRANGESTORE to z 100 4000",
        "ZRANGESTORE to z 0 inf BYSCORE LIMIT 5 3000",
        "COPY a to",
        "SORT a STORE to",
        "BITOP NOT to text",
    ],
)
def test_command_estimate_is_close_to_the_size_of_its_result(line: str, handlers: Ours) -> None:
    handlers.call([b"SADD", b"a", *MEMBERS])
    handlers.call([b"SADD", b"b", *MEMBERS])
    scored = [word for member in MEMBERS for word in (member, member)]
    handlers.call([b"ZADD", b"z", *scored])
    handlers.call([b"SET", b"text", b"x" * 1_000_000])
    argv = line.encode().split()
    command = resolve(argv)
    assert command.flags & EXPANDS
    need = Need(Sizes(handlers.keyspace, 0, {}))
    need.add(command, argv)
    estimate = need.cost_bytes
    assert handlers.call(argv)[:1] == b":"
    assert list(need.sizes.expected) == [b"to"]
    assert estimate / 5 < used_bytes(handlers, b"to") < 2 * estimate


@pytest.mark.parametrize("line", ["BITOP OR total total text", "SUNIONSTORE total total total a"])
def test_a_pipeline_that_accumulates_in_one_key_needs_few_entries(line: str) -> None:
    with SimulatedServer("--memory-limit", "128mb") as server:
        node = server.leader()
        node.pipeline(["SET", "text", bytes(20_000)], "SADD a 1 2 3")
        before = int(node.info("respkv")["applied_index"])
        assert len(set(node.pipeline(*[line, "EXISTS total"] * 100)[::2])) == 1
        assert int(node.info("respkv")["applied_index"]) - before <= 3
        assert len(set(node.pipeline("MULTI", *[line] * 2_000, "EXEC")[-1])) == 1


@pytest.mark.slow
def test_pipeline_of_unions_stops_at_maxmemory(tmp_path: Path) -> None:
    """One union may exceed the limit, as in Redis; all later ones get OOM."""
    served = Served(tmp_path, "--maxmemory", "10mb")
    for key in (b"a", b"b"):
        served.call([b"SADD", key, *[key + member for member in MEMBERS]])
    unions = [[b"SUNIONSTORE", b"to%d" % number, b"a", b"b"] for number in range(40)]
    replies = [reply[:4] for reply in served.call_all(unions)]
    stored = replies.count(b":300")
    assert 0 < stored < 10
    assert replies == [b":300"] * stored + [b"-OOM"] * (len(unions) - stored)
    served.close()


@pytest.mark.parametrize("name", [b"COPY", b"RENAME", b"RENAMENX"])
@pytest.mark.parametrize(("size", "entries"), [(10, 1), (900_000, 4)])
def test_commands_that_rewrite_large_strings_are_spread_over_entries(
    name: bytes, size: int, entries: int
) -> None:
    with SimulatedServer("--cache-memory", "64mb") as server:
        node = server.leader()
        for number in range(9):
            node.call(b"SET", b"%d" % number, bytes(size))
        node.call("SAVE")  # only a value that is on disk costs a rewrite
        before = int(node.info("respkv")["applied_index"])
        calls = [[name, b"%d" % number, b"new%d" % number] for number in range(8)]
        node.pipeline(*calls, *["PING"] * 32)  # a short pipeline would stay whole
        assert int(node.info("respkv")["applied_index"]) - before == entries
        assert node.call("GET", "new7") == bytes(size)


def pipeline(rng: random.Random) -> list[Argv]:
    """Return expensive calls mixed with cheap ones, all of which must keep their order."""
    calls: list[Argv] = []
    for _ in range(rng.randrange(5, 15)):
        one, other = rng.sample([b"a", b"b", b"c", b"d"], 2)
        block = rng.choice(
            [
                [[b"SUNIONSTORE", one, other, b"a"]],
                [[b"SUNIONSTORE", one, other, b"a"], [b"SINTERSTORE", other, one, b"b"]],
                [[b"COPY", one, other, b"REPLACE"]],
                [[b"SCARD", one]],
                [[b"SADD", one, b"%d" % rng.randrange(100_000)], [b"SCARD", one]],
                [[b"SADD", b"a", *MEMBERS[:3_000]], [b"COPY", b"a", one]],
                [[b"MULTI"], [b"SREM", one, b"5"], [b"SCARD", one], [b"EXEC"]],
                [[b"WATCH", one], [b"MULTI"], [b"COPY", one, other], [b"EXEC"], [b"SCARD", other]],
                [[b"SELECT", b"1"], [b"COPY", one, other], [b"SCARD", other], [b"SELECT", b"0"]],
                [[b"EVAL", b"return redis.call('SCARD', KEYS[1])", b"1", one]],
                [[b"ECHO", one], [b"EXISTS", one, other]],
            ]
        )
        calls += block
    return calls


def test_replies_keep_their_order_under_backpressure(reference: Reference, served: Served) -> None:
    rng = random.Random(1)
    servers: tuple[Server, ...] = (reference, served)
    for server in servers:
        server.clear()
        server.call([b"SADD", b"a", *MEMBERS])
        server.call([b"SADD", b"b", *[b"b" + member for member in MEMBERS]])
    connections = [[server.connect() for _ in range(2)] for server in servers]
    for _ in range(20):
        calls = pipeline(rng)
        found = []
        for first, second in connections:
            found.append(first.pipeline(*calls))
            found[-1] += second.pipeline(*calls)  # the same calls again, from another client
        assert found[1] == found[0], calls
    for pair in connections:
        for connection in pair:
            connection.close()
