"""An allocation that the machine refuses stops the node; it is never a script's result."""

import resource
import sys
from pathlib import Path

import pytest
import redis

from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="prlimit")]

FILL = "string.rep('x', 90000000)"
HUNGRY = {
    "a string": f"local s = {FILL}",
    "pcall": f"pcall(function() return {FILL} end)",
    "xpcall": f"xpcall(function() return {FILL} end, tostring)",
    "a coroutine": f"pcall(coroutine.wrap(function() return {FILL} end))",
    "a large reply": "local s = redis.call('GET', 'large')",
    "small replies": "local t = {} for i = 1, 1e5 do t[i] = redis.call('GETRANGE', 'large', 0, i % 9000 + 1000) .. i end",
}


def transfer(client, between):
    script = f"redis.call('DECRBY', 'from', 100) {between} redis.call('INCRBY', 'to', 100)"
    return client.eval(script, 0)


def limit_memory(server, spare_bytes):
    pid = server.process.pid
    used = int(Path(f"/proc/{pid}/statm").read_text().split()[0]) * resource.getpagesize()
    resource.prlimit(pid, resource.RLIMIT_AS, (used + spare_bytes, resource.RLIM_INFINITY))


@pytest.mark.parametrize("hungry", HUNGRY)
def test_a_script_that_gets_no_memory_has_no_effect(hungry, tmp_path):
    with ServerProcess(tmp_path / "data") as server:
        client = redis.Redis(port=server.port, retry=None, socket_timeout=WAIT_TIMEOUT_SECONDS)
        client.mset({"from": 100, "to": 0, "large": bytes(50_000_000)})
        client.save()
        client.eval("return 1", 0)
        limit_memory(server, 40 << 20)
        with pytest.raises(redis.ResponseError, match="not enough memory"):
            client.eval("return string.rep('x', 2 ^ 30)", 0)  # the script's own limit
        with pytest.raises(redis.ConnectionError):
            transfer(client, HUNGRY[hungry])
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) != 0
        server.start()
        assert client.mget("from", "to") == [b"100", b"0"]
