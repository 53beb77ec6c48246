"""The sizes of values, as they may be once some commands that have not run yet are applied."""

from typing import Final

from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.paged.list import PagedList
from respkv.keyspace.paged.zset import PagedZSet
from respkv.keyspace.types.collection import IndexedContainer
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.streams.stream import Stream
from respkv.keyspace.types.values import Container, Unloaded, Value

ENTRY_BYTES: Final = 350  # the objects of a stream entry in a reply
STRING_BYTES: Final = 64
SMALL_BYTES: Final = 16 << 10  # commands on less data are not estimated
UNEVEN_BYTES: Final = 1 << 20  # a range may exceed its estimate by this much


class Size:
    """The elements of a value, and their memory as objects. `value` is None if it is not at hand."""

    def __init__(self, count: int, total_bytes: int, value: Value | None = None) -> None:
        self.count = count
        self.total_bytes = total_bytes
        self.value = value
        self.is_uneven: bool = False  # its elements are far larger than the mean of their value

    def between(self, start: int, end: int) -> "Size":
        """Like `part`, for a range of indexes or ranks, whose exact size a tree knows."""
        size, value = self.part(end - start), self.value
        if size.count > 1 and isinstance(value, (PagedList, PagedZSet)):
            exact = value.size_below(end) - value.size_below(start)
            if exact > size.total_bytes + UNEVEN_BYTES:
                size.is_uneven = exact > 2 * size.total_bytes
                size.total_bytes = exact + STRING_BYTES * size.count
        return size

    def at_least(self, payload_bytes: int) -> "Size":
        """Correct an estimate by the mean size with the measured size of the same elements."""
        return Size(self.count, max(self.total_bytes, payload_bytes))

    def part(self, count: int) -> "Size":
        """Return the size of at most `count` elements of mean size."""
        return self.repeated(min(count, self.count))

    def repeated(self, count: int) -> "Size":
        """Like `part`, if an element may be taken many times."""
        count = max(count, 0)
        return Size(count, self.total_bytes * count // max(self.count, 1))


def size_of(value: Value | None) -> Size:
    """Return the size of a value, without traversing it."""
    if value is None:
        return Size(0, 0)
    if isinstance(value, Stream):
        return Size(len(value), value.nodes.memory_bytes() + ENTRY_BYTES * len(value), value)
    if isinstance(value, Unloaded):
        return Size(max(len(value), 1), value.weight)
    if isinstance(value, IndexedContainer):  # a reply has no index
        strings = len(value) * (2 if isinstance(value, Hash) else 1)
        return Size(len(value), value.payload_bytes + STRING_BYTES * strings, value)
    if isinstance(value, Container):
        return Size(len(value), value.unpacked_bytes(), value)
    return Size(len(value), len(value), value)


def total_of(sizes: list[Size]) -> Size:
    """Return the sum of some sizes."""
    return Size(sum([each.count for each in sizes]), sum([each.total_bytes for each in sizes]))


class Sizes:
    """Looks up sizes in the database `db`.

    `in_flight` and `expected` have the large values that admitted writes, and the calls estimated
    so far, will create. They ignore the databases of the keys, which covers MOVE and COPY.
    """

    def __init__(self, keyspace: Keyspace, db: int, in_flight: dict[bytes, Size]) -> None:
        self.keyspace = keyspace
        self.db = db
        self.in_flight = in_flight
        self.expected: dict[bytes, Size] = {}
        self.popped: dict[tuple[bytes, bool], int] = {}  # by those calls, from each end of a key
        self.is_assumed = False  # a size came from `in_flight`
        self.has_swap = False  # one of the calls is SWAPDB
        self.may_be_swapped = False  # after SWAPDB, a key may come from any database

    def are_small(self, keys: list[bytes]) -> bool:
        """Return quickly whether these keys hold too little for an estimate."""
        database, total = self.keyspace.databases[self.db], 0
        for key in keys:
            if key in self.expected or key in self.in_flight or self.keyspace.is_feed(key):
                return False
            total += database.likely_bytes(key)
        return total < SMALL_BYTES and not self.may_be_swapped

    def of(self, key: bytes) -> Size:
        """Return the largest size that a key may have."""
        keyspace = self.keyspace
        if keyspace.is_feed(key):
            return size_of(keyspace.feed.stream)
        size = size_of(keyspace.databases[self.db].glance(key))
        if self.may_be_swapped:
            for database in keyspace.databases.values():
                size = _larger(size, size_of(database.glance(key)))
        coming = self.in_flight.get(key, size)
        if coming.total_bytes > size.total_bytes:
            size, self.is_assumed = coming, True
        return _larger(size, self.expected.get(key, size))

    def expect(self, key: bytes, size: Size) -> None:
        """Note that a key may get a value of this size."""
        if size.total_bytes >= SMALL_BYTES:
            self.expected[key] = _larger(size, self.expected.get(key, size))


def _larger(first: Size, second: Size) -> Size:
    return first if first.total_bytes >= second.total_bytes else second
