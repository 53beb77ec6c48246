"""The files `backup-log-*`: entries that a snapshot has replaced before a backup stored them.

Each file is one entry block. The files are not part of the WAL: recovery never reads them, and they
are not synced. A file that a power loss has damaged counts as missing.
"""

from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Final

from respkv.entry import Entry
from respkv.log.entry_block import is_intact, pack_block
from respkv.log.files import FileSystem, join

PREFIX: Final = "backup-log-"


@dataclass(frozen=True)
class KeptFile:
    """A file with a partition's entries (after, last]."""

    partition: int
    after: int
    last: int

    @property
    def name(self) -> str:
        """The file's name in the data directory."""
        return f"{PREFIX}{self.partition}-{self.after:016x}-{self.last:016x}"


class KeptLog:
    """The kept entries of all partitions. `sizes` has the size of each file in bytes."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.sizes: dict[KeptFile, int] = {}
        self._fs = fs
        self._directory = directory

    def find(self) -> None:
        """Find the files that an earlier process wrote."""
        for name in self._fs.names(self._directory):
            if name.startswith(PREFIX):
                with suppress(ValueError), closing(self._fs.open(self._path(name))) as file:
                    partition, after, last = name.removeprefix(PREFIX).split("-")
                    kept = KeptFile(int(partition), int(after, 16), int(last, 16))
                    self.sizes[kept] = file.size()

    def total_bytes(self) -> int:
        """Return the size of all files."""
        return sum(self.sizes.values())

    def add(self, partition: int, entries: list[Entry]) -> None:
        """Write a file with `entries[1:]`, anchored at `entries[0]`.

        Raises:
            OSError: the file cannot be written; nothing is left of it.
        """
        kept = KeptFile(partition, entries[0].index, entries[-1].index)
        block = pack_block(partition, entries)
        try:
            with closing(self._fs.open(self._path(kept.name), create=True)) as file:
                file.write_at(0, block)
        except OSError:
            self.remove(kept)
            raise
        self.sizes[kept] = len(block)

    def block_after(self, partition: int, index: int) -> bytes | None:
        """Return an intact block that holds the entry after `index`, or None."""
        for kept in self.sizes:
            if kept.partition == partition and kept.after <= index < kept.last:
                with suppress(OSError), closing(self._fs.open(self._path(kept.name))) as file:
                    block = file.read_at(0, file.size())
                    if is_intact(block):
                        return block
        return None

    def remove(self, kept: KeptFile) -> None:
        """Delete a file."""
        self.sizes.pop(kept, None)
        with suppress(OSError):
            self._fs.remove(self._path(kept.name))

    def _path(self, name: str) -> str:
        return join(self._directory, name)
