"""Function libraries survive crashes and snapshots of a server process."""

from pathlib import Path

import pytest
import redis

from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.replication.cluster.test_functions import COUNTER, OTHER

pytestmark = pytest.mark.system


def test_libraries_survive_crashes_and_snapshots(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        with redis.Redis(port=server.port) as client:
            assert client.function_load(COUNTER) == b"counters"
            assert client.function_load(OTHER) == b"other"
            assert client.fcall("count", 1, "n", 5) == 5
            before = client.function_list(withcode=True)
        for with_snapshot in (False, True, False):
            if with_snapshot:
                with redis.Redis(port=server.port) as client:
                    began = client.lastsave()
                    client.bgsave()
                    wait_until(lambda: client.info("persistence")["rdb_bgsave_in_progress"] == 0)
                    assert client.lastsave() >= began
                    assert client.function_delete("other")
                    del before[1]
            server.kill()
            server.start()
            with redis.Redis(port=server.port) as client:
                assert client.function_list(withcode=True) == before
                number = client.fcall("count", 1, "n", 1)
                assert client.fcall_ro("shown", 1, "n") == b"%d" % number
        assert number == 8
