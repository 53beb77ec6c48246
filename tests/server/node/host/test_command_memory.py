"""No logged command takes a real process over its memory limit, whatever its keys hold."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from tests.harness.wait import wait_until
from tests.server.node.host.test_memory_limit import Limited

LIMIT = 152
COUNT = 2_500  # of 40 kB each
pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

FILL = {"stream": "XADD all * f", "list": "RPUSH all", "set": "SADD all", "zset": "ZADD all 1"}
READ = "XREADGROUP GROUP g c STREAMS k"
LUA = "EVAL return(redis.call(unpack(ARGV))) 0"
# Each line starts with a copy of the backlog. A comma separates the commands of one pipeline.
FITTING = {
    "stream": [
        f"{READ} >, {READ} 0, XAUTOCLAIM k g d 0 0 COUNT 99999, XGROUP DELCONSUMER k g d",
        f"RESPKV.ONCE me 1 {READ} >, XREADGROUP GROUP g d CLAIM 0 STREAMS k >, XGROUP DESTROY k g",
        f"MULTI, RENAME k k2, {READ}2 >, EXEC, XTRIM k2 MAXLEN 1 DELREF",
        "XTRIM k MAXLEN 1",
        f"{LUA} XREADGROUP GROUP g c COUNT 100 STREAMS k >",
    ],
    "list": [
        "RPOP k 99999",
        "BLMPOP 0 1 k LEFT COUNT 2400",
        "LREM k 0 x, LTRIM k 5 9",
        "MULTI, LRANGE k 0 -1, MOVE k 1, EXEC",
        f"{LUA} LPOP k 100",
        f"{LUA} LRANGE k 0 299",
        "LTRIM k 0 250, SORT k ALPHA STORE k2",
        "SETRANGE k2 500000000 x, APPEND k2 x, BITOP OR k k2 k2, DEL k k2",
    ],
    "set": ["SPOP k 100"],
    "zset": ["ZPOPMAX k 2400", "BZMPOP 0 1 k MIN COUNT 800", "ZREMRANGEBYRANK k 0 1200"],
}
REFUSED = {
    "stream": [f"{LUA} {READ} >", "MULTI, XRANGE k - +, DEL k, EXEC"],
    "list": [
        "SORT k ALPHA STORE k2",
        "MULTI, DUMP k, DEL k, EXEC",
        "SETBIT k2 4000000000 1, GETDEL k2",
        "SETBIT k2 4000000000 1, BITOP NOT k k2",
    ],
    "set": ["SPOP k 99999", "RENAME k k2, SPOP k2 2000", "MULTI, SMEMBERS k, DEL k, EXEC"],
    "zset": [f"{LUA} ZPOPMIN k 99999", "GEOSEARCHSTORE k2 k FROMLONLAT -179.9 -85 BYRADIUS 99 km"],
}


def fill(client, kind):
    pipeline = client.pipeline(transaction=False)
    for number in range(COUNT):
        pipeline.execute_command(*FILL[kind].split(), b"%08d" % number * 5_000)
        if number % 10 == 9:
            pipeline.execute()


@pytest.mark.parametrize("is_blocked", [False, True])
def test_many_consumers_share_a_backlog_at_once(tmp_path, is_blocked):
    def consume(name):
        reply = client.execute_command(
            *f"XREADGROUP GROUP g {name} COUNT 50 BLOCK 0 STREAMS all >".split()
        )
        return len(reply[0][1])

    with ThreadPoolExecutor(50) as threads, Limited(tmp_path / "data", LIMIT) as server:
        client = server.client
        fill(client, "stream")
        client.xgroup_create("all", "g", "$" if is_blocked else "0")
        counts = threads.map(consume, range(50))
        if is_blocked:
            wait_until(lambda: client.info("clients")["blocked_clients"] == 50)
            client.xgroup_setid("all", "g", "0")
            client.xadd("all", {"f": "v"})
        assert sum(counts) == COUNT
        assert server.peak_mebibytes() < LIMIT


@pytest.mark.parametrize("kind", FILL)
def test_commands_on_a_backlog_fit_or_are_refused(tmp_path, kind):
    with Limited(tmp_path / "data", LIMIT) as server:
        client = server.client
        client.response_callbacks.clear()
        pipeline = client.pipeline(transaction=False)
        fill(client, kind)
        if kind == "stream":
            client.xgroup_create("all", "g", "0")
        for line in FITTING[kind] + REFUSED[kind]:
            client.delete("k", "k2")
            wait_until(lambda: pipeline.copy("all", "k").execute(raise_on_error=False) == [1])
            for command in line.split(", "):
                pipeline.execute_command(*command.split())
            replies = pipeline.execute(raise_on_error=False)
            errors = [str(each) for each in replies if isinstance(each, redis.ResponseError)]
            assert ["memory limit" in each for each in errors] == [True] * (line in REFUSED[kind])
            assert server.peak_mebibytes() < LIMIT, line
        server.kill()
        server.start()
        assert client.exists("all")
        assert server.peak_mebibytes() < LIMIT


def test_a_script_frees_what_it_has_read(tmp_path):
    with Limited(tmp_path / "data", LIMIT) as server:
        fill(server.client, "list")
        for _ in range(3):
            assert len(server.client.execute_command(*f"{LUA} LRANGE all 0 199".split())) == 200
            assert server.client.info("memory")["used_memory_lua"] < 1 << 20
