"""No other client's write comes between the commands of a short pipeline."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from hashlib import sha1
from typing import Any

import pytest

from respkv.data.keyspace.slots import slot_of
from respkv.replication.replica.core import reads
from tests.harness.client import Client, Command
from tests.server.node.frontend.placements import PLACEMENTS, Placement, placed

GET, INCR = "GET {t}n", "INCR {t}n"
INCR_BY_SCRIPT = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "{t}n"]
GET_BY_SCRIPT = ["EVAL_RO", "return redis.call('GET', KEYS[1])", "1", "{t}n"]
SLOW_GET = ["EVAL_RO", "for i = 1, 3e6 do end return redis.call('GET', KEYS[1])", "1", "{t}n"]
INCREMENTS = (INCR, INCR_BY_SCRIPT, "incr {t}n")
READS = (GET, GET_BY_SCRIPT, SLOW_GET)
OTHERS = ["PING", "SELECT 0", "CLIENT SETNAME x", "CLIENT GETNAME", "NO-SUCH-COMMAND"]
MESSAGES = ["PUBLISH news x", "SPUBLISH {t}news x", "PUBSUB NUMPAT", "CLIENT REPLY ON"]
SHAPES: list[list[Command]] = [
    [GET, INCR],
    [GET, "incr {t}n"],
    [INCR, GET, INCR],
    [GET, *OTHERS, GET],
    [GET, *OTHERS, INCR, *OTHERS, GET],
    [GET, *MESSAGES, GET],
    [GET, *MESSAGES, INCR, *MESSAGES, INCR],
    [GET, INCR_BY_SCRIPT, GET],
    [INCR, GET, *MESSAGES, INCR_BY_SCRIPT, GET, INCR],
    [GET, GET_BY_SCRIPT, GET, INCR],
    [GET, "MULTI", "STRLEN {t}n", "EXEC", GET],
    [GET, "MULTI", "SET {t}a 1", "SET {t}b 1", "PUBLISH news x", "EXEC", GET, INCR],
    [GET, "RESPKV.ONCE me 1 SET {t}a 1", GET, "RESPKV.ONCE you 1 STRLEN {t}a", INCR],
    [GET, "CLIENT LIST", GET],
    [INCR, "XREADGROUP GROUP g c STREAMS {t}s >", "XREAD STREAMS {t}s 0", INCR],
    [GET, "MULTI", "SELECT 0", "SET {t}a 1", "EXEC", INCR],
    [INCR, ["SCRIPT", "LOAD", "return 1"], "SCRIPT EXISTS 0", "CLIENT KILL ID 999999", GET, INCR],
    [*[GET, "STRLEN {t}n"] * 15, GET, INCR],
]
ROUNDS = 2
everywhere = pytest.mark.parametrize("name", PLACEMENTS)


@contextmanager
def rivals(place: Placement, *commands: Command) -> Iterator[None]:
    """Send each command again and again, to each node."""
    is_over = False

    def repeat(client: Client, command: Command) -> None:
        while not is_over:
            assert isinstance(client.call(command), int)

    assert place.node.call("SET", "{t}n", "0") == b"OK"
    for command in commands * (1 if len(place.writable) > 1 else 2):
        for node in place.writable:
            place.cluster.spawn(lambda node=node, each=command: repeat(node.raw_client(), each))
    yield
    is_over = True


def assert_not_interleaved(shape: list[Command], replies: list[Any]) -> None:
    """Assert that only a pipeline's own commands have changed the counter while it ran."""
    own, at_start = 0, set()
    for command, reply in zip(shape, replies, strict=True):
        own += command in INCREMENTS
        if command in INCREMENTS or command in READS:
            at_start.add(int(reply) - own)
    assert len(at_start) == 1, (shape, replies)


def check(client: Client, shape: list[Command]) -> list[Any]:
    replies = client.pipeline(*shape)
    assert_not_interleaved(shape, replies)
    return replies


def check_all(client: Client, shapes: list[list[Command]]) -> None:
    for shape in shapes * ROUNDS:
        check(client, shape)


@everywhere
def test_a_pipeline_is_not_interleaved(name: str) -> None:
    with placed(name) as place, rivals(place, INCR.split()):
        check_all(place.node.raw_client(), SHAPES)


@pytest.mark.slow
@everywhere
def test_a_pipeline_is_not_interleaved_with_scripts(name: str) -> None:
    with placed(name) as place, rivals(place, INCR.split(), INCR_BY_SCRIPT):
        check_all(place.node.raw_client(), [*SHAPES, [GET, "PING", SLOW_GET, GET]])


@pytest.mark.slow
@pytest.mark.parametrize("name", ["leader", "follower", "cluster"])
def test_the_pipeline_of_a_restricted_user_is_not_interleaved(name: str) -> None:
    with placed(name) as place:
        rules = "ACL SETUSER app on nopass ~{t}* &* +@all"
        assert place.node.call(*rules.split()) == b"OK"
        client = place.node.raw_client()
        assert client.call("AUTH", "app", "any") == b"OK"
        place.cluster.advance(1)
        with rivals(place, INCR.split()):
            check_all(client, [*SHAPES, [INCR, "GET forbidden", INCR]])


