"""A store beside the dictionaries and lists that it must equal."""

from contextlib import closing
from random import Random

from respkv.base.steps import Work, finish
from respkv.data.storage.checkpoint import Checkpoint
from respkv.data.storage.chunk_files import read_file
from respkv.data.storage.manifest import owner_chunks, read_manifest
from respkv.data.storage.records import size_at
from respkv.data.storage.store import Store
from respkv.data.storage.table import Table, key_in, payload_in
from tests.data.storage.driver import Driver

TABLES = 2


class ModelledStore(Driver):
    """A key's kind, flag and word in a column follow from the size of its payload."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self._states = {"": [[] for _ in range(TABLES)]}  # the items, by checkpoint
        super().__init__(seed)

    def tables(self) -> list[Table]:
        return list(self._tables)

    def _open(self) -> None:
        self.store = Store(self.file_set)
        self._tables = self._load(self.store)
        self.values = [dict(items) for items in self._states[self.saved]]
        self.keys = [list(values) for values in self.values]

    def _load(self, store: Store) -> list[Table]:
        found = finish(store.opening(read_manifest(store.volume, self.saved))) if self.saved else {}
        tables = [found.get(number) or store.new_table(1) for number in range(TABLES)]
        for table, items in zip(tables, self._states[self.saved], strict=True):
            flagged = [at for at, (_, payload) in enumerate(items) if len(payload) % 2]
            assert finish(store.indexing(table)) == flagged
            _compare(table, items)
        if self.saved:
            names = list(owner_chunks(store.volume, self.saved))
            attached = [list(read_file(store.volume, name.decode())) for name in names]
            assert attached == [[self.saved.encode(), b"a"], [self.saved.encode(), b"b"]]
        return tables

    def _begin(self, name: str) -> tuple[Checkpoint, Work]:
        self._states[name] = [self._items(number) for number in range(TABLES)]
        checkpoint = Checkpoint(self.store, dict(enumerate(self._tables)))
        names = [checkpoint.attach([name.encode(), last]).encode() for last in (b"a", b"b")]
        return checkpoint, checkpoint.committing(name, names)

    def _items(self, number: int) -> list[tuple[bytes, bytes]]:
        return [(key, self.values[number][key]) for key in self.keys[number]]

    def put(self, number: int, key: bytes, size: int) -> None:
        """Give a key a random payload."""
        table = self._tables[number]
        found = table.find(key)
        position = -1 if found is None else found.position
        assert (position >= 0) == (key in self.values[number])
        if position < 0:
            position = table.append()
            self.keys[number].append(key)
        payload = self.values[number][key] = self.random.randbytes(size)
        table.write(position, key, size % 256, payload, size % 2 == 1)
        table.columns[0].set(position, size)

    def add(self, number: int, count: int) -> None:
        """Add random keys."""
        for _ in range(count):
            self.put(number, self.random.randbytes(6), self.random.randrange(60))

    def change(self, number: int, count: int) -> None:
        """Overwrite random keys."""
        for _ in range(count if self.keys[number] else 0):
            self.put(number, self.random.choice(self.keys[number]), self.random.randrange(60))

    def remove(self, number: int, count: int) -> None:
        """Remove random keys."""
        table, keys = self._tables[number], self.keys[number]
        for _ in range(min(count, len(keys))):
            position = self.random.randrange(len(keys))
            key, keys[position] = keys[position], keys[-1]
            del keys[-1], self.values[number][key]
            table.remove(position)
            table.columns[0].set(position, table.columns[0].get(table.count))
            assert table.find(key) is None

    def flush(self, number: int) -> None:
        """Replace a table by an empty one, and free it."""
        table, self._tables[number] = self._tables[number], self.store.new_table(1)
        self.keys[number], self.values[number] = [], {}
        table.is_dropped = True
        while table.free_some(8):
            pass

    def swap(self) -> None:
        """Exchange the tables."""
        for each in (self._tables, self.keys, self.values):
            each.reverse()

    def check(self) -> None:
        """Compare the open store and its last checkpoint with their models."""
        for number, table in enumerate(self._tables):
            _compare(table, self._items(number))
        with closing(Store(self.file_set)) as store:
            self._load(store)


def _compare(table: Table, items: list[tuple[bytes, bytes]]) -> None:
    assert table.count == len(items)
    assert table.live_bytes == sum(size_at(table.address(at)) for at in range(table.count))
    for position, (key, payload) in enumerate(items):
        head, found = table.find(key, False), table.find(key)
        body = found.data
        assert (head.position, head.size, found.position) == (position, len(body), position)
        assert body.startswith(head.data)
        assert (body[0], key_in(body), payload_in(body)) == (len(payload) % 256, key, payload)
        assert table.columns[0].get(position) == len(payload)
