"""Log sync failures, and the sync helper process dying or outliving its server."""

import os
import signal
from pathlib import Path

import pytest
import redis

from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.processes.injection.failing_fsync import failing_sync_flag

pytestmark = pytest.mark.system

SYNCED_IN_THE_HELPER_FIRST = 200  # enough writes for small batches to be synced in the event loop
LARGE = 100_000
WRITES_MAX = 5_000


def helper_of(server: ServerProcess) -> int:
    """Return the pid of the sync helper: the server's only child while no snapshot runs."""
    pid = server.process.pid
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    assert len(children) == 1
    return int(children[0])


def write_until_closed(client: redis.Redis, first: int, padding: str) -> int:
    """Write consecutive numbers until disconnected; return the last acknowledged one."""
    for number in range(first, WRITES_MAX):
        try:
            client.set("key", f"{number}{padding}")
        except redis.ConnectionError:
            return number - 1
    raise AssertionError("the syncs do not fail")


@pytest.mark.parametrize(
    ("in_the_loop", "synced_before", "value_bytes"),
    [
        (False, 0, 0),
        (True, SYNCED_IN_THE_HELPER_FIRST, 0),
        (False, SYNCED_IN_THE_HELPER_FIRST, LARGE),
    ],
    ids=["first", "small", "large"],
)
def test_the_server_exits_without_acknowledging_when_fsync_fails(
    tmp_path: Path, in_the_loop: bool, synced_before: int, value_bytes: int
) -> None:
    """An acknowledged write is on disk, and a failed fdatasync leaves the disk state unknown.

    The helper process syncs large batches, and all batches until syncs have proved fast.
    """
    program = ("tests.processes.injection.faulty_server", "--quick-syncs")
    with ServerProcess(tmp_path / "data", program=program) as server:
        client = redis.Redis(port=server.port, retry=None)
        for number in range(synced_before):
            client.set("key", number)
        flag = failing_sync_flag(server.directory)
        flag.write_text(str(server.process.pid if in_the_loop else helper_of(server)))
        acknowledged = write_until_closed(client, synced_before, " " * value_bytes)
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) != 0
        assert "fdatasync of the log failed: Input/output error" in server.log.read_text()
        client.close()
        flag.unlink()
        server.start()
        with redis.Redis(port=server.port) as again:
            found = int(again.get("key") or 0)
        assert found in (acknowledged, acknowledged + 1)  # the last one's outcome is unknown


@pytest.mark.parametrize("has_pending_sync", [False, True])
def test_the_server_exits_when_the_sync_helper_is_killed(
    tmp_path: Path, has_pending_sync: bool
) -> None:
    with ServerProcess(tmp_path / "data") as server:
        assert server.ask(b"SET before 1") == b"+OK\r\n"
        helper = helper_of(server)
        if has_pending_sync:
            os.kill(helper, signal.SIGSTOP)
            assert server.ask(b"SET unknown 1", seconds=0.2) == b""
        os.kill(helper, signal.SIGKILL)
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
        assert "the process that syncs the log has exited" in server.log.read_text()
        assert "Traceback" not in server.log.read_text()
        server.start()
        assert server.ask(b"GET before") == b"$1\r\n1\r\n"


def test_a_directory_stays_locked_while_a_killed_servers_helper_writes_to_it(
    tmp_path: Path,
) -> None:
    """The helper is killed with its server, but a write that the kernel has begun still ends."""
    with ServerProcess(tmp_path / "data") as server:
        assert server.ask(b"SET before 1") == b"+OK\r\n"
        held = [each.readlink() for each in Path(f"/proc/{helper_of(server)}/fd").iterdir()]
        assert server.directory / "lock" in held
