"""A set with a record for each member."""

from struct import Struct
from typing import Any, Final

from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.types.collection import Rows
from respkv.data.keyspace.types.memory_estimate import members_bytes
from respkv.data.keyspace.types.set import SET_BYTES, Set

_HEAD: Final = Struct("<QQ?")


class PagedSet(Set):
    """The values in `_names` are empty."""

    def __init__(self, names: Subtable) -> None:
        super().__init__(is_paged=True)
        self._names = names

    def __len__(self) -> int:
        return self._names.table.count

    def rows(self, start: int, end: int) -> Rows:
        return self._names.rows(start, end)[0], ()

    def contains(self, member: bytes) -> bool:
        return self._names.get(member) is not None

    def _append(self, members: list[bytes]) -> None:
        self._names.append(members, [b""] * len(members))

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

    def memory_bytes(self) -> int:
        return SET_BYTES + self.payload_bytes + members_bytes(len(self))

    def subtables(self) -> list[Any]:
        return [self._names]

    def head(self) -> bytes:
        return _HEAD.pack(self.payload_bytes, self.peak_entries, self.only_integers)

    def with_subtables(self, subtables: list[Any]) -> PagedSet:
        return open_set(DumpReader(self.head()), subtables)


def open_set(head: DumpReader, subtables: list[Subtable]) -> PagedSet:
    """Return the set that has this `head`."""
    set_ = PagedSet(subtables[0])
    set_.payload_bytes, set_.peak_entries, set_.only_integers = head.unpack(_HEAD)
    return set_
