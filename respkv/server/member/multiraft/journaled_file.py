"""A small JSON file that can be changed atomically without free space or a free inode.

It is usually replaced by a rename. On a full disk it is overwritten in place instead, for which it
is padded with spaces. The new contents first go into a preallocated journal, which is cleared again
afterwards. So the journal matters only after a crash, and otherwise any release can read the file.
"""

from contextlib import closing, suppress
from typing import Final
from zlib import crc32

from respkv.data.log.files import FileSystem, join, replace_file
from respkv.data.log.spares import is_disk_full

JOURNAL_SUFFIX: Final = ".respkv-journal"
_PADDING_BYTES: Final = 4096  # the file can grow in place by once or twice as much
_CLEARED: Final = bytes(8)  # in place of the checksum that the journal begins with


class JournaledFile:
    """Only the holder of the directory's lock may write, and it has synced the directory."""

    def __init__(self, fs: FileSystem, directory: str, name: str) -> None:
        self._fs = fs
        self._directory = directory
        self._name = name
        self._path = join(directory, name)
        self._journal = self._path + JOURNAL_SUFFIX
        self._is_cleared = False  # the journal, durably

    def read(self) -> bytes:
        """Return the contents, with their padding."""
        with closing(self._fs.open(self._path)) as file:
            return self._pending() or file.read_at(0, file.size())

    def write(self, data: bytes) -> None:
        """Change the contents durably. A crash or an error leaves the old or the new ones."""
        if not self._is_cleared:
            if pending := self._pending():
                self._overwrite(pending)
            elif self._size(self._journal):
                self._store(self._journal, 0, _CLEARED)
            self._is_cleared = True
        try:
            padded = data.ljust((len(data) // _PADDING_BYTES + 2) * _PADDING_BYTES)
            replace_file(self._fs, self._directory, self._name, padded)
        except OSError as error:
            size = self._size(self._path)
            if not is_disk_full(error) or len(data) > size or self._missing_bytes():
                raise
            self._fs.sync_directory(self._directory)  # either name may not be durable yet
            self._overwrite(data.ljust(size))
        with suppress(OSError):
            self.reserve()

    def reserve(self) -> None:
        """Make the journal as large as the file needs it, or raise OSError."""
        if missing := self._missing_bytes():
            if not self._fs.exists(self._journal):
                self._fs.open(self._journal, create=True).close()
            self._store(self._journal, self._size(self._journal), bytes(missing))
            self._fs.sync_directory(self._directory)

    def _missing_bytes(self) -> int:
        return max(len(_CLEARED) + self._size(self._path) - self._size(self._journal), 0)

    def _pending(self) -> bytes:
        """Return what an interrupted overwrite was storing, which has the size of the file."""
        if self._missing_bytes():
            return b""
        with closing(self._fs.open(self._journal)) as file:
            record = file.read_at(0, len(_CLEARED) + self._size(self._path))
        data = record[len(_CLEARED) :]
        return data if record == _record(data) else b""

    def _overwrite(self, data: bytes) -> None:
        self._is_cleared = False
        self._store(self._journal, 0, _record(data))
        self._store(self._path, 0, data)
        self._store(self._journal, 0, _CLEARED)
        self._is_cleared = True

    def _size(self, path: str) -> int:
        with suppress(FileNotFoundError), closing(self._fs.open(path)) as file:
            return file.size()
        return 0

    def _store(self, path: str, offset: int, data: bytes) -> None:
        with closing(self._fs.open(path)) as file:
            file.write_at(offset, data)
            file.datasync()


def _record(data: bytes) -> bytes:
    return b"%08x%b" % (crc32(data), data)
