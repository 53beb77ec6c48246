"""WAL recovery: acknowledged writes survive any crash, or the loss is reported."""

import contextlib
import errno

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.base.errors import InvariantViolation
from respkv.data.log.damage import LogDamaged
from respkv.data.log.files import DirectoryLocked, join
from respkv.data.log.spares import DiskFull, Spares
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.data.log.small_wal import DIRECTORY, SEGMENT_BYTES, entry, open_wal
from tests.data.log.spares import fill_spares


def test_a_torn_batch_among_unsynced_ones_is_discarded_and_not_reported_as_damage() -> None:
    """With everysec several batches are unsynced, so a gap among them breaks no guarantee."""
    disk = FaultyDisk(SeededRng(3))
    wal = open_wal(disk)
    wal.add_entries(0, [entry(1)])
    wal.write()
    wal.sync()
    for index in range(2, 6):
        wal.add_entries(0, [entry(index)])
        wal.write()
    for seed in range(200):
        disk.rng = SeededRng(seed)
        recovered = open_wal(disk.after_power_loss()).recovered[0]
        assert [e.index for e in recovered.entries] == list(range(1, len(recovered.entries) + 1))
        assert recovered.entries[0].index == 1


def test_discarded_batches_never_reappear() -> None:
    """Otherwise a later batch with the same salt could appear valid after a new batch."""
    for seed in range(300):
        disk = FaultyDisk(SeededRng(seed))
        wal = open_wal(disk)
        for index in range(1, 5):
            wal.add_entries(0, [entry(index)])
            wal.write()
        disk = disk.after_power_loss()
        wal = open_wal(disk)
        last_index = wal.recovered[0].last_index if 0 in wal.recovered else 0
        # Same length as the discarded batch, so that the next stale batch is aligned.
        wal.add_entries(0, [Entry(2, last_index + 1, 1, b"replace %d " % (last_index + 1) * 20)])
        wal.write()
        wal.sync()
        recovered = open_wal(disk.after_power_loss()).recovered[0]
        assert recovered.last_index == last_index + 1
        assert recovered.entries[-1].term == 2


def test_recovery_syncs_data_that_was_only_in_the_page_cache() -> None:
    """Durability rule 1: a replica that has exposed an entry must not lose it afterwards."""
    for seed in range(20):
        disk = FaultyDisk(SeededRng(seed))
        wal = open_wal(disk)
        wal.add_entries(0, [entry(1)])
        wal.write()
        restarted = disk.after_kill()
        assert open_wal(restarted).recovered[0].last_index == 1
        assert open_wal(restarted.after_power_loss()).recovered[0].last_index == 1


def test_a_directory_is_free_again_once_its_log_is_closed_or_refused() -> None:
    disk = FaultyDisk(SeededRng(1))
    open_wal(disk).close()
    disk.flip_bit(join(DIRECTORY, "wal-0000000000000001"), 3)
    for _ in range(2):
        with pytest.raises(LogDamaged):
            open_wal(disk)


def test_a_dropped_partition_may_come_back_in_a_later_batch_only() -> None:
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    wal.add_hard_state(3, 9, 2)
    wal.add_entries(3, [entry(1, 9)])
    wal.write()
    wal.drop_partition(3)
    with pytest.raises(InvariantViolation, match="dropped"):
        wal.add_hard_state(3, 1, 1)
    while wal.closed_segments() == []:  # a checkpoint between the drop and its batch
        wal.add_entries(0, [entry(1)])
        wal.write()
    wal.add_hard_state(3, 2, 1)
    wal.write()
    wal.sync()
    recovered = open_wal(disk.after_power_loss()).recovered[3]
    assert (recovered.term, recovered.vote, recovered.last_index) == (2, 1, 0)


def test_entries_with_a_gap_are_refused_before_they_are_written() -> None:
    wal = open_wal(FaultyDisk(SeededRng(1)))
    wal.add_entries(0, [entry(1), entry(2)])
    with pytest.raises(InvariantViolation, match="does not follow 2"):
        wal.add_entries(0, [entry(4)])


def test_a_restarted_node_knows_which_partitions_pin_its_segments() -> None:
    """Durability rule 7: copying forward counts after a restart as it does before."""
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    wal.add_entries(1, [entry(1), entry(2)])
    wal.add_entries(2, [entry(1)])
    wal.add_snapshot(3, 4, 1)
    wal.add_entries(3, [entry(5)])
    wal.write()
    assert wal.roll()
    assert wal.pinning() == [1, 2, 3]
    wal.add_entries(1, [entry(1), entry(2)])
    wal.drop_partition(2)
    wal.add_snapshot(3, 70, 9)
    wal.write()
    wal.sync()
    assert wal.pinning() == []
    wal = open_wal(disk.after_kill())
    assert wal.pinning() == []
    wal.recycle()
    assert wal.closed_segments() == []
    assert open_wal(disk.after_kill()).recovered[1].entries == [entry(1), entry(2)]


