"""Commands exit silently on Ctrl-C or a closed pipe, with the status that a shell expects."""

import os
import signal
import socket
import subprocess
import sys

import pytest

from tests.harness.dev_cluster import environment
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system


@pytest.mark.parametrize(
    "command",
    [
        "--help",
        "--version",
        "server --help",
        "ping --port PORT",
        "wait-ready --port PORT",
        "healthcheck --port PORT",
        "cluster --help",
        "wal dump DIR",
        "doctor --port FREE --dir DIR-of-doctor",
    ],
)
def test_a_closed_pipe_exits_silently(command: str, server: ServerProcess) -> None:
    for name, value in (
        ("PORT", server.port),
        ("DIR", server.directory),
        ("FREE", listening_port()),
    ):
        command = command.replace(name, str(value))
    reader, writer = os.pipe()
    os.close(reader)
    try:
        result = subprocess.run(
            [sys.executable, "-m", "respkv", *command.split()],
            stdout=writer, stderr=subprocess.PIPE, timeout=WAIT_TIMEOUT_SECONDS, env=environment(),
        )  # fmt: skip
    finally:
        os.close(writer)
    assert result.stderr == b""
    assert result.returncode in (-signal.SIGPIPE, 0)  # argparse ignores write errors


@pytest.mark.parametrize(
    "command", ["ping", "wait-ready", "healthcheck", "cluster status", "cluster replace old"]
)
def test_ctrl_c_exits_silently(command: str) -> None:
    """The command is interrupted while it waits for a server that never replies."""
    with socket.create_server(("127.0.0.1", 0)) as silent_server:
        silent_server.settimeout(WAIT_TIMEOUT_SECONDS)
        process = subprocess.Popen(
            [sys.executable, "-m", "respkv", *command.split(), "--port", str(silent_server.getsockname()[1])],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment(),
            preexec_fn=_restore_sigint,
        )  # fmt: skip
        try:
            connection, _ = silent_server.accept()
            with connection:
                process.send_signal(signal.SIGINT)
                assert process.communicate(timeout=WAIT_TIMEOUT_SECONDS) == (b"", b"")
        finally:
            process.kill()
            process.communicate()
    assert process.returncode == -signal.SIGINT


def _restore_sigint() -> None:
    """Restore SIGINT, which shells make background jobs, such as a test run, ignore."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
