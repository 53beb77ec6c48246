"""Slow preallocation of a spare log segment blocks nothing else."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from respkv.data.log.files import DirectoryLocked
from respkv.data.log.filesystem import RealFileSystem
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.injection.slow_disk import slow_flag

pytestmark = pytest.mark.system

SLOW = ("tests.processes.injection.faulty_server",)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerProcess]:
    """A server whose first spare segment stalls until the flag file is removed."""
    directory = tmp_path / "data"
    slow_flag(directory).touch()
    with ServerProcess(directory, program=SLOW) as server:
        try:
            yield server
        finally:
            slow_flag(directory).unlink(missing_ok=True)


def test_failover_works_while_preallocation_stalls(tmp_path: Path) -> None:
    local_cluster = LocalCluster(tmp_path, program=SLOW)
    for node in local_cluster.nodes:
        slow_flag(node.directory).touch()
    with local_cluster:
        try:
            assert local_cluster.at_leader(b"SET", b"key", b"before") == b"OK"
            local_cluster.leader_of(b"key").kill()
            local_cluster.wait_ready()
            assert local_cluster.at_leader(b"GET", b"key") == b"before"
        finally:
            for node in local_cluster.nodes:
                slow_flag(node.directory).unlink()


def test_a_stopping_server_holds_its_directory_lock_until_all_is_written(
    server: ServerProcess,
) -> None:
    """The next server would create spares with the same names, and write its log to them."""
    assert server.ask(b"SET key v") == b"+OK\r\n"
    wait_until(lambda: any(server.directory.glob("spare*")))
    server.process.terminate()
    with pytest.raises(DirectoryLocked):
        RealFileSystem().lock(str(server.directory))
    slow_flag(server.directory).unlink()
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    server.start()
    assert server.ask(b"GET key") == b"$1\r\nv\r\n"
