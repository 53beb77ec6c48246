"""Scripts on real servers: their effects survive a crash and a snapshot."""

from pathlib import Path
from typing import Any

import pytest
import redis

from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

COMPARE_AND_SET = """
if redis.call('get', KEYS[1]) == ARGV[1] then
  redis.call('set', KEYS[1], ARGV[2])
  redis.call('rpush', KEYS[2], ARGV[2], math.random(1000000), redis.call('time')[1], tostring({}))
  redis.call('sadd', KEYS[2] .. ':set', 'a', 'b', 'c', 'd')
  redis.call('spop', KEYS[2] .. ':set')
  return 1
end
return 0
"""
ENDLESS = """
local filler = string.rep('x', 40000)
redis.call('set', KEYS[1], 0)
while true do redis.call('incr', KEYS[1]) redis.call('set', 'filler', filler) end
"""
HALFWAY = "redis.call('set', KEYS[1], 'written') error('and no further')"


def test_script_effects_survive_a_crash(tmp_path: Path) -> None:
    with ServerProcess(tmp_path, "--enable-debug-command", "local") as server:
        before = _write(server)
        server.kill()
        server.start()
        with redis.Redis(port=server.port) as client:
            assert client.execute_command("DEBUG", "DIGEST") == before


def _write(server: ServerProcess) -> Any:
    """Run successful, failing and endless scripts, and return the keyspace digest."""
    with redis.Redis(port=server.port, socket_timeout=200) as client:
        client.set("a", "0")
        change = client.register_script(COMPARE_AND_SET)
        assert [change(["a", "list"], [step, step + 1]) for step in range(50)] == [1] * 50
        assert change(["a", "list"], [7, 8]) == 0
        for script in (HALFWAY, ENDLESS):
            with pytest.raises(redis.ResponseError):
                client.eval(script, 1, "half")
        with client.pipeline() as pipeline:
            change(["a", "list"], [50, 51], client=pipeline)
            pipeline.get("a")
            assert pipeline.execute() == [1, b"51"]
        assert client.get("half") == b"written"  # the endless script was undone
        return client.execute_command("DEBUG", "DIGEST")


def test_a_snapshot_matches_the_server_after_a_script_stores_an_error(tmp_path: Path) -> None:
    """The snapshot process also runs scripts, so it must know the node-level commands."""
    source = "return redis.call('set', KEYS[1], redis.pcall('config', 'get', 'x').err)"
    with ServerProcess(tmp_path, "--enable-debug-command", "local") as server:
        with redis.Redis(port=server.port, socket_timeout=60) as client:
            assert client.eval(source, 1, "a") == b"OK"
            assert client.execute_command("BGSAVE")
            while client.info("persistence")["rdb_bgsave_in_progress"]:
                assert server.process.poll() is None
            assert client.info("persistence")["rdb_saves"] == 1
            before = client.execute_command("DEBUG", "DIGEST")
        server.kill()
        server.start()
        with redis.Redis(port=server.port, socket_timeout=60) as client:
            assert client.get("a") == b"ERR This Redis command is not allowed from script"
            assert client.execute_command("DEBUG", "DIGEST") == before
