"""Writes the state that a store had at one instant, while the store continues to change."""

import errno
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import chain
from typing import Final

from respkv.base.steps import Work
from respkv.data.log.snapshot import original_names
from respkv.data.storage.chunk_files import writing_file
from respkv.data.storage.index_files import delta_chunks
from respkv.data.storage.manifest import Manifest
from respkv.data.storage.store import Store
from respkv.data.storage.table import Table, hash_probe
from respkv.data.storage.volume import ATTACHMENT, INDEX, Volume, copies_of

INDEX_FILES_MAX: Final = 128
INDEX_PER_IMAGE_BYTE: Final = 1.75  # above this, an image replaces the index files


class Checkpoint:
    """Creating it fixes the instant. A store has one at a time, until `close`.

    For each key whose value the owner had not written by then, it calls `Table.write_saved` with that
    value, before the key moves to another position. Then it runs `committing`.
    """

    def __init__(self, store: Store, tables: dict[int, Table]) -> None:
        assert not store.is_checkpointing
        store.is_checkpointing = True
        self.is_committed = False
        self.written_bytes = 0  # of the attachments and the manifest
        self.on_close = ExitStack()  # for what the owner holds to produce its chunks
        self._store = store
        # A table that has been saved stays in all checkpoints, as its arrays continue their deltas.
        self._tables = {at: each for at, each in tables.items() if each.count or each.rows.number}
        assert all([table.has_seed(store.seed) for table in self._tables.values()])
        self._counts = {table: table.count for table in self._tables.values()}
        arrays = [words for table in self._tables.values() for words in table.arrays()]
        index_bytes = sum(store.indexes.values()) + sum([each.delta_bytes() for each in arrays])
        files_max = 1 if store.volume.lacks_inodes() else INDEX_FILES_MAX
        self._is_image = not 0 < len(store.indexes) < files_max or (
            index_bytes > INDEX_PER_IMAGE_BYTE * sum([each.memory_bytes() for each in arrays])
        )
        for words in arrays:
            if not words.number:
                store.last_array = words.number = store.last_array + 1
        self._deltas = {words: words.freeze(self._is_image) for words in arrays}
        for table in self._tables.values():
            table.delta, table.saved_bytes = self._deltas[table.rows], table.live_bytes
        for file in store.records.files.values():
            file.is_being_saved = True
        self._attachments: dict[str, int] = {}
        self._unwritten: list[tuple[str, Iterable[bytes]]] = []
        self._created: list[str] = []

    def attach(self, chunks: Iterable[bytes]) -> str:
        """Add a file for data that is too large for a record; return its name for `read_file`.

        The chunks are produced later. The file lasts while each next checkpoint calls `keep`.
        """
        name = self._new_name(ATTACHMENT)
        self._unwritten.append((name, chunks))
        return name

    def keep(self, name: str) -> None:
        """Keep an attachment of the last checkpoint."""
        self._attachments[name] = self._store.attachments[name]

    def committing(self, name: str, chunks: Iterable[bytes]) -> Work[None]:
        """Make all files durable, and then the manifest `name`, which also holds `chunks`.

        Raises:
            OSError: the disk is full, or a file is missing. After any other error, no later checkpoint can be trusted.
        """
        store, volume = self._store, self._store.volume
        if volume.lacks_inodes():
            yield from store.file_set.deleting()
        indexes = {} if self._is_image else dict(store.indexes)
        index = self._new_name(INDEX)
        indexes[index] = yield from writing_file(volume, index, self._index_chunks())
        while self._unwritten:
            attachment, content = self._unwritten.pop()
            self._attachments[attachment] = yield from writing_file(volume, attachment, content)
            self.written_bytes += self._attachments[attachment]
        records = yield from self._syncing_records()
        yield partial(_check_present, volume, [*indexes, *self._attachments, *records])
        tables = {
            str(number): [self._counts[table], table.saved_bytes]
            + [words.number for words in table.arrays()]
            for number, table in self._tables.items()
        }
        manifest = Manifest(
            name, store.seed, hash_probe(store.seed), store.last_array, tables, records, indexes,
            self._attachments,
        )  # fmt: skip
        yield from self._publishing(manifest, chunks)
        store.use_files(indexes, self._attachments)
        store.retired_bytes = 0
        self.is_committed = True

    def close(self) -> None:
        """End the checkpoint. Unless it is committed, its new attachments do not exist."""
        store = self._store
        store.is_checkpointing = False
        for file in store.records.files.values():
            file.is_being_saved = False
        self.on_close.close()
        for table in self._tables.values():
            table.delta = None
        for delta in self._deltas.values():
            delta.pages.clear()
        store.file_set.release(self._created)
        if not self.is_committed:  # its deltas are lost, so the next one writes an image
            store.use_files({}, store.attachments)

    def _new_name(self, kind: str) -> str:
        self._created.append(self._store.file_set.new_name(kind))
        return self._created[-1]

    def _index_chunks(self) -> Iterator[bytes]:
        for words, delta in self._deltas.items():
            yield from delta_chunks(words, delta)

    def _syncing_records(self) -> Work[dict[str, list[int]]]:
        records, volume = self._store.records, self._store.volume
        if not records.flush():
            raise volume.failure or OSError(errno.ENOSPC, "no disk space for records")
        sizes = {file: file.size for file in records.files.values()}
        for file in sizes:
            file.is_being_saved = True
        for file, size in sizes.items():
            if file.synced < size:
                yield partial(_sync, volume, file.name)
                file.synced = size
        return {file.name: [file.slot, size] for file, size in sizes.items()}

    def _publishing(self, manifest: Manifest, chunks: Iterable[bytes]) -> Work[None]:
        volume, file_set, name = self._store.volume, self._store.file_set, manifest.name
        sync_directory = partial(volume.fs.sync_directory, volume.directory)
        try:
            size = yield from writing_file(
                volume, name + ".new", chain([manifest.encode()], chunks)
            )
            yield sync_directory
            for copy in reversed(copies_of(name)):
                volume.fs.rename(volume.path(copy + ".new"), volume.path(copy))
        except OSError, GeneratorExit:
            with suppress(OSError):
                volume.remove(name + ".new")
            raise
        # Until the rename is durable, a crash may bring back a manifest that it has replaced.
        file_set.add_manifest(name, [*file_set.files_of(name), *manifest.files()])
        yield sync_directory
        file_set.add_manifest(name, manifest.files())
        self.written_bytes += size


def _check_present(volume: Volume, names: list[str]) -> None:
    """Files of earlier checkpoints may have been deleted, which no write would notice."""
    for name in set(names).difference(original_names(volume.fs, volume.directory)):
        raise FileNotFoundError(errno.ENOENT, "the file is missing", volume.path(name))


def _sync(volume: Volume, name: str) -> None:
    with closing(volume.fs.open(volume.path(name))) as file:
        try:
            file.datasync()
        except OSError as error:  # also for a full disk: a second sync would falsely succeed
            volume.failure = OSError(errno.EIO, f"sync failed: {error.strerror}", volume.path(name))
            raise volume.failure from None
