"""The set type: its abstract base, and its two forms in memory."""

from abc import abstractmethod
from collections.abc import Iterator
from struct import Struct
from typing import ClassVar, Final

from respkv.base.buffers import concatenate
from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.shared import SHORT_BYTES
from respkv.data.keyspace.types.collection import IndexedContainer, Rows
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.indexed_set import BULK, IndexedSet
from respkv.data.keyspace.types.packed import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_distinct,
    are_short,
    header,
    position_of,
    sizes_of,
    split,
)
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, SMALL_PEAK, Piece

SET_BYTES: Final = 320  # an empty one
DIGITS_MAX: Final = 19  # of a 64-bit integer
INT64_END: Final = 1 << 63
DUMP_HEADER: Final = Struct("<II?")


class Set(IndexedContainer):
    """Members in log order."""

    type_code: ClassVar[int] = 3
    type_name: ClassVar[str] = "set"

    def __init__(self, is_paged: bool) -> None:
        super().__init__(is_paged)
        self.only_integers: bool = True  # a high-water mark too

    @abstractmethod
    def _append(self, members: list[bytes]) -> None:
        """Like `extend`, without counting their bytes or updating the high-water marks."""

    def pop(self, position: int) -> bytes:
        """Remove and return the member at a position."""
        member = self.rows(position, position + 1)[0][0]
        self.remove(member)
        return member

    def add(self, member: bytes) -> bool:
        """Add `member`; return whether it is new."""
        if self.contains(member):
            return False
        self._append([member])
        self.payload_bytes += len(member)
        self.peak_entries = max(self.peak_entries, len(self))
        self.only_integers = self.only_integers and is_integer(member)
        return True

    def add_all(self, members: list[bytes]) -> int:
        """Add members; return how many are new."""
        added = 0
        for member in members:
            if self.add(member):
                added += 1
        return added

    def extend(self, members: list[bytes]) -> None:
        """Add members, all distinct and new."""
        self._append(members)
        self._count_added(members)

    def _count_added(self, items: list[bytes]) -> None:
        self.payload_bytes += sum(map(len, items))
        self.peak_entries = max(self.peak_entries, len(self))
        if self.only_integers:
            self.only_integers = all_integers(items)

    def all(self) -> list[bytes]:
        """Return all members as a new list."""
        return self.rows(0, len(self))[0]

    def of_remaining(self, members: list[bytes], keeps_peak: bool = True) -> Set:
        """Return a new set of some of the members, by default with the same high-water marks."""
        other = MemorySet()
        other.peak_entries, other.only_integers = self.peak_entries * keeps_peak, self.only_integers
        other.extend(members)
        return other

    def in_order(self, limits: Limits) -> list[bytes]:
        """Return all members; sorted if Redis would keep them in an intset."""
        return sorted(self.all(), key=int) if self.is_intset(limits) else self.all()

    def is_intset(self, limits: Limits) -> bool:
        """Return whether Redis would keep the members in an intset."""
        return self.only_integers and self.peak_entries <= limits.set_max_intset_entries

    def encoding(self, limits: Limits) -> bytes:
        if self.is_intset(limits):
            return b"intset"
        longest = limits.set_max_listpack_value
        fits = (
            self.peak_entries <= limits.set_max_listpack_entries
            and self.payload_bytes <= longest * len(self)
            and max(map(len, self.all()), default=0) <= longest
        )
        return b"listpack" if fits else b"hashtable"

    def high_water_marks(self) -> tuple[int, int]:
        return 0, 0

    def set_high_water_marks(self, elements: int, element_bytes: int) -> None:
        """Do nothing. The dump has the marks, as recomputing them would read every member."""

    def pieces(self) -> Iterator[Piece]:
        yield DUMP_HEADER.pack(len(self), self.peak_entries, self.only_integers)
        for start, end in self.ranges():
            yield self.rows(start, end)[0]


class MemorySet(Set):
    """Has an object for each member."""

    def __init__(self) -> None:
        super().__init__(is_paged=False)
        self.members: IndexedSet = IndexedSet()

    def __len__(self) -> int:
        return len(self.members.items)

    def rows(self, start: int, end: int) -> Rows:
        return self.members.items[start:end], ()

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        positions = self.members.positions
        return [member for member in members if (member in positions) == is_present]

    def contains(self, member: bytes) -> bool:
        return member in self.members.positions

    def add(self, member: bytes) -> bool:
        items, positions = self.members.items, self.members.positions
        if member in positions:
            return False
        positions[member] = len(items)
        items.append(member)
        self.payload_bytes += len(member)
        if len(items) > self.peak_entries:
            self.peak_entries = len(items)
        if self.only_integers and not is_integer(member):
            self.only_integers = False
        return True

    def _append(self, members: list[bytes]) -> None:
        self.members.extend(members)

    def add_all(self, members: list[bytes]) -> int:
        if len(members) < BULK:
            return super().add_all(members)
        new = self.members.add_all(members)
        self._count_added(new)
        return len(new)

    def remove(self, member: bytes) -> bool:
        if self.members.remove(member) < 0:
            return False
        self.payload_bytes -= len(member)
        return True

    def pop(self, position: int) -> bytes:
        member = self.members.pop(position)
        self.payload_bytes -= len(member)
        return member

    def is_small(self) -> bool:
        count = len(self.members.items)
        return (
            count <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.payload_bytes < SHORT_BYTES * count
        )

    def packed(self) -> Packed | None:
        items = self.members.items
        return _packed(items, self.peak_entries, self.only_integers) if are_short(items) else None

    def memory_bytes(self) -> int:
        return SET_BYTES + self.payload_bytes + self.members.overhead_bytes()

    def copy(self) -> MemorySet:
        other = MemorySet()
        other.members = self.members.copy()
        other.payload_bytes = self.payload_bytes
        other.peak_entries = self.peak_entries
        other.only_integers = self.only_integers
        return other

    def free_some(self, items: int) -> int:
        return self.members.free_some(items)


