"""The server does not depend on the contents of its working directory."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system


def started_in(directory: Path, server: ServerProcess) -> subprocess.Popen[bytes]:
    """Start a server in `directory`, which is not on its module search path."""
    server.log.touch()
    command = [
        sys.executable, "-P", "-m", "respkv", "server",
        "--port", str(server.port), "--dir", str(server.directory),
    ]  # fmt: skip
    environment = {**os.environ, "PYTHONPATH": str(Path.cwd())}
    return subprocess.Popen(command, cwd=directory, env=environment)


def test_files_named_like_modules_are_not_run(tmp_path: Path) -> None:
    """Working directories often contain a `redis.py` or a folder named respkv."""
    for name in ("redis.py", "json.py", "respkv/__init__.py"):
        path = tmp_path / "here" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text("raise SystemExit('this is not yours')")
    server = ServerProcess(tmp_path / "data")
    server.process = started_in(tmp_path / "here", server)
    try:
        server.wait_ready()
        assert server.ask(b"SET key value") == b"+OK\r\n"
        assert server.ask(b"SAVE", seconds=20) == b"+OK\r\n"  # runs in a child process
    finally:
        server.__exit__()


def test_a_snapshot_is_built_after_the_working_directory_is_removed(tmp_path: Path) -> None:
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
