"""Running unattended: log rotation, systemd notification, the pid file and signals."""

import contextlib
import json
import os
import shutil
import signal
import socket
from pathlib import Path

import pytest

from respkv.replication.replica.snapshots.saved_states import IN_PROCESS_BYTES
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.load.usage import SNAPSHOT_PROCESS, usages

pytestmark = pytest.mark.system


@pytest.fixture
def log(tmp_path: Path) -> Path:
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs" / "respkv.log"


def test_logging_continues_in_a_new_file_after_rotation(tmp_path: Path, log: Path) -> None:
    with ServerProcess(tmp_path / "data", "--logfile", str(log)) as server:
        first = log.rename(log.with_suffix(".1"))
        server.process.send_signal(signal.SIGHUP)
        wait_until(log.exists)
        log.rename(log.with_suffix(".2"))
        assert server.ask(b"PING") == b"+PONG\r\n"
        # Debian's logrotate sends no signal: the next log line reopens the file
        assert server.stop() == 0
    assert "stopped: everything is synced" in log.read_text()
    assert first.read_text().endswith("recovered index 0\n")


def test_a_server_survives_the_removal_of_its_log_directory(tmp_path: Path, log: Path) -> None:
    with ServerProcess(tmp_path / "data", "--logfile", str(log)) as server:
        shutil.rmtree(log.parent)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "SIGHUP" in server.log.read_text())  # standard error
        log.parent.mkdir()
        assert server.stop() == 0
    assert "stopped: everything is synced" in log.read_text()


def test_config_set_loglevel_filters_the_log(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        assert server.ask(b"CONFIG SET loglevel warning") == b"+OK\r\n"
        assert server.stop() == 0
    assert "stopped" not in server.log.read_text()


@pytest.mark.parametrize("supervised", ["systemd", "auto"])
def test_systemd_is_notified_of_readiness(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, supervised: str
) -> None:
    """With Type=notify, systemd would otherwise stop the server after 90 seconds."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(WAIT_TIMEOUT_SECONDS)
        manager.bind(str(tmp_path / "notify"))
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        with ServerProcess(tmp_path / "data", "--supervised", supervised):
            assert manager.recv(100).startswith(b"EXTEND_TIMEOUT_USEC=")  # loading may take longer
            assert manager.recv(100) == b"READY=1"


def test_a_node_notifies_systemd_before_its_cluster_is_bootstrapped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise, starting the nodes one after another would wait forever for the first."""
    address = f"respkv-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(WAIT_TIMEOUT_SECONDS)
        manager.bind("\0" + address)
        monkeypatch.setenv("NOTIFY_SOCKET", "@" + address)
        server = ServerProcess(
            tmp_path / "data", "--supervised", "systemd",
            "--cluster-enabled", "yes", "--cluster-peers", "127.0.0.1:1 127.0.0.1:2",
        )  # fmt: skip
        server.launch()
        try:
            notification = b""
            while notification != b"READY=1":
                notification = manager.recv(100)
        finally:
            server.kill()


def test_the_pid_file_exists_while_the_server_runs(tmp_path: Path) -> None:
    file = tmp_path / "respkv.pid"
    with ServerProcess(tmp_path / "data", "--pidfile", str(file)) as server:
        assert file.read_text() == f"{server.process.pid}\n"
        other = ServerProcess(tmp_path / "data", "--pidfile", str(file))
        other.launch()
        assert other.process.wait(WAIT_TIMEOUT_SECONDS) == 1  # the directory is in use
        assert file.read_text() == f"{server.process.pid}\n"
        assert server.stop() == 0
        assert not file.exists()


def test_daemonize_detaches_from_the_terminal(tmp_path: Path, log: Path) -> None:
    file = tmp_path / "respkv.pid"
    server = ServerProcess(
        tmp_path / "data", "--daemonize", "yes", "--pidfile", str(file), "--logfile", str(log)
    )
    server.launch()
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    wait_until(lambda: server.ask(b"PING") == b"+PONG\r\n", log.read_text)
    os.kill(int(file.read_text()), signal.SIGTERM)
    wait_until(lambda: "stopped: everything is synced" in log.read_text())


def test_ctrl_c_during_a_snapshot_stops_the_server_without_a_traceback(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, Client(server.port) as client:
        client.call("SET", "large", bytes(IN_PROCESS_BYTES + 1))

        def is_snapshot_running() -> bool:
            """A snapshot may start and finish between two polls; if so, start another."""
            if not any(each.role == SNAPSHOT_PROCESS for each in usages(server.process.pid)):
                client.pipeline("SET a 1", "SAVE")
                (replica,) = json.loads(client.call("RESPKV.BACKUP", "STATUS"))["replicas"]
                server.ask(b"RESPKV.BACKUP SNAPSHOT 0 %d 0" % replica["snapshot_index"], 0.05)
            return _snapshot_ignores_ctrl_c(server)

        wait_until(is_snapshot_running)
        os.killpg(server.process.pid, signal.SIGINT)  # as a terminal does
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    assert "Traceback" not in server.log.read_text()


def _snapshot_ignores_ctrl_c(server: ServerProcess) -> bool:
    """Return whether the snapshot process is running and already ignores SIGINT."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"export_child\0{server.process.pid}\0" in (process / "cmdline").read_text():
                status = (process / "status").read_text()
                ignored = int(status.partition("SigIgn:")[2].split()[0], 16)
                return bool(ignored & 1 << signal.SIGINT - 1)
    return False
