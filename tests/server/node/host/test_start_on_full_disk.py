"""A member starts without free space or inodes, and a start that must fail says what to do."""

import os
import subprocess
import sys
from contextlib import suppress

import pytest
import redis

from respkv.base.clock import SeededRng
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.testing.simulation.faulty_disk import FaultyDisk, SimulatedCrash
from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.injection.small_volume import small_volume, use_up


@pytest.mark.slow
@pytest.mark.parametrize("missing", ["", "cluster.respkv-journal", "rollback-guard"])
def test_members_start_again_and_again_on_full_disks(missing, monkeypatch):
    monkeypatch.setattr("respkv.testing.simulation.machine.SEGMENT_BYTES", 256 << 10)
    with SimulatedReplicatedCluster() as cluster:
        assert cluster.leader().call("SET", "order", "paid") == b"OK"
        cluster.advance(1)
        for restart in range(3):
            for node in cluster.nodes:
                node.kill()
                disk = node.machine.disk
                if missing and not restart:
                    disk.remove(f"{DIRECTORY}/{missing}")
                disk.capacity = disk.used if missing and not restart else 0
            cluster.start(*cluster.nodes)
            assert [node.call("GET", "order") for node in cluster.nodes] == [b"paid"] * 3


def test_crashes_on_a_full_disk_never_tear_the_cluster_file_or_undo_a_change():
    rng = SeededRng(1)
    disk = FaultyDisk(rng)
    Membership(disk, DIRECTORY)
    possible = [""]
    for number in range(1000):
        disk = disk.after_power_loss() if rng.below(2) else disk.after_kill()
        disk.capacity, disk.crash_at = 0 if rng.below(4) else 1 << 40, rng.below(35)
        with suppress(SimulatedCrash):
            membership = Membership(disk, DIRECTORY)
            assert membership.topology in possible
            possible = [membership.topology, str(number) * 700]
            membership.persist_topology(possible[1])
            del possible[0]


@pytest.mark.system
@pytest.mark.parametrize("resource", ["bytes", "inodes"])
def test_a_first_start_on_a_full_disk_names_the_path_and_the_next_step(tmp_path, resource):
    with small_volume(tmp_path / "volume") as volume:
        use_up(volume, resource)
        words = ["server", "--port", str(listening_port()), "--dir", str(volume)]
        done = subprocess.run(
            [sys.executable, "-m", "respkv", *words],
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_SECONDS,
        )
    line = done.stderr.splitlines()[-1]
    assert done.returncode == 1
    assert str(volume) in line
    assert "free some space or inodes" in line


@pytest.mark.system
def test_a_server_starts_although_it_cannot_create_its_log_file(tmp_path):
    with small_volume(tmp_path / "volume") as volume:
        use_up(volume, "inodes")
        with ServerProcess(tmp_path / "data", "--logfile", str(volume / "log")) as server:
            assert server.ask(b"PING") == b"+PONG\r\n"


@pytest.mark.system
@pytest.mark.parametrize("restarts", [False, True])
def test_deletions_free_space_again_and_again_without_inodes(tmp_path, restarts):
    with small_volume(tmp_path / "volume") as volume, ServerProcess(volume / "data") as server:

        def call(*words):
            with redis.Redis(port=server.port) as client:
                return client.execute_command(*words)

        def has_shrunk_to(megabytes):
            use_up(volume, "inodes")
            with suppress(FileNotFoundError):
                sizes = [path.stat().st_size for path in server.directory.glob("records-*")]
                return sum(sizes) <= megabytes << 20

        for number in range(120):
            call("SET", str(number), os.urandom(100_000))
        call("SAVE")
        use_up(volume, "inodes")
        if restarts:
            server.kill()
            server.start()
        for number in range(1, 30, 2):
            assert [call("DEL", str(number)), call("SAVE")] == [1, True]
        call("DEL", *[str(number) for number in range(120) if number % 6])
        wait_until(lambda: has_shrunk_to(5))
        server.kill()
        server.start()
        assert [len(call("GET", key)) for key in call("KEYS", "*")] == [100_000] * 20
        call("FLUSHALL")
        wait_until(lambda: has_shrunk_to(0))
        wait_until(lambda: server.ask(b"SET a 1") == b"+OK\r\n")
