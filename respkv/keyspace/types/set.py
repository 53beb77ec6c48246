"""The set type: distinct byte strings at dense positions."""

from collections.abc import Iterator
from struct import Struct
from typing import ClassVar, Final

from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.strings.shared import SHORT_BYTES
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.indexed_set import BULK, IndexedContainer, IndexedSet, Rows
from respkv.keyspace.types.pieces import Column, Piece, column_pieces, dump_columns
from respkv.keyspace.types.values import ATTACHED_BYTES, SMALL_ELEMENTS, SMALL_PEAK
from respkv.steps import Steps

SET_BYTES: Final = 320  # an empty one
DIGITS_MAX: Final = 19  # of a 64-bit integer
INT64_END: Final = 1 << 63
DUMP_HEADER: Final = Struct("<II?")


class Set(IndexedContainer):
    """Members in log order."""

    type_code: ClassVar[int] = 3
    type_name: ClassVar[str] = "set"

    def __init__(self) -> None:
        super().__init__()
        self.members: IndexedSet = IndexedSet()
        self.payload_bytes: int = 0
        # High-water marks: a Redis set that has left the compact encoding never returns to it.
        self.peak_entries: int = 0
        self.only_integers: bool = True

    def __len__(self) -> int:
        return len(self.members.items)

    def rows(self, start: int, end: int) -> Rows:
        return self.members.items[start:end], ()

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        positions = self.members.positions
        return [member for member in members if (member in positions) == is_present]

    def all(self) -> list[bytes]:
        """Return all members as a new list."""
        return self.rows(0, len(self))[0]

    def contains(self, member: bytes) -> bool:
        """Return whether `member` is there."""
        return member in self.members.positions

    def add(self, member: bytes) -> bool:
        """Add `member`; return whether it is new."""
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

    def extend(self, members: list[bytes]) -> None:
        """Add members, all distinct and new."""
        self.append_members(members)
        self._added(members)

    def append_members(self, members: list[bytes]) -> None:
        """Like `extend`, without counting their bytes or updating the high-water marks."""
        self.members.extend(members)

    def add_all(self, members: list[bytes]) -> int:
        """Add members; return how many are new."""
        if len(members) < BULK:
            added = 0
            for member in members:
                if self.add(member):
                    added += 1
            return added
        new = self.members.add_all(members)
        self._added(new)
        return len(new)

    def _added(self, members: list[bytes]) -> None:
        self.payload_bytes += sum(map(len, members))
        self.peak_entries = max(self.peak_entries, len(self))
        if self.only_integers:
            self.only_integers = all_integers(members)

    def remove(self, member: bytes) -> bool:
        """Remove `member`; return whether it was there."""
        if self.members.remove(member) < 0:
            return False
        self.payload_bytes -= len(member)
        return True

    def pop(self, position: int) -> bytes:
        """Remove and return the member at a position."""
        member = self.members.pop(position)
        self.payload_bytes -= len(member)
        return member

    def of_remaining(self, members: list[bytes]) -> "Set":
        """Return a new set of some of the members, with the same high-water marks."""
        other = Set()
        other.peak_entries, other.only_integers = self.peak_entries, self.only_integers
        other.extend(members)
        return other

    def in_order(self, limits: Limits) -> list[bytes]:
        """Return all members; sorted if Redis would keep them in an intset."""
        return sorted(self.all(), key=int) if self.encoding(limits) == b"intset" else self.all()

    def is_small(self) -> bool:
        count = len(self.members.items)
        return (
            count <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.payload_bytes < SHORT_BYTES * count
        )

    def may_need_other_form(self, elements_max: int) -> bool:
        return len(self.members.items) > elements_max or self.payload_bytes > ATTACHED_BYTES

    def encoding(self, limits: Limits) -> bytes:
        return set_encoding(self.peak_entries, self.only_integers, limits)

    def memory_bytes(self) -> int:
        return SET_BYTES + self.payload_bytes + self.members.overhead_bytes()

    def copy(self) -> "Set":
        other = Set()
        other.members = self.members.copy()
        other.payload_bytes = self.payload_bytes
        other.peak_entries = self.peak_entries
        other.only_integers = self.only_integers
        return other

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        head, columns = self._dump_layout()
        return dump_columns(head, columns, packer)

    def pieces(self) -> Iterator[Piece]:
        head, columns = self._dump_layout()
        return column_pieces(head, columns)

    def _dump_layout(self) -> tuple[bytes, list[Column]]:
        """The head has the high-water marks: recomputing them would read every member."""
        head = DUMP_HEADER.pack(len(self), self.peak_entries, self.only_integers)
        return head, [self.members.items]

    def free_some(self, items: int) -> int:
        return self.members.free_some(items)


def set_encoding(peak_entries: int, only_integers: bool, limits: Limits) -> bytes:
    """Return the encoding that Redis would use for a set with these high-water marks."""
    if only_integers and peak_entries <= limits.set_max_intset_entries:
        return b"intset"
    return b"hashtable"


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


def loading(dump: DumpReader, empty: Set | None = None) -> Steps[Set]:
    """Return the set that `Set.dump` described; `empty` has the form that it should get."""
    set_ = Set() if empty is None else empty
    count, set_.peak_entries, set_.only_integers = dump.unpack(DUMP_HEADER)
    for members in dump.parts(count):
        set_.append_members(members)
        set_.payload_bytes += sum(map(len, members))
        if size := dump.step():
            yield size
    return set_
