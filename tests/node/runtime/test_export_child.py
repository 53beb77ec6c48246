"""The export process exits silently when its server is gone."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system


def directory_with_keys(tmp_path: Path) -> Path:
    with ServerProcess(tmp_path / "data") as server:
        for number in range(10):
            assert server.ask(b"SET key:%d v" % number) == b"+OK\r\n"
        assert server.ask(b"SAVE") == b"+OK\r\n"
    return server.directory


def build(
    directory: Path, server_pid: int, output: int = subprocess.PIPE
) -> "subprocess.CompletedProcess[bytes]":
    (checkpoint,) = directory.glob("checkpoint-*")
    return subprocess.run(
        [
            sys.executable, "-m", "respkv.node.export_child", str(server_pid), str(directory),
            checkpoint.name, "snapshot-target",
        ],
        stdout=output, stderr=subprocess.PIPE, check=False,
    )  # fmt: skip


def test_the_child_builds_a_snapshot_for_its_parent(tmp_path: Path) -> None:
    directory = directory_with_keys(tmp_path)
    done = build(directory, os.getpid())
    assert (done.returncode, done.stderr) == (0, b"")
    assert len(bytes.fromhex(done.stdout.decode())) == 32
    assert list(directory.glob("snapshot-*"))


def test_the_child_builds_nothing_if_its_server_has_already_exited(tmp_path: Path) -> None:
    directory = directory_with_keys(tmp_path)
    done = build(directory, os.getppid())
    assert (done.returncode, done.stdout, done.stderr) == (1, b"", b"")
    assert not list(directory.glob("snapshot-*"))


def test_the_child_exits_silently_when_its_output_pipe_is_closed(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    try:
        done = build(directory_with_keys(tmp_path), os.getpid(), writer)
    finally:
        os.close(writer)
    assert done.stderr == b""
