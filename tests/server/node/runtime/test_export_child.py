"""The export process writes its files, and exits silently when its server is gone."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system


def directory_with_keys(tmp_path: Path) -> Path:
    with ServerProcess(tmp_path / "data") as server:
        for number in range(10):
            assert server.ask(b"SET key:%d v" % number) == b"+OK\r\n"
        assert server.ask(b"SAVE") == b"+OK\r\n"
    return server.directory


def build(
    directory: Path, server_pid: int, output: int = subprocess.PIPE, target: str = "snapshot-target"
) -> subprocess.CompletedProcess[bytes]:
    (checkpoint,) = directory.glob("checkpoint-*")
    return subprocess.run(
        [
            sys.executable, "-m", "respkv.server.node.export_child", str(server_pid), str(directory),
            "snapshot", checkpoint.name, target,
        ],
        stdout=output, stderr=subprocess.PIPE, check=False,
    )  # fmt: skip


def test_the_child_builds_a_snapshot_for_its_parent(tmp_path: Path) -> None:
    directory = directory_with_keys(tmp_path)
    done = build(directory, os.getpid())
    assert (done.returncode, done.stderr) == (0, b"")
    assert done.stdout == b"written"
    assert len(bytes.fromhex(build(directory, os.getpid(), target="").stdout.decode())) == 32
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


def test_sync_sends_the_rdb_file_that_the_child_writes(tmp_path: Path) -> None:
    with (
        ServerProcess(directory_with_keys(tmp_path)) as server,
        socket.create_connection(("127.0.0.1", server.port), WAIT_TIMEOUT_SECONDS) as connection,
        connection.makefile("rb") as replies,
    ):
        connection.sendall(b"REPLCONF rdb-only 1\r\nSYNC\r\n")
        assert replies.readline() == b"+OK\r\n"
        header, content = replies.readline(), replies.read()
    assert header == b"$%d\r\n" % len(content)
    assert content.startswith(b"REDIS")
    assert all(b"key:%d" % number in content for number in range(10))
