"""Real processes: a restart stays within the disk and memory that the manual gives."""

import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.processes.load.usage import usages

pytestmark = pytest.mark.system

SET_WITH_TTLS = "for n = ARGV[1], ARGV[1] + 4999 do redis.call('SET', n, 1, 'EX', 9999 + 5 * n) end"
WRITE_TO_RAMFS = """
import subprocess, sys, respkv
subprocess.run(["mount", "-t", "ramfs", "ramfs", sys.argv[1]], check=True)
with respkv.Server(dir=sys.argv[1] + "/data") as server:
    client = server.client()
    while client.info()["uptime_in_seconds"] < 2:  # until the free space has been measured
        client.set("key", "value")
"""


def record_bytes(server: ServerProcess) -> int:
    total = 0
    for path in server.directory.glob("records-*"):
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def test_a_replay_frees_the_records_that_it_replaces(tmp_path: Path) -> None:
    draw = Random(1).randrange
    with ServerProcess(tmp_path / "data", "--cache-memory", "1mb") as server:
        with Client(server.port) as client:
            client.pipeline(*[("HSET", f"{key}", "body", bytes(200_000)) for key in range(50)])
            client.pipeline("SELECT 1", "SET a 1", "FLUSHDB", "SELECT 0")  # postpones checkpoints
            for _ in range(100):
                client.pipeline(*[f"HINCRBY {draw(50)} views 1" for _ in range(10)])
        server.kill()
        server.start()
        assert record_bytes(server) < 50_000_000  # of 10 MB, which were rewritten twenty times


def test_info_accounts_for_the_memory_of_spread_deadlines(tmp_path: Path) -> None:
    keys = 60_000
    with ServerProcess(
        tmp_path / "data", "--cache-memory", "1mb", "--disable-thp", "yes"
    ) as server:
        empty = usages(server.process.pid)[0].megabytes
        with Client(server.port) as client:
            for first in range(0, keys, 5_000):
                client.call("EVAL", SET_WITH_TTLS, "0", f"{first}")
            client.call("SAVE")
        server.kill()
        server.start()
        grown = 1e6 * (usages(server.process.pid)[0].megabytes - empty)
        shown = int(server.ask(b"INFO storage").partition(b"index_bytes:")[2].split()[0])
    assert shown < 80 * keys
    assert grown < 1.25 * shown + 3e6


def test_a_file_system_that_reports_no_size_is_not_full(tmp_path: Path) -> None:
    unshare = ["unshare", "--map-root-user", "--mount"]
    if subprocess.run([*unshare, "true"]).returncode:
        pytest.skip("mount namespaces are not available")
    subprocess.run([*unshare, sys.executable, "-c", WRITE_TO_RAMFS, tmp_path], check=True)
