"""The files `backup-log-*`: entries that a checkpoint has replaced before a backup stored them.

Each file is one entry block. The files are not part of the WAL: recovery never reads them, and they
are not synced. A file that a power loss has damaged counts as missing.
"""

from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from respkv.base import file_names
from respkv.base.entry import Entry
from respkv.base.steps import Work
from respkv.data.log.entry_block import is_intact, pack_block
from respkv.data.log.files import FileSystem, join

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
        self.obsolete: dict[KeptFile, int] = {}  # the same for the files that await `deleting`
        self._fs = fs
        self._directory = directory

    def find(self) -> None:
        """Find the files that an earlier process wrote."""
        for name in self._fs.names(self._directory):
            if match := file_names.KEPT_LOG.fullmatch(name):
                with closing(self._fs.open(self._path(name))) as file:
                    partition, after, last = match.groups()
                    kept = KeptFile(int(partition), int(after, 16), int(last, 16))
                    self.sizes[kept] = file.size()

    def total_bytes(self) -> int:
        """Return the size of all files."""
        return sum(self.sizes.values())

    def adding(self, partition: int, entries: list[Entry]) -> Work[None]:
        """Write a file with `entries[1:]`, anchored at `entries[0]`.

        Raises:
            OSError: the file cannot be written.
        """
        kept = KeptFile(partition, entries[0].index, entries[-1].index)
        block = pack_block(partition, entries)
        self.obsolete.pop(kept, None)
        try:
            yield partial(self._write, kept, block)
        except BaseException:  # also if the checkpoint is abandoned
            self.obsolete[kept] = 0
            raise
        self.sizes[kept] = len(block)

    def last_index(self, partition: int, after: int) -> int:
        """Return the index up to which all entries after `after` are kept."""
        for start, last in sorted(
            [(at.after, at.last) for at in self.sizes if at.partition == partition]
        ):
            if start <= after < last:
                after = last
        return after

    def block_after(self, partition: int, index: int) -> bytes | None:
        """Return an intact block that holds the entry after `index`, or None.

        Raises:
            OSError: a file cannot be read. The backup would take None for a permanent gap.
        """
        for kept in self.sizes:
            if kept.partition == partition and kept.after <= index < kept.last:
                path = self._path(kept.name)
                with suppress(FileNotFoundError), closing(self._fs.open(path)) as file:
                    block = file.read_at(0, file.size())
                    if is_intact(block):
                        return block
        return None

    def remove(self, kept: KeptFile) -> None:
        """Mark a file as obsolete."""
        self.obsolete[kept] = self.sizes.pop(kept)

    def deleting(self) -> Work[None]:
        """Delete the obsolete files."""
        while self.obsolete:
            kept, _ = self.obsolete.popitem()
            with suppress(OSError):
                yield partial(self._fs.remove, self._path(kept.name))

    def _write(self, kept: KeptFile, block: bytes) -> None:
        with closing(self._fs.open(self._path(kept.name), create=True)) as file:
            file.write_at(0, block)

    def _path(self, name: str) -> str:
        return join(self._directory, name)
