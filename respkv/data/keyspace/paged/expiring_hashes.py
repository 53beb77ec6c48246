"""Finds the hashes of a database whose fields expire next."""

from contextlib import suppress
from struct import Struct
from typing import Final

from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.paged.hash import ms_in, sortable_ms
from respkv.data.keyspace.paged.scored import SCORE_BYTES
from respkv.data.keyspace.paged.tree import WHOLE, Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.field_deadlines import NEVER, FieldDeadlines
from respkv.data.storage.damage import RecordDamaged

_HEAD: Final = Struct("<QQQ")


class ExpiringHashes:
    """The keys of the hashes with field deadlines, by earliest deadline and then by name.

    The order follows from the data alone, so it is equal on all replicas. A checkpoint saves it, so
    that opening one loads no such hash. The entry of a lost hash stays until it is due.

    Eviction and timers use it too, so it raises no `RecordDamaged`. The failed read has already made
    the replica discard its keyspace.
    """

    def __init__(self, registry: Subtables) -> None:
        self.earliest_ms: int = NEVER  # of any field
        self._registry = registry
        self._tree: Tree | None = None  # until it is needed

    def count(self) -> int:
        """Return the number of hashes."""
        return 0 if self._tree is None else self._tree.count

    def update(self, key: bytes, deadlines: FieldDeadlines) -> None:
        """Index a hash that was stored at `key` or changed there."""
        earliest_ms = deadlines.earliest_ms()
        if earliest_ms != deadlines.indexed_ms:
            self.remove(key, deadlines)
            if earliest_ms != NEVER:
                tree = self._tree or self._use(self._registry.new())
                with suppress(RecordDamaged):
                    tree.put(sortable_ms(earliest_ms) + key)
                deadlines.indexed_ms = earliest_ms
                self.earliest_ms = min(self.earliest_ms, earliest_ms)

    def remove(self, key: bytes, deadlines: FieldDeadlines) -> None:
        """Forget a hash that is leaving `key`."""
        if deadlines.indexed_ms != NEVER:
            self.remove_entry(deadlines.indexed_ms, key)
            deadlines.indexed_ms = NEVER

    def remove_entry(self, deadline_ms: int, key: bytes) -> None:
        """Forget a result of `due`."""
        tree = self._tree
        if tree is not None:
            with suppress(RecordDamaged):
                tree.discard(sortable_ms(deadline_ms) + key)
                if deadline_ms == self.earliest_ms:
                    self.earliest_ms = ms_in(tree.between(0, 1, 1)[0]) if tree.count else NEVER

    def due(self, now_ms: int, count: int) -> list[tuple[int, bytes]]:
        """Return at most `count` keys with expired fields, each after its earliest deadline."""
        tree = self._tree
        items: list[bytes] = []
        if tree is not None and self.earliest_ms < now_ms:
            with suppress(RecordDamaged):
                items = tree.between(0, min(count, tree.rank(sortable_ms(now_ms))), 1)
        return [(ms_in(item), item[SCORE_BYTES:]) for item in items]

    def subtables(self) -> list[Subtable]:
        """Return the subtable with the pages, if there is one."""
        return [] if self._tree is None else [self._tree.pages]

    def head(self) -> bytes:
        """Return the state outside the pages; empty if there is none."""
        tree = self._tree
        if tree is None:
            return b""
        return _HEAD.pack(tree.pages.number, tree.pages.last_page, self.earliest_ms) + tree.head()

    def load(self, head: bytes) -> None:
        """Adopt the state of an opened checkpoint."""
        reader = DumpReader(head)
        number, last_page, self.earliest_ms = reader.unpack(_HEAD)
        self._use(self._registry.adopt(number, last_page)).load(reader)

    def _use(self, pages: Subtable) -> Tree:
        pages.table.is_vital = True
        self._tree = Tree(pages, WHOLE)
        return self._tree
