"""A server needs neither shared mappings, nor links, nor the ownership of its files."""

import pytest

from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess
from tests.tools.migration.first_start.test_rdb_saves import OF_REDIS, strings_in


@pytest.mark.system
@pytest.mark.parametrize("error", ["EPERM", "ENODEV"])
def test_a_server_starts_saves_and_restarts_on_a_plain_volume(tmp_path, error):
    (volume := tmp_path / "volume").mkdir()
    (dump := volume / "dump.rdb").write_bytes(OF_REDIS)
    (config := volume / "redis.conf").touch(0o600)
    program = "tests.processes.injection.plain_volume", error, str(config)
    with ServerProcess(volume, program=program) as server:
        with InlineClient(server) as client:
            replies = client.pipeline("SET after 2", "SAVE", "CONFIG REWRITE", "SET last 3")
        assert replies == [b"OK"] * 4
        assert strings_in(dump) == {"before": "1", "after": "2"}
        assert config.stat().st_mode & 0o777 == 0o600
        server.kill()
        server.start()
        assert server.ask(b"EXISTS before after last") == b":3\r\n"
        assert server.ask(b"SAVE") == b"+OK\r\n"
        assert server.stop() == 0
