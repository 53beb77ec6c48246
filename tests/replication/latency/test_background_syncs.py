"""Under a steady load no sync runs on the event loop, and a new segment costs one more sync."""

from functools import partial

import pytest

from respkv.data.log.segment import segment_names, segment_number
from respkv.testing.simulation.host import DIRECTORY
from respkv.testing.simulation.machine import SEGMENT_BYTES, Machine
from respkv.testing.simulation.world import MILLISECOND
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

VALUE = "x" * (SEGMENT_BYTES // 16)
SYNC_MS = 30


def syncs_on_loop(machine: Machine) -> int:
    return machine.disk.syncs - machine.background_syncs


def segments(machine: Machine) -> list[int]:
    return [segment_number(name) for name in segment_names(machine.disk, DIRECTORY)]


@pytest.mark.slow
@pytest.mark.parametrize("awaits_syncs", [True, False], ids=["always", "everysec"])
def test_segments_checkpoints_compaction_and_transfers_sync_in_the_background(awaits_syncs):
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "64kb") as group:
        machines = [node.machine for node in group.nodes]
        for machine in machines:
            machine.quick_syncs = 0
            machine.log_writer.wait_for_sync = awaits_syncs
        leader = group.leader()
        lagging = next(node for node in group.nodes if node is not leader)
        client = InlineClient(leader)
        group.advance(1)
        before = list(map(syncs_on_loop, machines))

        def write(rounds: int) -> None:
            for number in range(rounds):
                keys = [number % 40, 40 + number % 3]
                client.pipeline(*[f"SET {key} {VALUE}" for key in keys])
                group.advance(0.02)

        write(150)
        group.cut(lagging)
        write(150)
        client.pipeline("SAVE")  # the entries after it must fit into one segment
        group.heal()
        group.advance(2)
        write(150)
        assert list(map(syncs_on_loop, machines)) == before
        assert lagging.machine.snapshot_managers[0].installed
        for machine in machines:
            assert segments(machine)[0] > 10
            assert machine.storage.volume.compactions
            assert machine.storage.has_new_format


def test_a_new_segment_delays_a_write_by_one_sync():
    with SimulatedReplicatedCluster(count=1) as group:
        machine, client = group.nodes[0].machine, InlineClient(group.nodes[0])
        group.advance(1)
        machine.quick_syncs, machine.sync_us = 0, (SYNC_MS * MILLISECOND, SYNC_MS * MILLISECOND)
        first, syncs = segments(machine)[-1], set()
        while segments(machine)[-1] < first + 2:
            began = group.world.now
            client.pipeline(f"SET key {VALUE}")
            syncs.add(round((group.world.now - began) / MILLISECOND / SYNC_MS))
        assert syncs == {1, 2}


def test_a_stall_while_a_segment_is_opened_counts_as_a_sync_in_flight():
    with SimulatedReplicatedCluster() as group:
        leader = group.leader()
        machine, client = leader.machine, InlineClient(leader)
        client.pipeline("SET key value")
        group.advance(1)
        machine.wal.sync()
        leader.hang_disk(5)
        rolled: list[bool] = []
        machine.log_writer.roll(partial(rolled.append, True))
        assert client.pipeline("INCR count") == [1]  # the followers commit it
        assert not rolled
        assert not machine.log_writer.idle
        group.advance(3)
        assert "disk_stalled" in machine.node.alarms.active
        group.advance(3)
        assert rolled
        assert not machine.node.alarms.active


def test_only_a_quiet_log_is_sealed():
    with SimulatedReplicatedCluster(count=1) as group:
        machine, client = group.nodes[0].machine, InlineClient(group.nodes[0])
        group.advance(3)
        machine.sync_us = (100, 100)
        first = machine.wal.next_lsn
        for _ in range(20):
            client.pipeline("INCR count")
            group.advance(0.004)
        assert machine.wal.next_lsn == first + 20
        group.advance(0.007)
        assert machine.wal.sealed
