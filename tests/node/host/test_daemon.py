"""What terminals, logrotate and service managers expect of a server that nobody looks at."""

import contextlib
import os
import shutil
import signal
import socket
from pathlib import Path

import pytest

from tests.conftest import ServerProcess
from tests.harness.wait import PATIENCE_SECONDS, wait_until

pytestmark = pytest.mark.system


@pytest.fixture
def log(tmp_path: Path) -> Path:
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs" / "respkv.log"


def test_a_rotated_log_goes_on_in_a_new_file(tmp_path: Path, log: Path) -> None:
    with ServerProcess(tmp_path / "data", "--logfile", str(log)) as server:
        first = log.rename(log.with_suffix(".1"))
        server.process.send_signal(signal.SIGHUP)
        wait_until(log.exists)
        log.rename(log.with_suffix(".2"))
        assert server.ask(b"PING") == b"+PONG\r\n"
        assert server.stop() == 0  # logrotate of Debian sends no signal: the next line is enough
    assert "stopped: everything is synced" in log.read_text()
    assert first.read_text().endswith("recovered index 0\n")


def test_a_server_outlives_the_place_of_its_log(tmp_path: Path, log: Path) -> None:
    with ServerProcess(tmp_path / "data", "--logfile", str(log)) as server:
        shutil.rmtree(log.parent)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "SIGHUP" in server.log.read_text())  # standard error
        log.parent.mkdir()
        assert server.stop() == 0
    assert "stopped: everything is synced" in log.read_text()


def test_config_set_loglevel_decides_what_is_said(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        assert server.ask(b"CONFIG SET loglevel warning") == b"+OK\r\n"
        assert server.stop() == 0
    assert "stopped" not in server.log.read_text()


@pytest.mark.parametrize("supervised", ["systemd", "auto"])
def test_systemd_hears_when_it_is_ready(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, supervised: str
) -> None:
    """Type=notify: else it ends the server after 90 seconds."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(PATIENCE_SECONDS)
        manager.bind(str(tmp_path / "notify"))
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        with ServerProcess(tmp_path / "data", "--supervised", supervised):
            assert manager.recv(100).startswith(b"EXTEND_TIMEOUT_USEC=")  # loading may take longer
            assert manager.recv(100) == b"READY=1"


def test_a_node_whose_cluster_has_not_formed_is_ready_for_systemd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever starts the nodes one after the other would wait for the first for ever."""
    address = f"respkv-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(PATIENCE_SECONDS)
        manager.bind("\0" + address)
        monkeypatch.setenv("NOTIFY_SOCKET", "@" + address)
        server = ServerProcess(
            tmp_path / "data", "--supervised", "systemd",
            "--cluster-enabled", "yes", "--cluster-peers", "127.0.0.1:1 127.0.0.1:2",
        )  # fmt: skip
        server.launch()
        try:
            said = b""
            while said != b"READY=1":
                said = manager.recv(100)
        finally:
            server.kill()


def test_the_pid_file_is_there_while_the_server_is(tmp_path: Path) -> None:
    file = tmp_path / "respkv.pid"
    with ServerProcess(tmp_path / "data", "--pidfile", str(file)) as server:
        assert file.read_text() == f"{server.process.pid}\n"
        other = ServerProcess(tmp_path / "data", "--pidfile", str(file))
        other.launch()
        assert other.process.wait(PATIENCE_SECONDS) == 1  # the directory is in use
        assert file.read_text() == f"{server.process.pid}\n"
        assert server.stop() == 0
        assert not file.exists()


def test_daemonize_gives_the_terminal_back(tmp_path: Path, log: Path) -> None:
    file = tmp_path / "respkv.pid"
    server = ServerProcess(
        tmp_path / "data", "--daemonize", "yes", "--pidfile", str(file), "--logfile", str(log)
    )
    server.launch()
    assert server.process.wait(PATIENCE_SECONDS) == 0
    wait_until(lambda: server.ask(b"PING") == b"+PONG\r\n", log.read_text)
    os.kill(int(file.read_text()), signal.SIGTERM)
    wait_until(lambda: "stopped: everything is synced" in log.read_text())


def test_ctrl_c_ends_a_server_that_makes_a_snapshot_without_a_word(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:

        def makes_a_snapshot() -> bool:
            """One may come and go between two looks; then another is begun."""
            if b"rdb_bgsave_in_progress:0" in server.ask(b"INFO persistence"):
                assert server.ask(b"SET a 1") == b"+OK\r\n"
                assert server.ask(b"BGSAVE") == b"+Background saving started\r\n"
            return _snapshot_ignores_ctrl_c(server)

        wait_until(makes_a_snapshot)
        os.killpg(server.process.pid, signal.SIGINT)  # as a terminal does
        assert server.process.wait(PATIENCE_SECONDS) == 0
    assert "Traceback" not in server.log.read_text()


def _snapshot_ignores_ctrl_c(server: ServerProcess) -> bool:
    """Return whether its process is there, and past the interpreter's own start."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"snapshot_child\0{server.process.pid}\0" in (process / "cmdline").read_text():
                status = (process / "status").read_text()
                ignored = int(status.partition("SigIgn:")[2].split()[0], 16)
                return bool(ignored & 1 << signal.SIGINT - 1)
    return False
