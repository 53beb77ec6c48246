"""Apply marks: how a restarted process identifies the poison entries that crashed earlier ones."""

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.data.log.apply_marks import (
    APPLIED,
    APPLYING,
    CRASHES,
    PASSED,
    POISON_INDEX,
    UNBOUNDED,
    ApplyMarks,
)
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter


class CopyOnWriteDisk(FaultyDisk):
    """A file system on which no file is mapped."""

    def share(self, path, size):
        super().share(path, size)
        return memoryview(bytearray(size))


def crashed_twice_in(index):
    marks = ApplyMarks(FaultyDisk(SeededRng(1)), "data").of(0)
    marks.cells[POISON_INDEX], marks.cells[CRASHES] = index, 2
    return marks


def test_a_poison_entry_is_remembered_while_other_entries_crash_first():
    disk = FaultyDisk(SeededRng(1))
    for partition, entry in [(1, 10), (2, 7), (1, 10), (2, 7)]:
        marks = ApplyMarks(disk, "data")
        cells = [marks.of(each).cells for each in range(3)]
        cells[partition][APPLYING] = entry
    marks = ApplyMarks(disk, "data")
    assert [(at.cells[POISON_INDEX], at.cells[CRASHES]) for at in map(marks.of, range(3))] == [
        (0, 0), (10, 2), (7, 2)
    ]  # fmt: skip


def test_an_entry_that_was_applied_is_forgotten():
    disk, replica = FaultyDisk(SeededRng(1)), OneVoter(FaultyDisk(SeededRng(1))).replica
    ApplyMarks(disk, "data").of(1).cells[APPLYING] = 10
    marks = ApplyMarks(disk, "data").of(1)
    assert (marks.cells[POISON_INDEX], marks.cells[CRASHES]) == (10, 1)
    replica.restore_marks(marks)
    replica.poison.begin(10)
    replica.poison.end(10, is_finished=True)
    assert ApplyMarks(disk, "data").of(1).cells[CRASHES] == 0


@pytest.mark.parametrize(
    ("first_boot", "second_boot", "passed"),
    [(b"one", b"one", 9), (b"one", b"two", UNBOUNDED), (b"", b"", UNBOUNDED)],
)
def test_only_marks_of_this_boot_bound_what_was_answered(first_boot, second_boot, passed):
    disk = FaultyDisk(SeededRng(1))
    disk.machine_start = lambda: first_boot
    cells = ApplyMarks(disk, "data").of(0).cells
    cells[PASSED], cells[APPLIED], cells[APPLYING] = 5, 9, 10
    disk.machine_start = lambda: second_boot
    cells = ApplyMarks(disk, "data").of(0).cells
    assert (cells[PASSED], cells[POISON_INDEX], cells[CRASHES]) == (passed, 10, 1)


def test_without_a_mapping_a_replay_counts_its_crashes_and_proves_nothing():
    disk, node = CopyOnWriteDisk(SeededRng(1)), OneVoter(FaultyDisk(SeededRng(1)))
    poison = node.replica.poison
    for _ in range(3):
        poison.restore_marks(ApplyMarks(disk, "data").of(0), applied_index=0)
        poison.find_bound(follows=False)
        poison.begin(1)
    assert (poison.halted_before, node.replica.raft.skips.is_willing) == (1, False)
    assert ApplyMarks(disk, "data").of(0).cells[PASSED] == UNBOUNDED


def test_a_replica_whose_snapshot_covers_a_poison_entry_does_not_halt():
    replica = OneVoter(FaultyDisk(SeededRng(1))).replica
    replica.restore_marks(crashed_twice_in(replica.applied_index))
    assert not replica.poison.halted_before
    replica.restore_marks(crashed_twice_in(replica.applied_index + 1))
    assert replica.poison.halted_before == replica.applied_index + 1


def test_skipping_one_poison_entry_does_not_allow_the_next():
    replica = OneVoter(FaultyDisk(SeededRng(1))).replica
    first, deadly = replica.applied_index + 1, b"*1\r\n$6\r\ndeadly\r\n"
    replica.restore_marks(crashed_twice_in(first + 1))
    replica.raft.skips.voids[first] = replica.raft.commit_index
    assert replica.poison.allowed(Entry(1, first, 0, deadly)).payload == b""
    assert replica.poison.allowed(Entry(1, first + 1, 0, deadly)) is None
