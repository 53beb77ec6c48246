"""The log's durable end, recorded outside the segments (rule 11 in DESIGN.md).

Nothing inside a log shows that its last batches or its newest segment have vanished. These records
do. Each names only a batch that is already durable, so any version that survives a crash is true,
and none needs a sync. A missing or torn file is no evidence, and no error.
"""

import struct
from contextlib import closing, suppress
from typing import Final
from zlib import crc32

from librt.strings import BytesWriter, write_u32_le, write_u64_le

from respkv.data.log.damage import reading
from respkv.data.log.files import FileSystem, join

STORED: Final = "log-end"  # overwritten in place, which also works on a full disk
MAPPED: Final = "log-end-mapped"  # follows every sync, where files can be memory-mapped
_BODY: Final = struct.Struct("<QQ")  # LSN, number of its segment
_BYTES: Final[int] = _BODY.size + 4  # with its checksum
_crc32: Final = crc32  # compiled code would look it up each time
_ALL: Final = slice(None)  # likewise make it


def _pack(lsn: int, segment: int) -> bytes:
    out = BytesWriter()
    write_u64_le(out, lsn)
    write_u64_le(out, segment)
    write_u32_le(out, _crc32(out.getvalue()))
    return out.getvalue()


def read_durable_end(fs: FileSystem, directory: str) -> tuple[int, int]:
    """Return the last LSN that is recorded as durable, and its segment's number; zeros if none is.

    Raises:
        LogUnreadable: a record exists, but the disk cannot read it.
    """
    end, names = (0, 0), fs.names(directory)
    for name in (STORED, MAPPED):
        if name in names:
            path = join(directory, name)
            with reading(path), closing(fs.open(path)) as file:
                data = file.read_at(0, _BYTES)
            if len(data) == _BYTES:
                lsn, segment = _BODY.unpack_from(data)
                if data == _pack(lsn, segment):
                    end = max(end, (lsn, segment))
    return end


def remove_durable_end(fs: FileSystem, directory: str) -> None:
    """Remove the records, once a salvage has shortened the log; the caller syncs the directory."""
    for name in (STORED, MAPPED):
        fs.remove(join(directory, name))


class DurableEnd:
    """Keeps the records of an open log current."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.lsn = 0
        self.segment = 0
        self._fs = fs
        self._directory = directory
        self._memory = memoryview(bytearray(_BYTES))  # private, until `open` maps the file

    def open(self) -> None:
        """Store the end of the recovered log, and map the second record.

        Mapping empties that file, so the first one must have taken over its evidence.
        """
        is_new = MAPPED not in self._fs.names(self._directory)
        self.store(self.lsn, self.segment, sync=True)
        self._memory = self._fs.share(join(self._directory, MAPPED), _BYTES)
        self.advance(self.lsn, self.segment)
        if is_new:
            self._fs.sync_directory(self._directory)

    def advance(self, lsn: int, segment: int) -> None:
        """Record a durable batch, without a system call."""
        self.lsn, self.segment = lsn, segment
        self._memory[_ALL] = _pack(lsn, segment)

    def store(self, lsn: int, segment: int, sync: bool = False) -> None:
        """Write the first record; thread-safe, as it touches no other state of the log."""
        fs, directory = self._fs, self._directory
        is_new = False
        try:
            file = fs.open(join(directory, STORED))
        except FileNotFoundError:
            file, is_new = fs.open(join(directory, STORED), create=True), True
        with closing(file):
            file.write_at(0, _pack(lsn, segment))
            if sync:
                file.datasync()
        if sync and is_new:
            fs.sync_directory(directory)

    def close(self) -> None:
        """Store the end durably. If that fails, the log is still complete, and both records true."""
        self._memory = memoryview(bytearray(_BYTES))
        with suppress(OSError):
            self.store(self.lsn, self.segment, sync=True)
            self._fs.remove(join(self._directory, MAPPED))
