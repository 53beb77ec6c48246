"""The snapshot builder reads exactly the entries that remain in the closed segments."""

import errno
import random

import pytest

from respkv.clock import SeededRng
from respkv.entry import VOID, Entry
from respkv.log.damage import LogDamaged
from respkv.log.files import join
from respkv.log.wal import Wal
from respkv.replica.snapshots.builder import SnapshotBuilder
from respkv.replica.snapshots.closed_log import ClosedLog
from respkv.replica.snapshots.manager import SnapshotManager
from respkv.simulation.faulty_disk import FaultyDisk
from tests.log.small_wal import DIRECTORY, entry, open_wal
from tests.replica.one_voter import SEGMENT_BYTES, OneVoter, RecordingClient


def scanned(disk: FaultyDisk, names: list[str], partitions: list[int]) -> ClosedLog:
    log = ClosedLog(disk, DIRECTORY, names, partitions)
    list(log.scanning())
    return log


def read(disk: FaultyDisk, names: list[str], partition: int, after: int, last: int) -> list[Entry]:
    return list(scanned(disk, names, [partition]).entries(partition, after, last))


def test_closed_segments_give_the_entries_that_were_not_replaced() -> None:
    """Snapshots are built from closed segments while later segments are being written."""
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    for term, first in ((1, 1), (2, 21), (3, 16)):
        for index in range(first, first + 20):
            wal.add_entries(0, [entry(index, term)])
            wal.add_entries(1, [entry(index + (term == 3) * 5, 9)])
            wal.write()
    assert wal.roll()
    names = wal.closed_segments()
    assert len(names) > 3
    found = read(disk, names, 0, 7, 30)
    assert found == [entry(i, 1) for i in range(8, 16)] + [entry(i, 3) for i in range(16, 31)]
    with pytest.raises(LogDamaged, match="end at entry 35"):
        (read(disk, names, 0, 7, 36))
    with pytest.raises(LogDamaged, match="batch 8 of a closed segment is missing or corrupt"):
        (read(disk, names[:1] + names[2:], 0, 0, 10))


def test_a_readded_partition_is_read_from_closed_segments_after_its_new_snapshot() -> None:
    """A replica is dropped and added again, possibly from an older snapshot."""
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    wal.add_snapshot(1, 89, 1)
    wal.add_entries(1, [entry(index) for index in range(90, 96)])
    wal.add_entries(0, [entry(1)])
    wal.write()
    wal.drop_partition(1)
    wal.write()
    wal.add_snapshot(1, 70, 2)
    wal.add_entries(1, [entry(index, 2) for index in range(71, 75)])
    wal.write()
    assert wal.roll()
    names = wal.closed_segments()
    found = read(disk, names, 1, 70, 74)
    assert found == [entry(index, 2) for index in range(71, 75)]


@pytest.mark.parametrize("seed", range(4))
def test_one_scan_serves_all_partitions_whatever_their_share_of_the_log(seed: int) -> None:
    rng = random.Random(seed)
    disk = FaultyDisk(SeededRng(seed))
    wal = Wal.open(disk, DIRECTORY, 256 << 10)
    sizes = [10, 300, 9_000, 70_000, 50]
    logs: list[list[Entry]] = [[] for _ in sizes]
    for term in range(1, 150):
        for partition in rng.choices(range(5), [10, 10, 3, 0.3, 3], k=rng.randint(1, 6)):
            kept = logs[partition]
            if kept and rng.random() < 0.1:
                del kept[-rng.randint(1, 5) :]
            payloads = [rng.randbytes(rng.randrange(sizes[partition])) for _ in range(3)]
            new = [Entry(term, len(kept) + 1 + at, 0, each) for at, each in enumerate(payloads)]
            kept += new
            wal.add_hard_state(partition, term, 1)
            wal.add_entries(partition, new)
        wal.write()
    assert wal.roll()
    log = scanned(disk, wal.closed_segments(), [0, 1, 2, 3])
    for partition, kept in enumerate(logs[:4]):
        assert list(log.entries(partition, 0, len(kept))) == kept
        after, last = sorted(rng.choices(range(len(kept) + 1), k=2))
        assert list(log.entries(partition, after, last)) == kept[after:last]


def test_an_entry_is_skipped_only_if_its_void_entry_was_not_replaced() -> None:
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    voids = [Entry(1, 3, 0, b"1", VOID), Entry(1, 4, 0, b"2", VOID)]
    wal.add_entries(0, [entry(1), entry(2), *voids])
    wal.write()
    wal.add_entries(0, [entry(4, 2)])
    wal.write()
    assert wal.roll()
    found = read(disk, wal.closed_segments(), 0, 0, 4)
    assert found == [entry(1).without_payload(), entry(2), voids[0], entry(4, 2)]


def test_an_entry_that_changes_after_the_scan_is_refused() -> None:
    disk = FaultyDisk(SeededRng(1))
    wal = open_wal(disk)
    wal.add_entries(0, [entry(1)])
    wal.write()
    assert wal.roll()
    [name] = wal.closed_segments()
    log = scanned(disk, [name], [0])
    file = disk.open(join(DIRECTORY, name))
    file.write_at(file.read_at(0, file.size()).index(b"payload"), b"P")
    with pytest.raises(LogDamaged, match="entry 1 of partition 0 cannot be read back"):
        list(log.entries(0, 0, 1))


def test_a_batch_that_a_failed_sync_left_in_the_page_cache_is_ignored() -> None:
    for seed in range(30):  # the seed decides how much of the batch reaches the disk
        disk = FaultyDisk(SeededRng(seed))
        wal = open_wal(disk)
        wal.add_entries(0, [entry(1)])
        wal.write()
        wal.sync()
        wal.add_entries(0, [entry(2)])
        wal.write()
        disk.fail_next = errno.EIO
        with pytest.raises(OSError, match="injected"):
            wal.sync()
        disk = disk.after_kill()
        wal = open_wal(disk)
        assert wal.roll()
        wal.add_entries(0, [entry(2, 2)])
        wal.write()
        assert wal.roll()
        assert read(disk, wal.closed_segments(), 0, 0, 2) == [entry(1), entry(2, 2)]


@pytest.mark.parametrize("succeeds", [True, False])
def test_a_snapshot_of_another_partition_recycles_no_segment_during_a_build(succeeds: bool) -> None:
    disk = FaultyDisk(SeededRng(1))
    wal = Wal.open(disk, "data", SEGMENT_BYTES)
    wal.add_entries(1, [entry(1)])
    wal.write()
    wal.roll()
    [oldest] = wal.closed_segments()
    wal.close()
    node = OneVoter(disk)
    node.write(RecordingClient(), b"SET", b"a", b"1")
    manager = SnapshotManager(node.replica, node.wal, node.log_writer, node, disk, "data")
    node.wal.roll()
    job = manager.start(node.wal.closed_segments())

    node.log_writer.add_snapshot(1, 9, 1, node.wal.recycle)  # as when a leader's is installed
    node.turns()
    list(SnapshotBuilder(disk, "data", job.segments, [0], 1).build(0, job.index, job.term))

    manager.ended(succeeds, lambda: None)
    node.turns()
    assert oldest not in disk.names("data")
