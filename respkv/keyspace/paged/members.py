"""What the paged forms of hashes, sets and sorted sets share; and that of sets, which is no more."""

from collections.abc import Iterator
from struct import Struct
from typing import Any, Final

from respkv.keyspace.cache.subtables import Subtable
from respkv.keyspace.cache.value_records import load_object
from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.indexed_set import IndexedContainer, Rows
from respkv.keyspace.types.memory_estimate import SLOT_BYTES, STRING_BYTES, positions_bytes
from respkv.keyspace.types.pieces import Piece
from respkv.keyspace.types.set import DUMP_HEADER, SET_BYTES, Set, is_integer
from respkv.keyspace.types.values import Container, shrunk_elements
from respkv.steps import finish

_HEAD: Final = Struct("<QQ?")


def in_memory(value: Container) -> Container:
    """Return an independent copy of a paged value, with all its elements in memory."""
    copy = finish(load_object(value.dump_code(), DumpReader(b"", (), value.pieces())))
    copy.set_high_water_marks(*value.high_water_marks())
    return copy


def row_parts(value: IndexedContainer) -> Iterator[Rows]:
    """Yield all rows, a bounded number at a time."""
    step = value.part_items()
    for start in range(0, len(value), step):
        yield value.rows(start, start + step)


def members_bytes(count: int) -> int:
    """Return the `overhead_bytes` of an `IndexedSet`, so that `maxmemory` counts both forms alike."""
    return positions_bytes(count) + (SLOT_BYTES + STRING_BYTES) * count


class PagedSet(Set):
    """Has a record for each member, and does not use `members`."""

    def __init__(self, names: Subtable) -> None:
        super().__init__()
        self._names = names

    def __len__(self) -> int:
        return self._names.table.count

    def rows(self, start: int, end: int) -> Rows:
        return self._names.rows(start, end)[0], ()

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        return [member for member in members if self.contains(member) == is_present]

    def contains(self, member: bytes) -> bool:
        return self._names.get(member) is not None

    def add(self, member: bytes) -> bool:
        if self.contains(member):
            return False
        self._names.append([member], [b""])
        self.payload_bytes += len(member)
        self.peak_entries = max(self.peak_entries, len(self))
        self.only_integers = self.only_integers and is_integer(member)
        return True

    def append_members(self, members: list[bytes]) -> None:
        self._names.append(members, [b""] * len(members))

    def add_all(self, members: list[bytes]) -> int:
        return len([member for member in members if self.add(member)])

    def remove(self, member: bytes) -> bool:
        if self._names.pop(member) is None:
            return False
        self.payload_bytes -= len(member)
        return True

    def pop(self, position: int) -> bytes:
        member = self._names.rows(position, position + 1)[0][0]
        self._names.discard(member)
        self.payload_bytes -= len(member)
        return member

    def is_small(self) -> bool:
        return False

    def may_need_other_form(self, elements_max: int) -> bool:
        return len(self) <= shrunk_elements(elements_max)

    def memory_bytes(self) -> int:
        return SET_BYTES + self.payload_bytes + members_bytes(len(self))

    def unpacked(self) -> Container:
        return in_memory(self)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return self.unpacked().dump(packer)

    def pieces(self) -> Iterator[Piece]:
        yield DUMP_HEADER.pack(len(self), self.peak_entries, self.only_integers)
        for members, _ in row_parts(self):
            yield members

    def is_paged(self) -> bool:
        return True

    def subtables(self) -> list[Any]:
        return [self._names]

    def head(self) -> bytes:
        return _HEAD.pack(self.payload_bytes, self.peak_entries, self.only_integers)

    def with_subtables(self, subtables: list[Any]) -> "PagedSet":
        return open_set(DumpReader(self.head()), subtables)


def open_set(head: DumpReader, subtables: list[Subtable]) -> PagedSet:
    """Return the set that has this `head`."""
    set_ = PagedSet(subtables[0])
    set_.payload_bytes, set_.peak_entries, set_.only_integers = head.unpack(_HEAD)
    return set_
