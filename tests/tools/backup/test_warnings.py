"""A restore says when its result may not be what the operator expects."""

import pytest

from tests.harness.process import ServerProcess
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import create, fail, refused_restore, restore_into, run, succeed

pytestmark = pytest.mark.system


def test_an_open_target_and_an_unreadable_last_write_are_reported(target, url, tmp_path):
    with ServerProcess(tmp_path / "data") as server:
        Deployment(server).run("SET first 1", "SET the-last-write 1", "CONFIG SET requirepass pw")
        succeed("backup", "create", url, "--port", server.port, "--password", "pw")
        assert "is the data directory of a node" in fail("backup", "list", server.directory)
    (warning,) = restore_into(target, url)["warnings"]
    assert "set its requirepass" in warning
    (segment,) = server.directory.glob("wal-*")
    data = bytearray(segment.read_bytes())
    data[data.rindex(b"BTCH") + 4] ^= 1
    segment.write_bytes(data)
    (
        server.directory / "log-end"
    ).unlink()  # as after a power loss, nothing shows that it was synced
    target.clear()
    (warning,) = restore_into(target, "--from-dir", server.directory)["warnings"]
    assert "is unreadable, and was ignored" in warning


def test_selecting_nothing_is_reported(source, target, url):
    source.run("SET a 1")
    create(url, source)
    assert "no database 77" in refused_restore(target, url, "--db", 77)
    assert "none was selected" in run("restore", url, "--match", "b*", "--port", target.port).out


def test_a_dry_run_reports_too_little_memory_and_an_unfinished_source(source, target, url):
    source.run(
        "SET respkv:restore:unfinished x", "SETRANGE large 3000000 x", "SET more " + "x" * 2_000_000
    )
    create(url, source)
    target.run("CONFIG SET maxmemory 1mb")
    try:
        unfinished, memory = restore_into(target, url, "--dry-run")["warnings"]
    finally:
        target.run("CONFIG SET maxmemory 0")
    assert "itself was being restored" in unfinished
    assert "is too low" in memory