@pytest.mark.slow
@everywhere
def test_a_pipeline_is_not_interleaved_with_the_clients_earlier_ones_in_flight(name: str) -> None:
    with placed(name) as place, rivals(place, INCR.split()):
        client = place.node.raw_client()
        for shape in SHAPES:
            for earlier in ([GET], [GET, "PING"], [INCR], ["WATCH {t}idle", "UNWATCH"]):
                client.send_all(*earlier)
                client.send_all(*shape)
                client.send_all(GET)
                client.replies(len(earlier))
                assert_not_interleaved(shape, client.replies(len(shape)))
                client.reply()


@pytest.mark.parametrize("name", ["standalone", "lease", "follower", "cluster"])
def test_reads_see_one_state_although_a_key_expires_among_them(name: str) -> None:
    keys = [f"{{t}}{number}" for number in range(30)]
    with placed(name) as place, rivals(place, INCR.split()):
        client = place.node.raw_client()
        client.pipeline(*[f"SET {key} x PX {5 + 2 * at}" for at, key in enumerate(keys)])
        alive = True
        while alive:
            _, pong, alive, _ = check(client, [GET, "PING", ["EXISTS", *keys], GET])
            assert pong == b"PONG"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["standalone", "leader", "follower"])
def test_a_pipeline_is_not_divided_by_a_full_entry_or_a_full_queue(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    large = ["SET", "{t}large", "x" * 200]
    with placed(name) as place, rivals(place, INCR.split()):
        monkeypatch.setattr(reads, "ENTRY_BYTES_MAX", 100)
        check_all(place.node.raw_client(), [[GET, large, INCR, large, large, INCR]] * 3)
        place.node.machine.storage.pending_bytes_max = 100
        check_all(place.node.raw_client(), [[GET, large, INCR, large, large, INCR]] * 3)


@pytest.mark.slow
@everywhere
def test_reads_see_one_state_although_a_message_precedes_a_slow_script(name: str) -> None:
    with placed(name) as place, rivals(place, INCR.split()):
        check_all(place.node.raw_client(), [[GET, between, SLOW_GET] for between in MESSAGES])


def test_a_pipeline_is_not_divided_by_fetching_a_script_from_another_node() -> None:
    with placed("follower") as place, rivals(place, INCR.split()):
        for number in range(3):
            source = f"return {number}"
            assert (
                place.writable[place.writable.index(place.node) - 1].call("EVAL", source, "0")
                == number
            )
            shape = [GET, INCR, f"EVALSHA {sha1(source.encode()).hexdigest()} 0", INCR]
            assert check(place.node.raw_client(), shape)[2] == number


@pytest.mark.parametrize("name", ["standalone", "leader", "follower", "cluster"])
def test_a_pipeline_is_not_divided_by_what_a_transaction_leaves_behind(name: str) -> None:
    with placed(name) as place, rivals(place, INCR.split()):
        client = place.node.raw_client()
        for number in range(4):
            source = f"return {number}"
            first = ["SCRIPT", "LOAD", source] if number % 2 else ["EVAL", source, "1", "{t}a"]
            again = f"EVALSHA {sha1(source.encode()).hexdigest()} 1 {{t}}a"
            assert check(client, [INCR, "MULTI", first, "EXEC", again, INCR])[4] == number
        if name == "cluster":
            return
        for inside, last in (("SET a 1", INCR), ("GET a", GET), ("GET a", INCR)):
            shape = [GET, "MULTI", "SELECT 1", inside, "EXEC", "GET a", "SELECT 0", last]
            assert check(client, shape)[5] == b"1"
        check(client, [INCR, "MULTI", "CLIENT TRACKING ON", "EXEC", "CLIENT TRACKING OFF", INCR])


def test_a_refused_transaction_selects_no_database() -> None:
    shape = ["MULTI", "SELECT 1", "SET a 1", "EXEC", "SET b 1"]
    with placed("follower", "--busy-reply-threshold", "50") as place:
        client, leader = place.node.raw_client(), place.cluster.leader()
        assert client.call("SET", "a", "0") == b"OK"
        leader.raw_client().send("EVAL", "while true do end", "0")
        place.cluster.advance(0.01)
        assert all(isinstance(reply, Exception) for reply in client.pipeline(*shape)[3:])
        assert leader.call("SCRIPT", "KILL") == b"OK"
        place.cluster.advance(0.5)
        assert client.call("MGET", "a", "b") == [b"0", None]


def test_a_pipeline_is_not_divided_by_costly_commands_or_long_replies() -> None:
    costly = "SETRANGE {t}large 3000000 x"
    with placed("standalone") as place:
        client = place.node.raw_client()
        assert client.call("RPUSH", "{t}list", *["x"] * 30_000) == 30_000
        with rivals(place, INCR.split()):
            check(client, [INCR, costly, "DEL {t}large", costly, INCR])
            check(client, [GET, "LRANGE {t}list 0 -1", GET])


def test_a_followers_reads_and_scripts_share_one_entry() -> None:
    with placed("follower") as place:
        client, raft = place.node.raw_client(), place.node.machine.node.replica.raft
        assert client.call("SET", "{t}n", "1") == b"OK"
        before = raft.last_index
        replies = client.pipeline(GET, INCR_BY_SCRIPT, GET, INCR, "OBJECT ENCODING {t}n")
        assert replies == [b"1", 2, b"2", 3, b"int"]
        assert raft.last_index == before + 1


@everywhere
def test_reads_alone_cost_no_entry(name: str) -> None:
    with placed(name) as place:
        client = place.node.raw_client()
        assert client.call("SET", "{t}n", "1") == b"OK"
        replicas = place.node.machine.node.replicas()
        before = [replica.raft.last_index for replica in replicas]
        check(client, [GET, *OTHERS, *MESSAGES, GET_BY_SCRIPT, "SORT {t}none", GET])
        assert [replica.raft.last_index for replica in replicas] == before


def test_a_read_costs_no_entry_for_a_write_to_another_partition() -> None:
    with placed("cluster-lease") as place:
        router = place.node.machine.node.router
        read = router.replica_of(slot_of(b"t"))
        keys = place.cluster.keys_led_by(place.node, 20)
        other = next(key for key in keys if router.replica_of(slot_of(key)) is not read)
        before = read.raft.last_index
        assert place.node.pipeline(GET, ["INCR", other]) == [None, 1]
        assert read.raft.last_index == before


@pytest.mark.slow
@pytest.mark.parametrize("name", ["leader", "lease", "follower"])
def test_a_pipeline_is_not_interleaved_during_requested_failovers(name: str) -> None:
    with placed(name) as place, rivals(place, INCR.split(), INCR_BY_SCRIPT):
        client = place.node.raw_client()
        for _ in range(2):
            leader = place.cluster.leader()
            failover = place.cluster.spawn(partial(leader.call, "SENTINEL", "FAILOVER", "mymaster"))
            check_all(client, SHAPES[:10])
            assert failover.result() == b"OK"
            while leader.machine.node.replica.leads:
                check_all(client, SHAPES[:10])


def test_a_read_stays_with_a_deletion_while_memory_is_full() -> None:
    with placed("leader") as place:
        tokens = [f"token:{number}" for number in range(10)]
        place.node.pipeline(*[f"SET {token} user" for token in tokens])
        assert place.node.call("CONFIG", "SET", "maxmemory", "1") == b"OK"
        place.cluster.advance(0.5)
        assert "OOM" in str(place.node.call("SET", "more", "x"))
        clients = [node.raw_client() for node in place.writable * 2]
        for token in tokens:
            for client in clients:
                client.send_all(f"GET {token}", f"DEL {token}")
            assert [client.replies(2)[0] for client in clients].count(b"user") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "write",
    [
        "SET {t}a 1",
        "MULTI|SET {t}a 1|EXEC",
        "PUBLISH news x|SET {t}a 1",
        "RESPKV.ONCE me 1 SET {t}a 1",
        "EVAL redis.call(KEYS[1],1) 1 INCR",
    ],
)
def test_reads_see_one_state_although_a_write_between_them_is_refused(write: str) -> None:
    """The follower's disk has room again before the first read is confirmed."""
    shape = [GET, *write.split("|"), GET]
    with placed("follower") as place:
        cluster, leader, disk = place.cluster, place.cluster.leader(), place.node.machine.disk
        client, capacity = place.node.raw_client(), disk.capacity
        with rivals(Placement(cluster, leader, [leader]), INCR.split()):
            disk.capacity = disk.used + 1000
            cluster.advance(0.2)
            cluster.stall(place.node, leader, 0.3)
            client.send_all(*shape)
            cluster.advance(0.01)
            disk.capacity = capacity
            replies = client.replies(len(shape))
        assert "MISCONF" in str(replies[-2])
        assert_not_interleaved(shape, replies)


@pytest.mark.parametrize("name", ["standalone", "follower", "cluster"])
def test_a_run_of_subcommands_is_answered_like_single_calls(name: str) -> None:
    calls = [
        *("OBJECT ENCODING {t}a", "OBJECT REFCOUNT {t}a", "OBJECT REFCOUNT {t}b"),
        *("MEMORY USAGE {t}a", "MEMORY USAGE {t}b", "MEMORY USAGE", "MEMORY USAGE"),
        *("XINFO GROUPS {t}a", "XINFO GROUPS {t}b", "OBJECT NO {t}a", "OBJECT NO {t}a"),
        *("EVAL return(1) 0", "MEMORY USAGE {t}a", "MEMORY USAGE {t}secret"),
    ]
    with placed(name) as place:
        client = place.node.raw_client()
        client.pipeline("SET {t}a text", "ACL SETUSER u on nopass +@all ~{t}?", "AUTH u x")
        alone = [repr(client.pipeline(call)[0]) for call in calls]
        assert "NOPERM" in alone[-1]
        assert list(map(repr, client.pipeline(*calls))) == alone
