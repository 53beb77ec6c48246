"""Opens a WAL, and makes entries for it."""

from respkv.base.entry import Entry
from respkv.data.log.wal import Wal
from respkv.testing.simulation.faulty_disk import FaultyDisk

SEGMENT_BYTES = 4096
DIRECTORY = "data"


def open_wal(disk: FaultyDisk) -> Wal:
    return Wal.open(disk, DIRECTORY, SEGMENT_BYTES)


def entry(index: int, term: int = 1) -> Entry:
    return Entry(term, index, 1000 + index, b"payload %d " % index * 20)
