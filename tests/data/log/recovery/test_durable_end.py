"""Rule 11 (log/DESIGN.md) on whole nodes: the recorded end, and a start after a lost block."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest
import redis

from respkv.cli.wal import wal
from respkv.data.log.durable_end import MAPPED, STORED, read_durable_end
from respkv.testing.simulation.host import DIRECTORY
from respkv.testing.simulation.machine import SEGMENT_BYTES, Machine
from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster

BLOCK = 4096


def stored_end(machine: Machine) -> tuple[int, int]:
    """Return what a kill would leave on a file system without memory-mapped files."""
    disk = machine.disk.after_kill()
    disk.remove(f"{DIRECTORY}/{MAPPED}")
    return read_durable_end(disk, DIRECTORY)


def test_a_thread_stores_each_new_segment_and_the_end_of_an_idle_log() -> None:
    with SimulatedReplicatedCluster(count=1) as group:
        machine, client = group.nodes[0].machine, InlineClient(group.nodes[0])
        end = machine.wal.durable_end
        group.advance(2)
        for _ in range(20):
            client.pipeline(f"SET key {'x' * (SEGMENT_BYTES // 4)}")
            group.advance(0.05)
            assert stored_end(machine)[1] == end.segment
        group.advance(2)
        assert stored_end(machine) == (machine.wal.durable_lsn, end.segment)


@pytest.mark.system
@pytest.mark.parametrize(("block", "end"), [("first", "stop"), ("last", "stop"), ("last", "kill")])
def test_a_zeroed_block_stops_the_server_until_it_is_salvaged(
    tmp_path: Path, block: str, end: str
) -> None:
    with (
        ServerProcess(tmp_path / "data") as server,
        closing(redis.Redis(port=server.port)) as client,
    ):
        client.set("saved", "1")
        client.save()
        for number in range(200):
            client.set(f"order:{number}", "paid")
        if end == "stop":
            assert server.stop() == 0
        else:
            server.kill()
        segment = max(server.directory.glob("wal-*"))
        data = bytearray(segment.read_bytes())
        start = 0 if block == "first" else data.index(b"order:199") // BLOCK * BLOCK
        data[start : start + BLOCK] = bytes(BLOCK)
        segment.write_bytes(data)
        for starts in (1, 2):
            server.launch()
            assert server.process.wait(60) == 1
            assert server.log_text().count(f"{segment.name} is damaged") == starts
            assert segment.read_bytes() == data
        assert wal(["salvage", str(server.directory), "--accept-loss"]) == 0
        server.start()
        assert server.ask(b"EXISTS saved") == b":1\r\n"
        assert server.ask(b"EXISTS order:0") == b":%d\r\n" % (block == "last")
        assert server.ask(b"SET new 1") == b"+OK\r\n"
        server.kill()
        server.start()
        assert server.ask(b"EXISTS saved new") == b":2\r\n"


@pytest.mark.system
def test_the_refusal_of_a_copy_with_a_later_end_names_that_cause(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        assert server.ask(b"SET before 1") == b"+OK\r\n"
        shutil.copytree(
            server.directory, tmp_path / "copy", ignore=shutil.ignore_patterns("spare*")
        )
        assert server.ask(b"SET during 1") == b"+OK\r\n"
    shutil.copy(server.directory / STORED, tmp_path / "copy")
    with closing(ServerProcess(tmp_path / "copy")) as copy:
        copy.launch()
        assert copy.process.wait(60) == 1
        assert "was copied while its server was running" in copy.log_text()
        assert wal(["salvage", str(copy.directory), "--accept-loss"]) == 0
        copy.start()
        assert copy.ask(b"EXISTS before") == b":1\r\n"
