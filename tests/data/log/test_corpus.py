"""Samples of the corruption corpus; `python -m tests corrupt-wal` runs all of it."""

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.data.log.damage import LogDamaged
from respkv.data.log.files import join
from respkv.data.log.records import FIRST_BATCH_AT, unpack_batch, unpack_segment_header
from respkv.data.log.segment import segment_names
from respkv.data.log.snapshot import read_snapshot, snapshot_name
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.data.log.corpus import BIT, CUT, DIRECTORY, SealedLog, check_recovery, open_wal, state_of
from tests.data.log.snapshot_file import write_snapshot

BITS_STRIDE = 29  # a prime, so that every bit position and record offset occurs
CUTS_STRIDE = 7


@pytest.mark.slow
def test_a_bit_flip_in_a_sealed_log_is_harmless_or_refused_with_its_location() -> None:
    """Durability rule 4 (log/DESIGN.md): only an unsealed last batch may ever be cut."""
    log = SealedLog()
    assert len(segment_names(log.disk, DIRECTORY)) >= 4
    bits = [corruption for corruption in log.corruptions() if corruption[0] == BIT][::BITS_STRIDE]
    outcomes = {check_recovery(log, corruption) for corruption in bits}
    assert {"right state", "refused, repair loses some"} <= outcomes


@pytest.mark.slow
def test_a_truncated_sealed_log_is_refused_with_the_location() -> None:
    """Segments record their size, so truncation is never mistaken for a torn write (rule 5)."""
    log = SealedLog()
    cuts = [corruption for corruption in log.corruptions() if corruption[0] == CUT][::CUTS_STRIDE]
    assert all(check_recovery(log, corruption).startswith("refused") for corruption in cuts)


def test_a_log_that_lost_a_file_it_needs_is_refused() -> None:
    """Durability rule 5: the gap shows in the first LSN, the checkpoint or the missing entries.

    The loss of the last segment shows only in the recorded end (see `recovery/`).
    """
    log = SealedLog()
    refused = 0
    for name in segment_names(log.disk, DIRECTORY)[:-1]:
        disk = log.disk.durable_image()
        disk.remove(join(DIRECTORY, name))
        try:
            # The segment's contents were all superseded
            assert state_of(open_wal(disk)) == log.state
        except LogDamaged:
            refused += 1
    assert refused >= 2


def test_a_segment_whose_header_sector_reads_as_zeros_is_refused() -> None:
    """Only the batches after the header distinguish it from a just-renamed spare (rule 5)."""
    log = SealedLog()
    for name in segment_names(log.disk, DIRECTORY):
        disk = log.disk.durable_image()
        disk.open(join(DIRECTORY, name)).write_at(0, bytes(FIRST_BATCH_AT))
        with pytest.raises(LogDamaged, match=name):
            open_wal(disk)


def test_an_emptied_directory_is_refused_while_its_identity_is_there() -> None:
    log = SealedLog()
    disk = log.disk.durable_image()
    for name in segment_names(disk, DIRECTORY):
        disk.remove(join(DIRECTORY, name))
    with pytest.raises(LogDamaged, match="its segments are gone"):
        open_wal(disk)


@pytest.mark.slow
def test_an_unsealed_last_batch_is_recovered_or_discarded_atomically() -> None:
    """Durability rule 3: the batch is the unit of recovery, for all partitions in it."""
    disk = FaultyDisk(SeededRng(5))
    wal = open_wal(disk)
    wal.add_entries(0, [Entry(1, 1, 5, b"first")])
    wal.write()
    wal.sync()
    before = state_of(open_wal(disk.durable_image()))
    start = len(disk.open(path := join(DIRECTORY, "wal-0000000000000001")).read_at(0, 1 << 20))
    header = unpack_segment_header(disk.open(path).read_at(0, FIRST_BATCH_AT))
    assert header is not None
    data = disk.open(path).read_at(0, start)
    start, last = FIRST_BATCH_AT, unpack_batch(data, FIRST_BATCH_AT, header.salt)
    while last is not None:
        start, last = last.end, unpack_batch(data, last.end, header.salt)
    wal.add_hard_state(1, 7, 1)
    wal.add_entries(0, [Entry(7, 2, 6, b"second"), Entry(7, 3, 6, b"third")])
    wal.add_entries(1, [Entry(7, 1, 6, b"of the other partition")])
    wal.write()
    wal.sync()
    after = state_of(open_wal(disk.durable_image()))
    batch = unpack_batch(disk.open(path).read_at(0, header.size), start, header.salt)
    assert batch is not None
    for bit in range(8 * start, 8 * batch.end):
        corrupted = disk.durable_image()
        corrupted.flip_bit(path, bit)
        assert state_of(open_wal(corrupted)) in (before, after), bit
    for position in range(start, batch.end):
        corrupted = disk.durable_image()
        corrupted.open(path).write_at(position, bytes(batch.end - position))  # a torn write
        assert state_of(open_wal(corrupted)) in (before, after), position


def test_a_snapshot_with_a_bit_flip_or_truncation_is_refused() -> None:
    """A snapshot is renamed only once it is complete and synced, so no part may be missing."""
    disk = FaultyDisk(SeededRng(1))
    chunks = [b"a chunk " * 5, b"another " * 7]
    name = snapshot_name(0, 12, 3)
    write_snapshot(disk, DIRECTORY, name, chunks)
    path = join(DIRECTORY, name)
    size = disk.open(path).size()
    for bit in range(8 * size):
        corrupted = disk.durable_image()
        corrupted.flip_bit(path, bit)
        with pytest.raises(LogDamaged, match=name):
            list(read_snapshot(corrupted, DIRECTORY, name))
    for left in range(size):
        corrupted = disk.durable_image()
        corrupted.cut(path, left)
        with pytest.raises(LogDamaged, match=name):
            list(read_snapshot(corrupted, DIRECTORY, name))
