"""Apply marks: how a restarted process identifies the poison entries that crashed earlier ones."""

from respkv.clock import SeededRng
from respkv.entry import Entry
from respkv.log.apply_marks import APPLIED, APPLYING, CRASHES, POISON_INDEX, ApplyMarks, no_marks
from respkv.simulation.faulty_disk import FaultyDisk
from tests.replica.one_voter import OneVoter


def test_a_poison_entry_is_remembered_while_other_entries_crash_first():
    disk = FaultyDisk(SeededRng(1))
    for partition, entry in [(1, 10), (2, 7), (1, 10), (2, 7)]:
        marks = ApplyMarks(disk, "data")
        cells = [marks.of(each) for each in range(3)]
        cells[partition][APPLYING] = entry
    marks = ApplyMarks(disk, "data")
    assert [(cells[POISON_INDEX], cells[CRASHES]) for cells in map(marks.of, range(3))] == [
        (0, 0), (10, 2), (7, 2)
    ]  # fmt: skip


def test_an_entry_that_was_applied_is_forgotten():
    disk = FaultyDisk(SeededRng(1))
    ApplyMarks(disk, "data").of(1)[APPLYING] = 10
    cells = ApplyMarks(disk, "data").of(1)
    assert (cells[POISON_INDEX], cells[CRASHES]) == (10, 1)
    cells[APPLYING] = cells[APPLIED] = 10
    cells[APPLYING] = 11
    cells = ApplyMarks(disk, "data").of(1)
    assert (cells[POISON_INDEX], cells[CRASHES]) == (11, 1)


def test_a_replica_whose_snapshot_covers_a_poison_entry_does_not_halt():
    replica = OneVoter(FaultyDisk(SeededRng(1))).replica
    marks = no_marks()
    marks[POISON_INDEX], marks[CRASHES] = replica.applied_index, 2
    replica.restore_marks(marks)
    assert not replica.poison.halted_before
    marks[POISON_INDEX] += 1
    replica.restore_marks(marks)
    assert replica.poison.halted_before == marks[POISON_INDEX]


def test_skipping_one_poison_entry_does_not_allow_the_next():
    replica = OneVoter(FaultyDisk(SeededRng(1))).replica
    first = replica.applied_index + 1
    marks = no_marks()
    marks[POISON_INDEX], marks[CRASHES] = first + 1, 2
    replica.restore_marks(marks)
    replica.raft.voids[first] = replica.raft.commit_index
    assert replica.poison.allowed(Entry(1, first, 0, b"deadly")).payload == b""
    assert replica.poison.allowed(Entry(1, first + 1, 0, b"deadly too")) is None
