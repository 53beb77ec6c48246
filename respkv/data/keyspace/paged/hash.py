"""A hash with a record for each field, and another for each deadline."""

from struct import Struct
from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.paged.scored import SCORE_BYTES, ScoredNames
from respkv.data.keyspace.paged.tree import UNSORTED, Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.collection import Rows
from respkv.data.keyspace.types.field_deadlines import (
    FIXED_BYTES,
    NEVER,
    SORTED_BYTES,
    FieldDeadlines,
)
from respkv.data.keyspace.types.hash import HASH_BYTES, Hash
from respkv.data.keyspace.types.memory_estimate import SLOT_BYTES, STRING_BYTES, members_bytes
from respkv.data.keyspace.types.values import Container

_HEAD: Final = Struct("<QQQQ")


def sortable_ms(deadline_ms: int) -> bytes:
    """Return 8 bytes that sort as the deadlines do."""
    return deadline_ms.to_bytes(SCORE_BYTES, "big")


def ms_in(item: bytes) -> int:
    """Return the deadline whose `sortable_ms` begins an item."""
    return int.from_bytes(item[:SCORE_BYTES], "big")


class PagedDeadlines(FieldDeadlines):
    """Has only the fields with a deadline."""

    def __init__(self, names: Subtable, pages: Subtable) -> None:
        super().__init__()
        self.scored = ScoredNames(names, pages)
        self.first_ms: int = NEVER  # each lookup of the hash needs it

    def get(self, field: bytes) -> int:
        found = self.scored.names.get(field)
        return NEVER if found is None else ms_in(found)

    def set(self, field: bytes, deadline_ms: int) -> None:
        old_ms = self.get(field)
        if deadline_ms != NEVER:
            self.scored.set(field, sortable_ms(deadline_ms))
        elif old_ms != NEVER:
            self.scored.remove(field)
        self.count = self.scored.tree.count
        if old_ms == self.first_ms or deadline_ms < self.first_ms:
            self.find_first()

    def find_first(self) -> None:
        """Recompute `count` and `first_ms`."""
        self.count = self.scored.tree.count
        self.first_ms = ms_in(self.scored.tree.between(0, 1, 1)[0]) if self.count else NEVER

    def earliest_ms(self) -> int:
        return self.first_ms

    def next_ms(self, now_ms: int) -> int:
        expired = self.count_expired(now_ms)
        return NEVER if expired == self.count else ms_in(self.scored.tree.get(expired))

    def count_expired(self, now_ms: int) -> int:
        return 0 if self.first_ms >= now_ms else self.scored.tree.rank(sortable_ms(now_ms))

    def first_fields(self, count: int) -> list[bytes]:
        return [item[SCORE_BYTES:] for item in self.scored.tree.between(0, count, 1)]


class PagedHash(Hash):
    """`_names` has the value of each field."""

    def __init__(self, names: Subtable) -> None:
        super().__init__(is_paged=True)
        self._names = names

    def __len__(self) -> int:
        return self._names.table.count

    def rows(self, start: int, end: int) -> Rows:
        return self._names.rows(start, end)

    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        deadlines = self.deadlines
        if deadlines is not None and deadlines.earliest_ms() < now_ms > deadlines.get(field):
            return None
        return self._names.get(field)

    def ensure_deadlines(self) -> FieldDeadlines:
        if self.deadlines is None:
            self.deadlines = PagedDeadlines(self._names.registry.new(), self._names.registry.new())
        return self.deadlines

    def set(self, field: bytes, value: bytes) -> bool:
        old = self._names.put(field, value)
        if old is None:
            self.payload_bytes += len(field) + len(value)
            self.peak_entries = max(self.peak_entries, len(self))
        else:
            self.payload_bytes += len(value) - len(old)
        self.peak_item_bytes = max(self.peak_item_bytes, max(len(field), len(value)))
        return old is None

    def remove(self, field: bytes) -> bool:
        old = self._names.pop(field)
        if old is None:
            return False
        self.payload_bytes -= len(field) + len(old)
        if self.deadlines is not None:
            self.deadlines.set(field, NEVER)
        return True

    def memory_bytes(self) -> int:
        count = len(self)
        size = HASH_BYTES + self.payload_bytes + members_bytes(count)
        if self.deadlines is not None:
            size += FIXED_BYTES + 8 * count + SORTED_BYTES * self.deadlines.count
        return size + (SLOT_BYTES + STRING_BYTES) * count

    def subtables(self) -> list[Any]:
        deadlines = self.deadlines
        if not isinstance(deadlines, PagedDeadlines):
            return [self._names]
        return [self._names, deadlines.scored.names, deadlines.scored.tree.pages]

    def head(self) -> bytes:
        deadlines, first_ms, tree = self.deadlines, NEVER, b""
        if isinstance(deadlines, PagedDeadlines):
            first_ms, tree = deadlines.first_ms, deadlines.scored.tree.head()
        return _HEAD.pack(self.payload_bytes, *self.high_water_marks(), first_ms) + tree

    def with_subtables(self, subtables: list[Any]) -> PagedHash:
        return open_hash(DumpReader(self.head()), subtables)


def open_hash(head: DumpReader, subtables: list[Subtable]) -> PagedHash:
    """Return the hash that has this `head`."""
    hash_ = PagedHash(subtables[0])
    hash_.payload_bytes, hash_.peak_entries, hash_.peak_item_bytes, first_ms = head.unpack(_HEAD)
    if len(subtables) > 1:
        deadlines = hash_.deadlines = PagedDeadlines(subtables[1], subtables[2])
        deadlines.count, deadlines.first_ms = deadlines.scored.tree.load(head).count, first_ms
    return hash_


def loading_hash(
    dump: DumpReader, registry: Subtables, has_deadlines: bool = False
) -> Steps[Container]:
    """Return the hash that `Hash.dump` described. Its fields wait in a tree for their values."""
    hash_, waiting = PagedHash(registry.new()), Tree(registry.new(), UNSORTED)
    count = unread = hash_.peak_entries = int.from_bytes(dump.read(4), "little")
    for items in dump.parts(2 * count):
        waiting.insert(waiting.count, items[:unread])
        values, unread = items[unread:], max(unread - len(items), 0)
        hash_._names.append(waiting.between(0, len(values), 1), values)
        waiting.remove(0, len(values))
        hash_._count_added(items)
        yield dump.step(at_least=0)
    waiting.pages.drop()
    if has_deadlines:
        deadlines = hash_.deadlines = PagedDeadlines(registry.new(), registry.new())
        for start, end in hash_.ranges():
            fields = hash_.rows(start, end)[0]
            times: list[int] = dump.numbers("Q", len(fields)).tolist()
            expiring = [at for at, deadline_ms in enumerate(times) if deadline_ms != NEVER]
            deadlines.scored.load(
                [fields[at] for at in expiring], [sortable_ms(times[at]) for at in expiring]
            )
            yield dump.step(at_least=0)
        yield from deadlines.scored.sorting()
        deadlines.find_first()
    return hash_