@pytest.mark.parametrize("seed", range(40))
def test_replaced_entries_pin_no_segment_and_the_others_survive_recycling(seed: int) -> None:
    """An idle group's log may never again reach the index of an entry that a leader has replaced."""
    rng = SeededRng(seed)
    disk = FaultyDisk(rng)
    wal, logs, covered = open_wal(disk), [[], []], [0, 0]
    for term in range(1, 40):
        partition = rng.below(2)
        log = logs[partition]
        first = covered[partition] + 1 + rng.below(len(log) - covered[partition] + 1)
        log[first - 1 :] = [entry(first + at, term) for at in range(1 + rng.below(6))]
        wal.add_entries(partition, log[first - 1 :])
        wal.write()
        if rng.below(2):
            wal.roll()
        if rng.below(2):
            covered[partition] += 1 + rng.below(len(log) - covered[partition])
            wal.add_snapshot(partition, covered[partition], log[covered[partition] - 1].term)
            wal.write()
        wal.sync()
        if rng.below(2):
            wal.recycle()
        if not rng.below(4):
            disk = disk.after_power_loss()
            wal = open_wal(disk)
            assert wal.recovered[partition].entries == log[covered[partition] :]
        assert all([covered[each] < len(logs[each]) for each in wal.pinning()])


def test_closed_segments_report_allocated_and_used_bytes() -> None:
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    for index in (1, 2, 3):
        wal.add_entries(0, [entry(index)])
        wal.write()
        assert wal.roll()
    wal.sync()
    used = wal.bytes_used()
    assert 3 * len(entry(1).payload) < used < 3 * SEGMENT_BYTES < wal.bytes_held()
    assert open_wal(disk.after_kill()).bytes_used() == used


def test_a_write_to_a_full_disk_can_be_retried_once_there_is_space() -> None:
    """Durability rule 9: the failed write wrote nothing, so no data is lost."""
    disk = FaultyDisk(SeededRng(1), capacity=SEGMENT_BYTES + 200)
    wal = open_wal(disk)
    index = 0

    def fill() -> None:
        nonlocal index
        while True:
            index += 1
            wal.add_entries(0, [entry(index)])
            wal.write()

    with pytest.raises(DiskFull):
        fill()
    assert not wal.roll()
    assert wal.full
    disk.capacity *= 10
    wal.write()
    wal.sync()
    recovered = open_wal(disk.after_power_loss()).recovered[0]
    assert recovered.entries == [entry(i) for i in range(1, index + 1)]


def test_a_second_server_on_the_directory_is_refused() -> None:
    disk = FaultyDisk(SeededRng(1))
    open_wal(disk)
    with pytest.raises(DirectoryLocked):
        open_wal(disk)


def test_a_failed_sync_is_never_retried() -> None:
    """Durability rule 6: the page cache may have dropped what failed to reach the disk."""
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    wal.add_entries(0, [entry(1)])
    wal.write()
    disk.fail_next = 5
    with pytest.raises(OSError, match="injected"):
        wal.sync()
    with pytest.raises(OSError, match="earlier"):
        wal.write()


def test_a_full_disk_is_reported_before_segments_run_out_and_clears_with_space() -> None:
    disk = FaultyDisk(SeededRng(1), capacity=SEGMENT_BYTES + 100)
    wal = open_wal(disk)
    fill_spares(wal)
    assert wal.full
    wal.add_entries(0, [entry(1)])
    wal.write()
    wal.sync()
    disk.capacity *= 10
    fill_spares(wal)
    assert not wal.full


def test_a_spare_is_synced_in_parts_unless_it_is_the_only_one() -> None:
    disk, size = FaultyDisk(SeededRng(1)), (3 << 20) + 4096
    spares = Spares(disk, DIRECTORY, size)
    for syncs in (1, 4):
        before, path = disk.syncs, spares.begin()
        spares.fill(path)
        assert disk.syncs - before == syncs
        disk.sync_directory(DIRECTORY)
        assert disk.durable_size(path) == size
        spares.end(path, None)


def test_a_batch_stays_pending_on_a_full_disk_and_is_written_later() -> None:
    disk = FaultyDisk(SeededRng(1), capacity=SEGMENT_BYTES + 100)
    wal = open_wal(disk)
    index = 0
    while not wal.full:
        index += 1
        wal.add_entries(0, [entry(index)])
        with contextlib.suppress(DiskFull):
            wal.write()
    with pytest.raises(DiskFull):
        wal.write()
    assert not wal.roll()
    disk.capacity *= 10
    wal.write()
    wal.close()
    recovered = open_wal(disk.after_power_loss()).recovered[0].entries
    assert recovered == [entry(number) for number in range(1, index + 1)]


def test_a_batch_that_gets_enospc_in_preallocated_space_is_written_later() -> None:
    """Copy-on-write file systems can return ENOSPC when preallocated blocks are overwritten."""
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    fill_spares(wal)
    spares = wal.preallocated_bytes()
    wal.add_entries(0, [entry(1)])
    disk.fail_next = errno.ENOSPC
    with pytest.raises(DiskFull):
        wal.write()
    assert wal.full
    assert wal.preallocated_bytes() < spares  # a spare was deleted to free space
    wal.add_entries(0, [entry(2)])
    assert wal.write() == wal.next_lsn - 1
    wal.sync()
    assert open_wal(disk.after_power_loss()).recovered[0].entries == [entry(1), entry(2)]
