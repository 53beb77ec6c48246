"""A backup whose snapshot takes long to export, while writes and checkpoints continue."""

import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from respkv.replication.replica.snapshots.saved_states import IN_PROCESS_BYTES
from tests.harness.wait import wait_until
from tests.tools.backup.tools import create, restore_into

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]


@pytest.fixture
def large(source):
    """A server that exports in a child process, and keeps little log for backups."""
    source.run(("SET", "large", bytes(IN_PROCESS_BYTES + 1)))
    source.call("SAVE")
    source.call("CONFIG", "SET", "backup-keep-bytes", "150kb")
    return source


@contextmanager
def export_paused(source, ending=signal.SIGCONT):
    pid = source.info("process_id")

    def children():
        found = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return [int(at) for at in found if "export" in Path(f"/proc/{at}/cmdline").read_text()]

    wait_until(children)
    (child,) = children()
    os.kill(child, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(child, ending)


@pytest.mark.parametrize("ending", [signal.SIGCONT, signal.SIGKILL])
def test_the_tool_stores_the_log_while_it_waits_and_survives_a_failure(large, target, url, ending):
    with ThreadPoolExecutor(1) as thread:
        created = thread.submit(create, url, large, "--timeout", "1")
        with export_paused(large, ending):
            large.run(("SET", "first", bytes(100_000)))
            large.call("SAVE")
            wait_until(lambda: large.info("respkv_backup_kept_bytes") == "0")
            large.run(("SET", "second", bytes(100_000)))
            large.call("SAVE")
        created.result()
    restore_into(target, url)
    assert target.state() == large.state()
