"""Shows how `fixtures/format-1` was written, and reads it. A released fixture never changes."""

import sys

from respkv.base.entry import NOOP, Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.log.files import FileSystem
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.snapshot import read_snapshot, snapshot_name
from respkv.data.log.wal import Wal
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.log.snapshot_file import write_snapshot

SEGMENT_BYTES = 2048
DATABASES = 4
TIME_MS = 1_700_000_000_000


def commands(index: int) -> list[list[bytes]]:
    """Return the commands of entry `index`: plain, with SELECT, a deadline and a transaction."""
    number = b"%d" % index
    return [
        [b"SET", b"key:" + number, b"value " + number * 5],
        [b"INCRBY", b"counter", number],
        [b"SET", b"deadline:" + number, number, b"PX", b"%d" % (1 + 5 * index)],
        [b"MULTI"],
        [b"APPEND", b"all", number],
        [b"SELECT", b"2"],
        [b"SET", b"in two", b"a\r\nb" + number],
        [b"EXEC"],
        [b"SELECT", b"1"],
        [b"set", b"in one", number],
        [b"DEL", b"key:%d" % (index // 2)],
    ]


def entry(index: int, term: int) -> Entry:
    payload = b"".join(encode_command(argv) for argv in commands(index))
    return Entry(term, index, TIME_MS + 3 * index, payload, semantics=1)


def write(directory: str) -> None:
    """Write a log with every record type, recycled segments, a snapshot and later entries."""
    fs = RealFileSystem()
    wal = Wal.open(fs, directory, SEGMENT_BYTES)
    for partition in (0, 1, 2):
        wal.add_hard_state(partition, 1, 1)
    wal.add_entries(1, [Entry(1, 1, TIME_MS, b"", NOOP)])
    wal.add_entries(2, [entry(1, 1)])
    for index in range(1, 15):
        wal.add_entries(0, [entry(index, 1)])
        wal.write()
    wal.drop_partition(2)
    wal.add_entries(1, [Entry(1, 1, TIME_MS, b"", NOOP)])
    wal.write()
    wal.roll()
    keyspace = Keyspace(DATABASES)
    for index in range(1, 13):
        apply_entry(keyspace, entry(index, 1))
    write_snapshot(fs, directory, snapshot_name(0, 12, 1), list(dump_state(keyspace)))
    wal.add_snapshot(0, 12, 1)
    wal.add_hard_state(0, 2, 3)
    wal.add_entries(0, [entry(14, 2), entry(15, 2)])
    wal.add_snapshot(3, 70, 5)  # restarts the partition's log
    wal.write()
    wal.recycle()
    for index in range(16, 19):
        wal.add_entries(0, [entry(index, 2)])
        wal.write()
    wal.sync()
    wal.seal()
    wal.close()


def read(fs: FileSystem, directory: str) -> tuple[Wal, Keyspace]:
    """Open the log and replay partition 0."""
    wal = Wal.open(fs, directory, SEGMENT_BYTES)
    found = wal.recovered[0]
    name = snapshot_name(0, found.snapshot_index, found.snapshot_term)
    keyspace = load_state(read_snapshot(fs, directory, name))
    for logged in found.entries:
        apply_entry(keyspace, logged)
    return wal, keyspace


if __name__ == "__main__":
    write(sys.argv[1])
    print(state_digest(read(RealFileSystem(), sys.argv[1])[1]).hex())
