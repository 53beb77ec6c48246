"""A small set in one byte string."""

from typing import ClassVar

from respkv.buffers import concatenate
from respkv.keyspace.packed.base import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_distinct,
    are_short,
    dumped_sizes,
    header,
    position_of,
    sizes_in_dump,
    sizes_of,
    split,
)
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.set import DUMP_HEADER, Set, is_integer, set_encoding
from respkv.keyspace.types.values import SMALL_ELEMENTS, SMALL_PEAK


class PackedSet(Packed):
    """The items are the members; the header has `peak_entries` and `only_integers` of `Set`."""

    __slots__ = ()

    type_code: ClassVar[int] = 3
    type_name: ClassVar[str] = "set"

    def contains(self, member: bytes) -> bool:
        """Return whether `member` is there."""
        return position_of(self.data, HEADER_BYTES + self.data[0], member) >= 0

    def add(self, member: bytes) -> bool:
        """Add `member`; return whether it is new."""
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
        """Add members; return how many are new."""
        added = 0
        for member in members:
            if self.add(member):
                added += 1
        return added

    def in_order(self, limits: Limits) -> list[bytes]:
        """Return all members; sorted if Redis would keep them in an intset."""
        members = self._members()
        if self.encoding(limits) == b"intset":
            members.sort(key=int)
        return members

    def _members(self) -> list[bytes]:
        count = self.data[0]
        return split(self.data, HEADER_BYTES + count, 0, count)

    def unpacked(self) -> Set:
        data = self.data
        set_ = Set()
        set_.members.extend(self._members())
        set_.payload_bytes = len(data) - HEADER_BYTES - data[0]
        set_.peak_entries, set_.only_integers = data[1], data[2] != 0
        return set_

    def encoding(self, limits: Limits) -> bytes:
        return set_encoding(self.data[1], self.data[2] != 0, limits)

    def copy(self) -> "PackedSet":
        return PackedSet(self.data)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        data = self.data
        count = data[0]
        head = DUMP_HEADER.pack(count, data[1], data[2])
        return b"".join([head, dumped_sizes(data, count), data[HEADER_BYTES + count :]])


def new_packed_set(members: list[bytes]) -> PackedSet | None:
    """Return a set of these members; None if it is not small, or members repeat."""
    if len(members) > SMALL_ELEMENTS or not are_short(members) or not are_distinct(members):
        return None
    return _packed(members, len(members), all(is_integer(member) for member in members))


def pack_set(set_: Set) -> PackedSet | None:
    """Return the packed form of a set that `is_small`; None if a member is too long."""
    members = set_.members.items
    return _packed(members, set_.peak_entries, set_.only_integers) if are_short(members) else None


def load_set(dumped: bytes, count: int) -> PackedSet | None:
    """Return the set that a dump of `count` members describes; None if it is not small."""
    _, peak_entries, only_integers = DUMP_HEADER.unpack_from(dumped)
    at = DUMP_HEADER.size
    sizes = sizes_in_dump(dumped, at, count)
    if not sizes or peak_entries > SMALL_PEAK:
        return None
    head = header(count, peak_entries, 1 if only_integers else 0)
    return PackedSet(head + sizes + dumped[at + 4 * count :])


def _packed(members: list[bytes], peak_entries: int, only_integers: bool) -> PackedSet:
    head = header(len(members), peak_entries, 1 if only_integers else 0)
    return PackedSet(head + sizes_of(members) + concatenate(members))
