"""Apply marks: how a restarted process identifies the poison entries that crashed earlier ones."""

from respkv.clock import SeededChance
from respkv.entry import Entry
from respkv.log.apply_marks import APPLIED, APPLYING, DEATHS, FATAL, ApplyMarks, no_marks
from respkv.simulation.faulty_disk import FaultyDisk
from tests.replica.one_voter import OneVoter


def test_a_poison_entry_is_remembered_while_other_entries_crash_first():
    disk = FaultyDisk(SeededChance(1))
    for partition, entry in [(1, 10), (2, 7), (1, 10), (2, 7)]:
        marks = ApplyMarks(disk, "data")
        cells = [marks.of(each) for each in range(3)]
        cells[partition][APPLYING] = entry
    marks = ApplyMarks(disk, "data")
    assert [(cells[FATAL], cells[DEATHS]) for cells in map(marks.of, range(3))] == [
        (0, 0), (10, 2), (7, 2)
    ]  # fmt: skip


def test_an_entry_that_was_applied_is_forgotten():
    disk = FaultyDisk(SeededChance(1))
    ApplyMarks(disk, "data").of(1)[APPLYING] = 10
    cells = ApplyMarks(disk, "data").of(1)
    assert (cells[FATAL], cells[DEATHS]) == (10, 1)
    cells[APPLYING] = cells[APPLIED] = 10
    cells[APPLYING] = 11
    cells = ApplyMarks(disk, "data").of(1)
    assert (cells[FATAL], cells[DEATHS]) == (11, 1)


def test_a_replica_whose_snapshot_covers_a_poison_entry_does_not_halt():
    replica = OneVoter(FaultyDisk(SeededChance(1))).replica
    marks = no_marks()
    marks[FATAL], marks[DEATHS] = replica.applied_index, 2
    replica.take_marks(marks)
    assert not replica.fatal.stands_before
    marks[FATAL] += 1
    replica.take_marks(marks)
    assert replica.fatal.stands_before == marks[FATAL]


def test_skipping_one_poison_entry_does_not_allow_the_next():
    replica = OneVoter(FaultyDisk(SeededChance(1))).replica
    first = replica.applied_index + 1
    marks = no_marks()
    marks[FATAL], marks[DEATHS] = first + 1, 2
    replica.take_marks(marks)
    replica.raft.voids[first] = replica.raft.commit_index
    assert replica.fatal.allowed(Entry(1, first, 0, b"deadly")).payload == b""
    assert replica.fatal.allowed(Entry(1, first + 1, 0, b"deadly too")) is None
