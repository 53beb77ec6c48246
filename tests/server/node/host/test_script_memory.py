"""No script takes a real process over its memory limit, or ends halfway because of it."""

import random
import sys
from pathlib import Path

import pytest

from tests.harness.client import Client
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

LIMIT_MIB = 192
LIMIT = "--memory-limit", f"{LIMIT_MIB}mb"
KEYS = "2", "due", "queue"
MOVE = """
    local due = redis.call('ZRANGE', KEYS[1], 0, ARGV[1])
    redis.call('ZREMRANGEBYRANK', KEYS[1], 0, #due - 1)
    for at = 1, #due, 100 do redis.call('RPUSH', KEYS[2], unpack(due, at, math.min(at + 99, #due))) end
    return #due
"""
TEXT = "local s = ('x'):rep(1e6)"
LIST = f"{TEXT} local t = {{}} for i = 1, 400 do t[i] = s end"
HUNGRY = {
    "a read": "return #redis.call('ZRANGE', KEYS[1], 0, -1)",
    "many reads": "local t = {} for i = 1, 1e5 do t[i] = redis.call('ZRANGE', KEYS[1], 0, 0)[1] .. i end",
    "writes": f"{TEXT} for i = 1, 400 do redis.call('SET', KEYS[2], s) end",
    "one call": f"{LIST} redis.call('RPUSH', KEYS[2], unpack(t))",
    "messages": f"{TEXT} for i = 1, 400 do redis.call('PUBLISH', 'news', s) end",
    "tables": "local t = {} for i = 1, 1e7 do t[i] = {i} end",
    "one allocation": "local s = 'x' pcall(function() for _ = 1, 27 do s = s .. s end end)",
    "table.concat": f"{LIST} pcall(table.concat, t)",
    "cjson": f"{LIST} pcall(cjson.encode, t)",
    "a result": f"{LIST} return t",
}


def peak_mib(server):
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) >> 10


def schedule(client, megabytes):
    for _ in range(megabytes):
        client.call(
            "ZADD", "due", *[w for _ in range(100) for w in ("1", random.randbytes(10_000))]
        )
    return 100 * megabytes


def fill_cache(client):
    for number in range(80):
        client.pipeline(*[("RPUSH", f"{number}:{at}", bytes(20_000)) for at in range(50)])


@pytest.fixture(scope="module")
def limited(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("limited") / "data", *LIMIT) as server:
        with Client(server.port) as client:
            schedule(client, 90)
            client.call("SAVE")
        yield server


@pytest.mark.parametrize("hungry", HUNGRY)
def test_a_script_that_has_written_is_undone(limited, hungry):
    limited.kill()  # or the script would wait four times as long as the earlier undos have taken
    limited.start()
    with Client(limited.port) as client:
        error = str(client.call("EVAL", f"redis.call('SET', 'half', 1) {HUNGRY[hungry]}", *KEYS))
        assert error.startswith("OOM the script does not fit into the memory limit")
        assert "The script was undone" in error
        assert client.pipeline("EXISTS half queue", "ZCARD due") == [0, 9_000]
    assert peak_mib(limited) < LIMIT_MIB


def test_raising_the_limit_lets_the_script_run_at_once(tmp_path):
    script = f"redis.call('INCR', 'n') {HUNGRY['one allocation']} return 1"
    with ServerProcess(tmp_path, *LIMIT) as server, Client(server.port) as client:
        assert "raise that limit" in str(client.call("EVAL", script, "0"))
        assert "has reached a limit" in server.log_text()
        client.call("CONFIG", "SET", "memory-limit", "2gb")
        assert client.pipeline(("EVAL", script, "0"), "GET n") == [1, b"1"]


@pytest.mark.parametrize("is_at_leader", [True, False])
def test_full_caches_give_way_to_a_script_on_all_nodes(tmp_path, is_at_leader):
    with LocalReplicated(tmp_path, *LIMIT) as group:
        node = group.leader() if is_at_leader else group.followers()[0]
        with node.raw_client() as client:
            jobs = schedule(client, 20)
            fill_cache(client)
            assert client.call("EVAL", f"redis.call('INCR', 'n') {MOVE}", *KEYS, "-1") == jobs
        for each in group.nodes:
            assert each.pipeline("ZCARD due", "LLEN queue") == [0, jobs]
            assert peak_mib(each) < LIMIT_MIB


def test_a_script_with_very_many_calls_is_replayed_within_the_limit(tmp_path):
    script = "for i = 1, 4e5 do redis.call('HINCRBY', KEYS[1], i % 100, 1) end"
    with ServerProcess(tmp_path, *LIMIT, "--save", "", "--busy-reply-threshold", "0") as server:
        with Client(server.port) as client:
            assert client.call("EVAL", script, "1", "counts") is None
        server.kill()
        server.start()
        with Client(server.port) as client:
            assert client.call("HGET", "counts", "7") == b"4000"
        assert peak_mib(server) < LIMIT_MIB * 2 // 3
