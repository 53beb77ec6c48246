"""The sizes of values, as they may be once some commands that have not run yet are applied."""

from typing import Any, Final

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.list import PagedList
from respkv.data.keyspace.paged.zset import PagedZSet
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.hash import Hash
from respkv.data.keyspace.types.list import List
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container, Unloaded, Value
from respkv.data.keyspace.types.zset import ZSet

ENTRY_BYTES: Final = 350  # the objects of a stream entry in a reply
STRING_BYTES: Final = 64
INDEX_BYTES: Final = 34  # for a member of a stored value
ELEMENT_BYTES: Final = 100  # of a short element, or of an ID
EXACT_BYTES: Final = 4 << 10  # a smaller selection is not worth a search for its bounds
EXACT_ITEMS_MAX: Final = 32  # of a list or a sorted set in memory
SMALL_BYTES: Final = 16 << 10  # commands on less data are not estimated
UNEVEN_BYTES: Final = 1 << 20  # a single call is not refused for a smaller surplus


class Size:
    """The elements of a value, and their memory as objects. `value` is None if it is not at hand."""

    def __init__(self, count: int, total_bytes: int, value: Value | None = None) -> None:
        self.count = count
        self.total_bytes = total_bytes
        self.value = value
        self.surplus_bytes = 0  # the part of `total_bytes` that the mean size does not predict
        self.is_uneven: bool = False  # its elements are far larger than the mean of their value

    def between(self, start: int, end: int) -> Size:
        """Like `part`, for a range of indexes or ranks. It is exact if that costs little."""
        start, end = max(start, 0), min(end, self.count)
        size, value = self.part(end - start), self.value
        if size.count in (0, self.count):
            return size
        if isinstance(value, (PagedList, PagedZSet)):
            exact = value.size_below(end) - value.size_below(start)
        elif isinstance(value, List) and size.count <= EXACT_ITEMS_MAX:
            exact = sum([len(item) for item in value.between(start, end)])
        elif isinstance(value, ZSet) and size.count <= EXACT_ITEMS_MAX:
            exact = sum([len(member) for member in value.order.members(start, end)])
        else:
            return size
        found = size.corrected(exact, STRING_BYTES)
        found.is_uneven = found.surplus_bytes > max(size.total_bytes, UNEVEN_BYTES)
        return found

    def corrected(self, stored_bytes: int, overhead_bytes: int) -> Size:
        """Correct an estimate by the mean size with what the same elements take where they are.

        As objects, each takes up to `overhead_bytes` more.
        """
        most = stored_bytes + overhead_bytes * self.count
        size = Size(self.count, max(min(self.total_bytes, most), stored_bytes))
        size.surplus_bytes = max(stored_bytes - self.total_bytes, 0)
        return size

    def from_end(self, start: int, end: int, is_last: bool) -> Size:
        """Like `between`, counted from either end."""
        if is_last:
            return self.between(self.count - end, self.count - start)
        return self.between(start, end)

    def indexed_bytes(self) -> int:
        """Return the memory as a stored value. A string's elements are its bytes."""
        return self.total_bytes + (
            0 if self.count >= self.total_bytes else INDEX_BYTES * self.count
        )

    def part(self, count: int) -> Size:
        """Return the size of at most `count` elements of mean size."""
        return self.repeated(min(count, self.count))

    def repeated(self, count: int) -> Size:
        """Like `part`, if an element may be taken many times."""
        count = max(count, 0)
        return Size(count, self.total_bytes * count // max(self.count, 1))


NOTHING: Final = Size(0, 0)


def size_of(value: Value | None) -> Size:
    """Return the size of a value, without traversing it."""
    if value is None:
        return NOTHING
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
    total = Size(sum([each.count for each in sizes]), sum([each.total_bytes for each in sizes]))
    total.surplus_bytes = sum([each.surplus_bytes for each in sizes])
    return total


class Sizes:
    """Looks up sizes in the database `db`.

    `in_flight` and `expected` have the large values that accepted writes, and the calls estimated
    so far, will create. They ignore the databases of the keys, which covers MOVE and COPY.
    """

    def __init__(self, keyspace: Keyspace, db: int, in_flight: dict[bytes, Size]) -> None:
        self.keyspace = keyspace
        self.db = db
        self.in_flight = in_flight
        self.expected: dict[bytes, Size] = {}
        self.popped: dict[tuple[bytes, bool], int] = {}  # by those calls, from each end of a key
        self.planned: dict[bytes, Any] = {}  # what a module's rules note of those calls, by key
        self.stride = 1  # each call is a sample that stands for so many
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
                size = larger(size, size_of(database.glance(key)))
        coming = self.in_flight.get(key, size)
        if coming.total_bytes > size.total_bytes:
            size, self.is_assumed = coming, True
        return larger(size, self.expected.get(key, size))

    def loaded(self, key: bytes) -> Size:
        """Like `of`, but read a value that is on disk, so that a part of it can be measured."""
        size = self.of(key)
        is_coming = key in self.expected or key in self.in_flight or self.may_be_swapped
        if size.value is not None or size.total_bytes < EXACT_BYTES or is_coming:
            return size
        return size_of(self.keyspace.databases[self.db].peek(key))

    def collection(self, key: bytes) -> Size:
        """Like `of`, for a command that fails on a string."""
        size = self.of(key)
        return size if size.total_bytes > size.count else NOTHING

    def expect(self, key: bytes, size: Size) -> None:
        """Note that a key may get a value of this size."""
        if size.total_bytes >= SMALL_BYTES:
            self.expected[key] = larger(size, self.expected.get(key, size))


def larger(first: Size, second: Size) -> Size:
    """Return the one with more bytes."""
    return first if first.total_bytes >= second.total_bytes else second
