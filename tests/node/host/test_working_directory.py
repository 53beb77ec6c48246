"""The directory that a server is started in may hold anything."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import ServerProcess

pytestmark = pytest.mark.system


def started_in(directory: Path, server: ServerProcess) -> subprocess.Popen[bytes]:
    """Start a server where nothing but its own directory is known to Python."""
    server.log.touch()
    command = [
        sys.executable, "-P", "-m", "respkv", "server",
        "--port", str(server.port), "--dir", str(server.directory),
    ]  # fmt: skip
    environment = {**os.environ, "PYTHONPATH": str(Path.cwd())}
    return subprocess.Popen(command, cwd=directory, env=environment)


def test_files_named_like_modules_are_not_run(tmp_path: Path) -> None:
    """A program's own `redis.py`, or a folder named respkv, lies beside many a server."""
    for name in ("redis.py", "json.py", "respkv/__init__.py"):
        path = tmp_path / "here" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text("raise SystemExit('this is not yours')")
    server = ServerProcess(tmp_path / "data")
    server.process = started_in(tmp_path / "here", server)
    try:
        server.wait_ready()
        assert server.ask(b"SET key value") == b"+OK\r\n"
        assert server.ask(b"SAVE", seconds=20) == b"+OK\r\n"  # by a process of its own
    finally:
        server.__exit__()


def test_a_snapshot_is_built_although_that_directory_is_gone(tmp_path: Path) -> None:
    gone = tmp_path / "gone"
    gone.mkdir()
    server = ServerProcess(tmp_path / "data")
    server.process = started_in(gone, server)
    try:
        server.wait_ready()
        gone.rmdir()
        assert server.ask(b"SET key value") == b"+OK\r\n"
        assert server.ask(b"SAVE", seconds=20) == b"+OK\r\n"
    finally:
        server.__exit__()