def is_integer(member: bytes) -> bool:
    """Return whether Redis can store `member` as a 64-bit integer and print it unchanged."""
    digits = member[1:] if member[:1] == b"-" else member
    if not digits.isdigit() or len(digits) > DIGITS_MAX:
        return False
    if digits[:1] == b"0":
        return member == b"0"
    return len(digits) < DIGITS_MAX or -INT64_END <= int(member) < INT64_END


def all_integers(members: list[bytes]) -> bool:
    """Return whether `is_integer` is true of all; fast if all are positive, or the first is not."""
    lines = b"\n%b\n" % b"\n".join(members)
    if (
        not lines.translate(None, b"\n").isdigit()
        or b"\n\n" in lines  # an empty member
        or max(map(len, members)) >= DIGITS_MAX
        or lines.count(b"\n0") > lines.count(b"\n0\n")
        or lines.count(b"\n") > len(members) + 1
    ):
        return all(map(is_integer, members))
    return True


def loading_set(dump: DumpReader, empty: Set | None = None) -> Steps[Set]:
    """Return the set that `Set.dump` described; `empty` has the form that it should get."""
    set_ = MemorySet() if empty is None else empty
    count, set_.peak_entries, set_.only_integers = dump.unpack(DUMP_HEADER)
    for members in dump.parts(count):
        set_._append(members)
        set_.payload_bytes += sum(map(len, members))
        if size := dump.step():
            yield size
    return set_


class PackedSet(Packed):
    """The items are the members; the header has `peak_entries` and `only_integers` of `Set`."""

    __slots__ = ()

    type_code: ClassVar[int] = 3
    type_name: ClassVar[str] = "set"
    dump_head_bytes: ClassVar[int] = DUMP_HEADER.size

    def contains(self, member: bytes) -> bool:
        return position_of(self.data, HEADER_BYTES + self.data[0], member) >= 0

    def add(self, member: bytes) -> bool:
        if self.contains(member):
            return False
        data = self.data
        count = data[0]
        first = HEADER_BYTES + count
        only_integers = 1 if data[2] and is_integer(member) else 0
        head = header(count + 1, max(data[1], count + 1), only_integers)
        self.data = concatenate(
            [head, data[HEADER_BYTES:first], BYTE[len(member)], data[first:], member]
        )
        return True

    def add_all(self, members: list[bytes]) -> int:
        added = 0
        for member in members:
            if self.add(member):
                added += 1
        return added

    def in_order(self, limits: Limits) -> list[bytes]:
        members = self._members()
        if self.is_intset(limits):
            members.sort(key=int)
        return members

    def _members(self) -> list[bytes]:
        count = self.data[0]
        return split(self.data, HEADER_BYTES + count, 0, count)

    def unpacked(self) -> MemorySet:
        data = self.data
        set_ = MemorySet()
        set_.members.extend(self._members())
        set_.payload_bytes = len(data) - HEADER_BYTES - data[0]
        set_.peak_entries, set_.only_integers = data[1], data[2] != 0
        return set_

    def is_intset(self, limits: Limits) -> bool:
        return self.data[2] != 0 and self.data[1] <= limits.set_max_intset_entries

    def _dump_head(self) -> bytes:
        return DUMP_HEADER.pack(self.data[0], self.data[1], self.data[2])

    def _header_for(self, dumped: bytes, longest: int) -> bytes:
        count, peak, only_integers = DUMP_HEADER.unpack_from(dumped)
        return header(count, peak, 1 if only_integers else 0) if peak <= SMALL_PEAK else b""


def new_packed_set(members: list[bytes]) -> PackedSet | None:
    """Return a set of these members; None if it is not small, or members repeat."""
    if len(members) > SMALL_ELEMENTS or not are_short(members) or not are_distinct(members):
        return None
    return _packed(members, len(members), all(is_integer(member) for member in members))


def _packed(members: list[bytes], peak_entries: int, only_integers: bool) -> PackedSet:
    head = header(len(members), peak_entries, 1 if only_integers else 0)
    return PackedSet(head + sizes_of(members) + concatenate(members))
