"""A poison entry, which crashes every process that applies it, is skipped without data loss."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

PROGRAM = ("tests.processes.injection.poison_server",)


@pytest.mark.parametrize("end", ["fatal", "endless"])
def test_a_server_skips_an_entry_that_crashed_it_twice(tmp_path: Path, end: str) -> None:
    server = ServerProcess(tmp_path / "data", program=PROGRAM)
    starts = 0

    def is_up_again() -> bool:
        nonlocal starts
        if server.process.poll() is not None:
            starts += 1
            server.launch()
        return server.ask(b"GET key") == b"$6\r\nbefore\r\n"

    with server:
        assert server.ask(b"SET key before") == b"+OK\r\n"
        assert server.ask(f"APPEND key {end}".encode()) == b""
        wait_until(is_up_again, server.log.read_text)
        assert starts == 2
        assert server.ask(b"APPEND key ,after") == b":12\r\n"
        server.kill()
        server.start()
        assert server.ask(b"GET key") == b"$12\r\nbefore,after\r\n"
        assert "is skipped" in server.log.read_text()


def test_a_skipped_entry_stays_skipped_when_the_state_is_rebuilt(tmp_path: Path) -> None:
    def is_up_again() -> bool:
        if not server.is_running:
            server.launch()
        return server.ask(b"EXISTS key") == b":0\r\n"

    with ServerProcess(tmp_path / "data", "--cache-memory", "0", program=PROGRAM) as server:
        (tmp_path / "small").touch()
        assert server.ask(f"APPEND key fatal:{tmp_path}/small".encode()) == b""
        wait_until(is_up_again, server.log_text)
        (tmp_path / "small").unlink()
        assert server.ask(b"SET recent <recent>") == b"+OK\r\n"
        server.wait_for_record(b"<recent>")
        server.overwrite_record(b"<recent>", b"<RECENT>")
        server.wait(lambda: server.ask(b"GET recent") == b"$8\r\n<recent>\r\n")
        assert "rebuilding it from its other files" in server.log_text()
        assert server.ask(b"EXISTS key") == b":0\r\n"


def test_the_watchdog_lets_a_replay_take_longer_than_the_first_run(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data", program=PROGRAM) as server:
        assert server.ask(f"APPEND key slow:{tmp_path}/cold".encode()).startswith(b":")
        server.stop()
        (tmp_path / "cold").touch()
        server.start()
        assert server.ask(b"EXISTS key") == b":1\r\n"


def test_the_advised_command_skips_an_acknowledged_entry(tmp_path: Path) -> None:
    def respkv(*words: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "respkv", *words, "--port", str(server.port)]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def advice() -> re.Match[str] | None:
        if not server.is_running:
            server.launch()
        return re.search(r"its host: respkv (skip-entry \d+)", server.ask(b"GET other").decode())

    with ServerProcess(tmp_path / "data", program=PROGRAM) as server:
        assert server.ask(f"APPEND key fatal:{tmp_path}/small".encode()).startswith(b":")
        assert server.ask(b"SET other kept") == b"+OK\r\n"
        assert "stuck on no entry" in respkv("skip-entry", "1").stderr
        server.stop()
        (tmp_path / "small").touch()
        wait_until(advice, server.log_text)
        found, probe = advice(), respkv("healthcheck", "--ready")
        assert probe.returncode == 1
        assert "APPEND 'key'" in probe.stdout + probe.stderr
        done = respkv(*found[1].split(), "--json")
        assert json.loads(done.stdout)["commands"] == "APPEND 'key'"
        server.wait_ready()
        assert server.ask(b"MGET key other") == b"*2\r\n$-1\r\n$4\r\nkept\r\n"
        assert "alarm entry_skipped" in respkv("healthcheck").stdout


def test_a_cluster_skips_an_entry_that_crashes_every_node(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, program=PROGRAM) as local_cluster:
        key = local_cluster.key_led_by(local_cluster.nodes[0])
        assert local_cluster.at_leader(b"SET", key, b"before") == b"OK"
        assert local_cluster.nodes[0].call("APPEND", key, "fatal") == "closed"

        def is_served_again() -> bool:
            for node in local_cluster.nodes:
                if not node.is_running:
                    node.launch()
            try:
                return b"before" in [
                    node.call("GET", key, seconds=3) for node in local_cluster.nodes
                ]
            except OSError:
                return False

        wait_until(is_served_again, local_cluster._logs)
        assert local_cluster.at_leader(b"APPEND", key, b",after") == 12
        assert local_cluster.errors_logged() == []
