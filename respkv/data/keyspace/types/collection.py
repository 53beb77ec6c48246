"""What the abstract bases of lists, hashes, sets and sorted sets share. None holds elements."""

from abc import abstractmethod
from collections.abc import Iterator
from typing import Any, Final

from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.types.values import ATTACHED_BYTES, Container, Piece, shrunk_elements

Rows = tuple[list[bytes], Any]  # fields or members, and their values or scores if they have any

FLAT_ELEMENT_BYTES: Final = 256  # at most, on average; longer elements gain little from being flat
UNPAGED_BYTES: Final = 32 << 10  # of a flat value; one of twice the size may be paged


class Collection(Container):
    """Elements at dense positions. Each type defines its dump by `pieces`."""

    def __init__(self, is_paged: bool) -> None:
        super().__init__()
        self.payload_bytes: int = 0  # of all its strings
        self._is_paged = is_paged

    def ranges(self) -> list[tuple[int, int]]:
        """Return the start and the end of each part that a loop over all elements should read."""
        count, step = len(self), self.part_items()
        return [(start, min(start + step, count)) for start in range(0, count, step)]

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        head, strings, tail = _sections(self.pieces())
        return b"".join([*head, packer.pack(strings), *tail])

    def is_paged(self) -> bool:
        return self._is_paged

    def may_be_flat(self) -> bool:
        """Return whether its type and its elements suit the flat form (`keyspace/flat`)."""
        return False

    def is_better_flat(self, elements_max: int) -> bool:
        """Return whether it is too small for pages. An element has at most 12 bytes of numbers."""
        is_short = self.payload_bytes + 12 * len(self) < UNPAGED_BYTES
        return is_short and len(self) <= elements_max >> 2 and self.may_be_flat()

    def may_need_other_form(self, elements_max: int) -> bool:
        if self._is_paged:
            return len(self) <= shrunk_elements(elements_max) or self.is_better_flat(elements_max)
        return len(self) > elements_max or self.payload_bytes > ATTACHED_BYTES


class IndexedContainer(Collection):
    """A hash, set or sorted set, whose positions change as those of an `IndexedSet` do."""

    def __init__(self, is_paged: bool) -> None:
        super().__init__(is_paged)
        # High-water marks: a Redis value that has left the compact encoding never returns to it.
        self.peak_entries: int = 0
        self.peak_item_bytes: int = 0  # 0 in a set

    @abstractmethod
    def rows(self, start: int, end: int) -> Rows:
        """Return the elements at the positions start <= position < end, in new sequences."""

    @abstractmethod
    def contains(self, member: bytes) -> bool:
        """Return whether a member or field is there."""

    @abstractmethod
    def remove(self, member: bytes, /) -> bool:
        """Remove a member or field; return whether it was there."""

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        """Return those of `members` that it has, or else those that it lacks."""
        return [member for member in members if self.contains(member) == is_present]

    def may_be_flat(self) -> bool:
        return self.payload_bytes <= FLAT_ELEMENT_BYTES * len(self)

    def high_water_marks(self) -> tuple[int, int]:
        return self.peak_entries, self.peak_item_bytes

    def set_high_water_marks(self, elements: int, element_bytes: int) -> None:
        self.peak_entries, self.peak_item_bytes = elements, element_bytes

    def _count_added(self, items: list[bytes]) -> None:
        """Update the counters for the strings of elements that were just added."""
        sizes = list(map(len, items))
        self.payload_bytes += sum(sizes)
        self.peak_entries = max(self.peak_entries, len(self))
        self.peak_item_bytes = max(self.peak_item_bytes, max(sizes, default=0))


def _sections(pieces: Iterator[Piece]) -> tuple[list[bytes], list[bytes], list[bytes]]:
    """Return the bytes before a dump's strings, the strings, and the bytes after them."""
    head: list[bytes] = []
    strings: list[bytes] = []
    tail: list[bytes] = []
    for piece in pieces:
        if isinstance(piece, list):
            strings += piece
        else:
            (tail if strings else head).append(piece)
    return head, strings, tail
