"""A store: tables that share their record files and their checkpoints."""

import errno
import weakref
from contextlib import closing
from typing import Final

from respkv.base.steps import Steps
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.chunk_files import read_file
from respkv.data.storage.damage import Unreadable, damage_in, is_read_error
from respkv.data.storage.index_files import apply_chunk
from respkv.data.storage.manifest import Manifest
from respkv.data.storage.records import SALT_DIGITS, RecordFile, Records
from respkv.data.storage.table import Table, hash_probe
from respkv.data.storage.volume import RECORDS, FileSet

INDEXED_PER_STEP: Final = 8_192


class FileHold:
    """Keeps the present record files of a store, for `Table.kept_files`, while it is referenced."""

    def __init__(self, store: Store, reader_bytes: int = 0) -> None:
        self.files = dict(store.records.files)
        names = [file.name for file in self.files.values()]
        store.file_set.hold(names)
        weakref.finalize(self, store.file_set.release, names)
        store.volume.count_reader(reader_bytes)
        weakref.finalize(self, store.volume.count_reader, -reader_bytes)


class Store:
    """Holds its files until `close`. The owner keeps the tables, and numbers them in checkpoints."""

    def __init__(self, file_set: FileSet) -> None:
        self.file_set = file_set
        self.volume = file_set.volume
        self.records = Records(file_set)
        self.seed = self.volume.fs.random_salt()
        self.last_array = 0
        # The files of the last checkpoint, with their sizes. The next adds to the index files.
        self.indexes: dict[str, int] = {}
        self.attachments: dict[str, int] = {}
        self.retired_bytes = 0  # of record files that the next checkpoint will release
        self.compacted_tables: list[Table] | None = None  # while a compaction runs
        self.is_checkpointing = False
        self.is_closed = False
        self._has_other_hash = False

    def new_table(self, columns: int) -> Table:
        """Return an empty table."""
        return Table(self.records, self.seed, columns)

    def note_copy(self, table: Table) -> None:
        """Announce a new table that shares records. Compaction gives it its own as it moves them."""
        if self.compacted_tables is not None:
            self.compacted_tables.append(table)

    def prepare_sharing(self, others: list[Store]) -> None:
        """Let stores without tables call `share_files` later: they get this seed, and other slots."""
        self.records.neighbours = [other.records.files for other in others]
        for other in others:
            other.seed, other.records.neighbours = self.seed, [self.records.files]

    def share_files(self, source: Store) -> None:
        """Add the record files of a store that is about to close, so that its tables can be copied.

        Another owner's files get a second name, and their blocks are freed once both have let go.

        Raises:
            OSError: the disk is full, or the file system has no hard links.
        """
        if not source.records.flush():
            raise OSError(errno.ENOSPC, "no disk space for records")
        fs, path = self.volume.fs, self.volume.path
        for file in source.records.files.values():
            if self.file_set is source.file_set:
                name = file.name
            else:
                name = self.file_set.random_name(RECORDS)[:-SALT_DIGITS] + file.name[-SALT_DIGITS:]
                fs.link(path(file.name), path(name))
            self.file_set.hold([name])
            shared = RecordFile(self.file_set, file.slot, name, file.size)
            shared.synced, shared.is_condemned = file.synced, file.is_condemned
            self.records.add_file(shared)

    def opening(self, manifest: Manifest, checks_sizes: bool = True) -> Steps[dict[int, Table]]:
        """Load a checkpoint into this new store, and return its tables.

        They can be read by position. Everything else needs `indexing` first.

        Raises:
            LogDamaged: a file is missing or too short, or the index is corrupt.
        """
        if manifest.name not in self.file_set.manifests():
            self.file_set.add_manifest(manifest.name, manifest.files())
        self.seed, self.last_array = manifest.seed, manifest.last_array
        self._has_other_hash = manifest.hash_probe != hash_probe(self.seed)
        self.use_files(manifest.indexes, manifest.attachments)
        for file, (slot, size) in manifest.records.items():
            if checks_sizes:
                self.check_size(file, size)
            self.file_set.hold([file])
            self.records.add_file(RecordFile(self.file_set, slot, file, size))
        tables = {}
        for number, (count, live_bytes, *numbers) in manifest.tables.items():
            table = tables[int(number)] = self.new_table(len(numbers) - 1)
            table.count, table.live_bytes = count, live_bytes
            for words, array_number in zip(table.arrays(), numbers, strict=True):
                words.number = array_number
        arrays = {words.number: words for table in tables.values() for words in table.arrays()}
        for file in manifest.indexes:
            for chunk in read_file(self.volume, file):
                apply_chunk(chunk, arrays)
                yield len(chunk)
        for words in arrays.values():
            words.mark_saved()
        return tables

    def indexing(self, table: Table) -> Steps[list[int]]:
        """Build the hash index of a table from `opening`; return its flagged positions."""
        flagged: list[int] = []
        for start in range(0, table.count, INDEXED_PER_STEP):
            end = min(start + INDEXED_PER_STEP, table.count)
            flagged += table.index_some(start, end, self._has_other_hash)
            yield 0
        return flagged

    def use_files(self, indexes: dict[str, int], attachments: dict[str, int]) -> None:
        """Hold these files in place of the earlier ones."""
        self.file_set.hold([*indexes, *attachments])
        self.file_set.release([*self.indexes, *self.attachments])
        self.indexes, self.attachments = indexes, attachments

    def disk_bytes(self) -> int:
        """Return the size of the store's files, and of those that wait for the next checkpoint."""
        others = 2 * sum(self.indexes.values()) + sum(self.attachments.values())
        return self.records.total_bytes + self.retired_bytes + others

    def close(self) -> None:
        """Release all files. A running checkpoint or compaction must not be continued."""
        self.is_closed = True
        self.use_files({}, {})
        for file in list(self.records.files.values()):
            self.records.retire(file)

    def condemn_incomplete(self) -> list[LogDamaged]:
        """Condemn the record files that were deleted or truncated, which reads may not notice."""
        found = []
        for file in self.records.files.values():
            try:
                if file.written and not file.is_condemned:
                    self.check_size(file.name, file.written)
            except LogDamaged as damage:
                if not is_read_error(damage):
                    file.is_condemned = True
                    found.append(damage)
        return found

    def check_size(self, name: str, size: int) -> None:
        """Raise `Unreadable` if a record file cannot be opened, or is shorter than `size`."""
        try:
            with closing(self.volume.fs.open(self.volume.path(name))) as file:
                found = file.size()
        except OSError as error:
            raise damage_in(error, self.volume.path(name)) from None
        if found < size:
            raise Unreadable(self.volume.path(name), found, "the file is truncated")
