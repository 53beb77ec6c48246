"""A directory of format 1 gets its first checkpoints, with a crash at every file operation."""

from itertools import count

import pytest

from respkv.data.keyspace.snapshots.state import load_state
from respkv.data.log.recovery import recover
from respkv.data.log.snapshot import read_snapshot, snapshot_name
from respkv.replication.replica.execution.replay import apply_entry
from respkv.testing.simulation.faulty_disk import FaultyDisk, SimulatedCrash
from tests.data.log.checkpoint_fixture import ARCHIVE, SavingVoter, disk_with

FILES = {path.name: path.read_bytes() for path in ARCHIVE.with_name("format-1").iterdir()}


def contents(keyspace):
    """Return the values that never expire."""
    return {
        (db, key): bytes(value)
        for db, database in keyspace.databases.items()
        for key, value, deadline_ms in database.iter_items()
        if deadline_ms is None
    }


def opened_without_checkpoints(disk):
    """Return the keyspace that 0.3.0 would recover."""
    found = recover(disk, "data").partitions[0]
    name = snapshot_name(0, found.snapshot_index, found.snapshot_term)
    keyspace = load_state(read_snapshot(disk, "data", name))
    for entry in found.entries:
        apply_entry(keyspace, entry)
    return keyspace


def migrate(disk, acknowledged):
    node = SavingVoter(disk)
    node.run("INCR added")
    acknowledged.append(True)
    node.save()


@pytest.mark.slow
@pytest.mark.parametrize("crash", [FaultyDisk.after_power_loss, FaultyDisk.after_kill])
def test_a_crash_at_any_step_is_harmless(crash):
    expected = contents(opened_without_checkpoints(disk_with(FILES)))
    for operation in count():
        disk, acknowledged = disk_with(FILES, seed=operation), []
        disk.crash_at = disk.operations + operation
        try:
            migrate(disk, acknowledged)
            break
        except SimulatedCrash:
            disk = crash(disk)
        states = []
        if b"format 1" in disk.read_disk("data/identity"):
            states.append(contents(opened_without_checkpoints(disk)))
        else:
            assert acknowledged
        SavingVoter(disk).save()
        assert b"format 2" in disk.read_disk("data/identity")
        assert not [name for name in disk.names("data") if name.startswith("snapshot-")]
        states.append(contents(SavingVoter(disk.after_power_loss()).replica.keyspace))
        for state in states:
            assert int(state.pop((0, b"added"), 0)) - len(acknowledged) in (0, 1), operation
            assert state == expected, operation
    assert operation > 20
