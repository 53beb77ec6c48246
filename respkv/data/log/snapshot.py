"""Snapshot files: a partition's entire state at one log position, in checksummed chunks.

Header: magic, partition u32, index u64, term u64, crc32. Then the chunks (`chunks.py`). A file is
renamed into place only when complete and synced, so one that fails its checks is damaged, never torn.

A checkpoint of the storage engine can take the place of a snapshot. Only its name is known here.
"""

import struct
from collections.abc import Callable, Generator
from typing import Final
from zlib import crc32

from respkv.base import file_names
from respkv.data.log.chunks import read_chunks
from respkv.data.log.damage import LogDamaged
from respkv.data.log.files import File, FileSystem, join

_MAGIC: Final = b"RESPKVS1"
_HEAD: Final = struct.Struct("<8sIQQI")
SNAPSHOT_PREFIX: Final = "snapshot-"
CHECKPOINT_PREFIX: Final = "checkpoint-"
MIRROR_PREFIX: Final = "mirror-"  # the second copy of a manifest or an index file
_MIRRORS: Final = (MIRROR_PREFIX + CHECKPOINT_PREFIX, MIRROR_PREFIX + "index-")
OUTVOTED_PREFIX: Final = "outvoted-"  # a snapshot file that only an operator uses
INHERITED_INDEX: Final = 1  # a child's log begins after this entry of term 1, which has no files
_READ_AHEAD_BYTES: Final = 16 << 10


def snapshot_name(partition: int, index: int, term: int) -> str:
    """Return a snapshot's file name; names sort by index."""
    return f"{SNAPSHOT_PREFIX}{partition}-{index:016x}-{term:x}"


class SnapshotName:
    """A saved state, from the name of its snapshot file or of its checkpoint's manifest."""

    def __init__(self, name: str) -> None:
        numbers = name.removeprefix(SNAPSHOT_PREFIX).removeprefix(CHECKPOINT_PREFIX)
        partition, index, term = numbers.split("-")
        self.name = SNAPSHOT_PREFIX + numbers
        self.checkpoint = CHECKPOINT_PREFIX + numbers
        self.partition = int(partition)
        self.index = int(index, 16)
        self.term = int(term, 16)


def snapshots(fs: FileSystem, directory: str, partition: int) -> list[SnapshotName]:
    """Return the partition's snapshots, oldest first."""
    return _saved(fs, directory, f"{SNAPSHOT_PREFIX}{partition}-")


def checkpoints(fs: FileSystem, directory: str, partition: int) -> list[SnapshotName]:
    """Return the partition's checkpoints, oldest first."""
    return _saved(fs, directory, f"{CHECKPOINT_PREFIX}{partition}-")


def original_names(fs: FileSystem, directory: str) -> list[str]:
    """Return the sorted names in a directory, with each mirror under the name of its original."""
    names = fs.names(directory)
    return sorted({at[len(MIRROR_PREFIX) :] if at.startswith(_MIRRORS) else at for at in names})


def state_partition(name: str) -> int | None:
    """Return the partition of a snapshot or a manifest, finished or not; None for other names."""
    pattern = file_names.UNFINISHED_STATE if name.endswith(".new") else file_names.STATE
    return file_names.partition_in(pattern, name)


def _saved(fs: FileSystem, directory: str, prefix: str) -> list[SnapshotName]:
    names = [name for name in original_names(fs, directory) if name.startswith(prefix)]
    found = [SnapshotName(name) for name in names if file_names.STATE.fullmatch(name)]
    return sorted(found, key=lambda snapshot: snapshot.index)


def all_names(fs: FileSystem, directory: str, partition: int) -> list[str]:
    """Return every snapshot and manifest of a partition, including unfinished ones."""
    return [name for name in fs.names(directory) if state_partition(name) == partition]


def snapshot_head(state: SnapshotName) -> bytes:
    """Return the header of a snapshot file."""
    head = _HEAD.pack(_MAGIC, state.partition, state.index, state.term, 0)[:-4]
    return head + struct.pack("<I", crc32(head))


class _ReadAhead:
    """Serves small reads at ascending offsets from a buffer: each container is a chunk."""

    def __init__(self, file: File) -> None:
        self._file = file
        self._window = b""
        self._window_at = 0

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes at `offset`."""
        start = offset - self._window_at
        if start + size > len(self._window):
            if size > _READ_AHEAD_BYTES:
                return self._file.read_at(offset, size)
            self._window, self._window_at = self._file.read_at(offset, _READ_AHEAD_BYTES), offset
            start = 0
        return self._window[start : start + size]


def read_snapshot(fs: FileSystem, directory: str, name: str) -> Generator[bytes]:
    """Yield a snapshot's chunks, verifying each checksum.

    Raises:
        LogDamaged: the file has changed since it was written.
    """
    path = join(directory, name)
    file = fs.open(path)
    try:
        if read_snapshot_head(file.read_at, path) != name.removeprefix(OUTVOTED_PREFIX):
            raise LogDamaged(path, 0, "the snapshot header does not match the file name")
        yield from read_snapshot_chunks(_ReadAhead(file).read_at, path)
    finally:
        file.close()


def read_snapshot_head(read_at: Callable[[int, int], bytes], path: str) -> str:
    """Return the file name that a snapshot's header implies; `read_at` takes offset and size.

    Raises:
        LogDamaged: the header is corrupt.
    """
    head = read_at(0, _HEAD.size)
    if len(head) < _HEAD.size or _HEAD.unpack(head)[4] != crc32(head[:-4]):
        raise LogDamaged(path, 0, "the snapshot header is corrupt")
    magic, partition, index, term, _ = _HEAD.unpack(head)
    if magic != _MAGIC:
        raise LogDamaged(path, 0, "the file is not a snapshot")
    return snapshot_name(partition, index, term)


def read_snapshot_chunks(read_at: Callable[[int, int], bytes], path: str) -> Generator[bytes]:
    """Yield the chunks after a snapshot's header, reading at ascending offsets.

    Raises:
        LogDamaged: a chunk is missing or corrupt.
    """
    return read_chunks(read_at, path, _HEAD.size)


class SnapshotFile:
    """A durable snapshot's raw bytes, to be sent to a follower."""

    def __init__(self, fs: FileSystem, directory: str, snapshot: SnapshotName) -> None:
        self.index = snapshot.index
        self.term = snapshot.term
        self._file = fs.open(join(directory, snapshot.name))
        self.size = self._file.size()

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` raw bytes of the file."""
        return self._file.read_at(offset, size)

    def close(self) -> None:
        """Release the file."""
        self._file.close()
