"""`refuse-huge-commands`: a command that would block other clients is refused without effect."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.data.commands.reference import Argv, Served
from tests.harness.local_cluster import LocalCluster

pytestmark = pytest.mark.system

COUNT = 21_000
ITEMS = [b"%05d" % number for number in range(COUNT)]
REFUSED = b"this would keep other clients waiting, and refuse-huge-commands is on"
FILLED: list[Argv] = [
    [b"RPUSH", b"list", *ITEMS],
    [b"SADD", b"set", *ITEMS],
    [b"SADD", b"few", *ITEMS[:10]],
    [b"ZADD", b"sorted", *[part for item in ITEMS for part in (b"1", item)]],
    [b"GEOADD", b"places", *[part for item in ITEMS for part in (b"13", b"52", item)]],
    [b"SETBIT", b"bits", b"100000000", b"1"],
    [b"EVAL", b"for _ = 1, %d do redis.call('XADD', 'stream', '*', 'f', 'v') end" % COUNT, b"0"],
    [b"XGROUP", b"CREATE", b"stream", b"behind", b"0"],
    [b"XGROUP", b"CREATE", b"stream", b"level", b"0"],
    [b"XREADGROUP", b"GROUP", b"level", b"busy", b"STREAMS", b"stream", b">"],
]
HUGE_AND_SMALL = [
    ("SPOP set 20001", "SPOP set 2"),
    ("LPOP list 20001", "LPOP list"),
    ("ZPOPMIN sorted 20001", "ZPOPMIN sorted 2"),
    ("ZMPOP 1 sorted MIN COUNT 20001", "ZMPOP 1 sorted MIN COUNT 2"),
    ("SUNIONSTORE made set few", "SINTERSTORE made set few"),
    ("ZUNIONSTORE made 1 sorted", "ZDIFFSTORE made 2 few sorted"),
    ("SORT list STORE made", "SORT few STORE made"),
    ("BITOP NOT made bits", "COPY bits made REPLACE"),
    ("ZRANGESTORE made sorted 0 -1", "ZRANGESTORE made sorted 0 9 BYSCORE LIMIT 0 5"),
    ("ZREMRANGEBYRANK sorted 1 -1", "ZREMRANGEBYRANK sorted -2 -1"),
    ("ZREMRANGEBYSCORE sorted 0 1", "ZREMRANGEBYSCORE sorted (1 +inf"),
    ("ZREMRANGEBYLEX sorted - +", "ZREMRANGEBYLEX sorted - [00020"),
    (
        "GEOSEARCHSTORE made places FROMLONLAT 13 52 BYRADIUS 1 km",
        "GEOSEARCHSTORE made places FROMLONLAT 30 30 BYRADIUS 1 km",
    ),
    ("XTRIM stream MAXLEN 0 DELREF", "XTRIM stream MAXLEN 0 ACKED"),
    ("XREADGROUP GROUP behind c STREAMS stream >", "XREADGROUP GROUP level c STREAMS stream >"),
    (
        "XREADGROUP GROUP level busy STREAMS stream 0",
        "XREADGROUP GROUP level busy COUNT 2 STREAMS stream 0",
    ),
    (
        "XREADGROUP GROUP behind c COUNT 10001 STREAMS stream stream > >",
        "ZRANGESTORE made sorted 0 9 BYSCORE LIMIT 20900 -1",
    ),
    (
        "XAUTOCLAIM stream level c 0 0 COUNT 20001 JUSTID JUSTID",
        "XAUTOCLAIM stream level c 0 0 COUNT 2",
    ),
    ("XGROUP DELCONSUMER stream level busy", "XGROUP DELCONSUMER stream level c"),
]
CALL = [b"EVAL", b"return redis.call(unpack(ARGV))", b"0"]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    served = Served(tmp_path_factory.mktemp("huge"))
    try:
        assert not [reply for reply in served.call_all(FILLED) if reply[:1] == b"-"]
        assert served.call([b"CONFIG", b"SET", b"refuse-huge-commands", b"yes"]) == b"+OK\r\n"
        yield served
    finally:
        served.close()


@pytest.mark.parametrize(("huge", "small"), HUGE_AND_SMALL)
def test_a_huge_write_is_refused_also_in_a_script_and_a_small_one_is_accepted(
    server: Served, huge: str, small: str
) -> None:
    server.call([b"DEL", b"made"])
    sizes = [[b"LLEN", b"list"], [b"SCARD", b"set"], [b"ZCARD", b"sorted"], [b"EXISTS", b"made"]]
    sizes.append([b"XINFO", b"GROUPS", b"stream"])
    before = server.call_all(sizes)
    for head in ([], CALL):
        assert server.call([*head, *huge.encode().split()]).startswith(b"-ERR " + REFUSED)
    assert server.call_all(sizes) == before
    for head in ([], CALL):
        assert server.call([*head, *small.encode().split()])[:1] != b"-"


@pytest.mark.parametrize("head", ["RPUSH many", "MGET", "EVAL return 0"])
def test_very_many_arguments_are_refused(server: Served, head: str) -> None:
    assert REFUSED in server.call([*head.encode().split(), *ITEMS])
    assert server.call([b"EXISTS", b"many"]) == b":0\r\n"


def test_the_other_commands_of_a_pipeline_run_in_order(server: Served) -> None:
    pops = [[b"RPOP", b"three", count] for count in (b"1", b"20001", b"1")]
    _, first, huge, second = server.call_all([[b"RPUSH", b"three", b"a", b"b", b"c"], *pops])
    assert (first, second) == (b"*1\r\n$1\r\nc\r\n", b"*1\r\n$1\r\nb\r\n")
    assert REFUSED in huge


def test_the_limit_applies_to_the_sum_of_a_transaction(server: Served) -> None:
    half = [b"RPUSH", b"halves", *ITEMS[: COUNT // 2]]
    *_, reply = server.call_all([[b"MULTI"], half, half, [b"EXEC"]])
    assert reply.startswith(b"-EXECABORT Transaction discarded because of: " + REFUSED)
    assert server.call_all([[b"MULTI"], half, [b"EXEC"]])[-1] == b"*1\r\n:%d\r\n" % (COUNT // 2)


def test_a_long_read_is_served_incrementally_but_refused_in_a_script(server: Served) -> None:
    read = [b"LRANGE", b"list", b"0", b"20499"]
    assert server.call(read).startswith(b"*20500\r\n")
    assert REFUSED in server.call([*CALL, *read])


def test_a_script_or_a_transaction_that_has_begun_to_write_runs_on(server: Served) -> None:
    read = b"return #redis.call('LRANGE', 'list', 0, 20499)"
    assert server.call([b"EVAL", b"redis.call('INCR', 'n') " + read, b"0"]) == b":20500\r\n"
    *_, reply = server.call_all([[b"MULTI"], [b"EVAL", read, b"0"], [b"DEL", b"n"], [b"EXEC"]])
    assert reply == b"*2\r\n:20500\r\n:1\r\n"


def test_a_restore_payload_is_judged_by_its_element_count(server: Served) -> None:
    def restored(key: bytes) -> bytes:
        payload = server.call([b"DUMP", key]).partition(b"\r\n")[2][:-2]
        return server.call([b"RESTORE", b"made", b"0", payload, b"REPLACE"])

    assert REFUSED in restored(b"set")
    assert restored(b"few") == restored(b"bits") == b"+OK\r\n"


def test_nodes_that_refuse_huge_commands_still_apply_committed_ones(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--refuse-huge-commands", "yes") as local_cluster:
        assert REFUSED.decode() in str(local_cluster.at_leader(b"SADD", b"set", *ITEMS))
        leader = local_cluster.leader_of(b"set")
        assert leader.call("CONFIG", "SET", "refuse-huge-commands", "no") == b"OK"
        assert leader.call(b"SADD", b"set", *ITEMS) == COUNT
        leader.kill()
        local_cluster.wait_ready()
        assert local_cluster.at_leader(b"SCARD", b"set") == COUNT
