"""A batch with large payloads takes several writes, and is still atomic."""

import errno
from contextlib import suppress

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.records import UNCOPIED_BYTES_MIN, pack_batch
from respkv.data.log.spares import DiskFull
from respkv.data.log.wal import Wal
from respkv.testing.simulation.faulty_disk import FaultyDisk, SimulatedCrash
from tests.data.log.corpus import DIRECTORY

LARGE = b"x" * (UNCOPIED_BYTES_MIN + 3)
PAYLOADS = [b"first", LARGE, b"between", LARGE, b"last"]
ENTRIES = [Entry(1, index, 0, payload) for index, payload in enumerate(PAYLOADS, 1)]
WRITES = 5
SEGMENT_BYTES = 3 << 20


class FillingDisk(FaultyDisk):
    full_at = -1

    def operation(self, kind):
        self.fail_next = errno.ENOSPC * (self.operations == self.full_at)
        super().operation(kind)


def prepared(disk, directory=DIRECTORY):
    wal = Wal.open(disk, directory, SEGMENT_BYTES)
    wal.add_entries(0, ENTRIES[:1])
    wal.write()
    wal.roll()
    wal.sync()
    wal.add_entries(0, ENTRIES[1:])
    return wal


def recovered(disk, directory=DIRECTORY):
    wal, entries = Wal.open(disk, directory, SEGMENT_BYTES), []
    while len(entries) < (last := wal.recovered[0].last_index):
        entries += wal.read(0, len(entries) + 1, last)
    wal.close()
    return entries


def test_its_buffers_have_the_same_bytes_without_a_copy():
    rest = []
    first = pack_batch(64, 1, 2, 1, PAYLOADS, 5, rest)
    assert b"".join([first, *rest]) == pack_batch(64, 1, 2, 1, PAYLOADS, 5)
    assert [part is LARGE for part in rest] == [True, False, True, False]


@pytest.mark.parametrize("write", range(WRITES + 1))
def test_a_crash_leaves_all_of_it_or_nothing(write):
    disk = FaultyDisk(SeededRng(write))
    wal = prepared(disk)
    disk.crash_at = disk.operations + write
    with suppress(SimulatedCrash):
        wal.write(stage=True)
    assert recovered(disk.after_power_loss()) in (ENTRIES[:1], ENTRIES)
    assert recovered(disk.after_kill()) == (ENTRIES if write == WRITES else ENTRIES[:1])


@pytest.mark.parametrize("write", range(WRITES))
def test_it_is_written_again_after_a_full_disk(write):
    disk = FillingDisk(SeededRng(write))
    wal = prepared(disk)
    disk.full_at = disk.operations + write
    with pytest.raises(DiskFull):
        wal.write(stage=True)
    wal.write(stage=True)
    wal.sync()
    assert recovered(disk.durable_image()) == ENTRIES


def test_it_may_lie_between_staged_batches(tmp_path):
    wal = Wal.open(RealFileSystem(), str(tmp_path), SEGMENT_BYTES)
    for entry in ENTRIES:
        wal.add_entries(0, [entry])
        wal.write(stage=True)
    wal.close()
    assert recovered(RealFileSystem(), str(tmp_path)) == ENTRIES
