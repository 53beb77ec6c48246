"""How verbs end when nobody wants to hear the rest: quietly, and as a shell expects it."""

import os
import signal
import socket
import subprocess
import sys

import pytest

from tests.conftest import ServerProcess
from tests.harness.dev_cluster import environment
from tests.harness.ports import listening_port
from tests.harness.wait import PATIENCE_SECONDS

pytestmark = pytest.mark.system


@pytest.mark.parametrize(
    "verb",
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
def test_a_reader_that_leaves_ends_it_without_a_word(verb: str, server: ServerProcess) -> None:
    for name, value in (
        ("PORT", server.port),
        ("DIR", server.directory),
        ("FREE", listening_port()),
    ):
        verb = verb.replace(name, str(value))
    reader, writer = os.pipe()
    os.close(reader)
    try:
        done = subprocess.run(
            [sys.executable, "-m", "respkv", *verb.split()],
            stdout=writer, stderr=subprocess.PIPE, timeout=PATIENCE_SECONDS, env=environment(),
        )  # fmt: skip
    finally:
        os.close(writer)
    assert done.stderr == b""
    assert done.returncode in (-signal.SIGPIPE, 0)  # argparse takes no notice of who has left


@pytest.mark.parametrize(
    "verb", ["ping", "wait-ready", "healthcheck", "cluster status", "cluster replace old"]
)
def test_ctrl_c_ends_it_without_a_word(verb: str) -> None:
    """It waits for a server that says nothing."""
    with socket.create_server(("127.0.0.1", 0)) as mute:
        mute.settimeout(PATIENCE_SECONDS)
        process = subprocess.Popen(
            [sys.executable, "-m", "respkv", *verb.split(), "--port", str(mute.getsockname()[1])],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment(),
            preexec_fn=_heed_ctrl_c,
        )  # fmt: skip
        try:
            connection, _ = mute.accept()
            with connection:
                process.send_signal(signal.SIGINT)
                assert process.communicate(timeout=PATIENCE_SECONDS) == (b"", b"")
        finally:
            process.kill()
            process.communicate()
    assert process.returncode == -signal.SIGINT


def _heed_ctrl_c() -> None:
    """Shells have what they start in the background ignore it, tests as well."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
