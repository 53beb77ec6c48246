"""The sorted set type: members and scores in dense lists, plus an index ordered by score."""

from array import array
from collections.abc import Iterator
from struct import pack
from typing import ClassVar, Final

from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.strings.shared import SHORT_BYTES
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.indexed_set import IndexedContainer, IndexedSet, Rows, close_gap
from respkv.keyspace.types.pieces import Column, Piece, column_pieces, dump_columns
from respkv.keyspace.types.values import ATTACHED_BYTES, SMALL_ELEMENTS, SMALL_PEAK
from respkv.keyspace.types.zset_index import Entry, ScoreIndex
from respkv.steps import Steps

ENTRY_BYTES: Final = 28  # a score, and an entry in the score index
ZSET_BYTES: Final = 1_180  # an empty one
SCANNED_SHARE: Final = 8  # looking a member up costs about as much as comparing this many


class ZSet(IndexedContainer):
    """Members in log order; `scores[i]` is that of `members.items[i]`, `order` has them by score.

    A score of -0 is stored as 0. Redis' compact encoding does so as well, while its other one keeps
    the sign. What is stored here must not depend on an encoding.
    """

    type_code: ClassVar[int] = 4
    type_name: ClassVar[str] = "zset"

    def __init__(self) -> None:
        super().__init__()
        self.members: IndexedSet = IndexedSet()
        self.scores: array[float] = array("d")
        self.order: ScoreIndex = ScoreIndex()
        self.payload_bytes: int = 0
        # High-water marks: a Redis sorted set that has left the compact encoding never returns.
        self.peak_entries: int = 0
        self.peak_member_bytes: int = 0

    def __len__(self) -> int:
        return len(self.members.items)

    def rows(self, start: int, end: int) -> Rows:
        return self.members.items[start:end], self.scores[start:end]

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        positions = self.members.positions
        return [member for member in members if (member in positions) == is_present]

    def score(self, member: bytes) -> float | None:
        """Return the score of `member`, None when it is not there."""
        position = self.members.positions.get(member, -1)
        return None if position < 0 else self.scores[position]

    def set(self, member: bytes, score: float) -> bool:
        """Give `member` this score; return whether the member is new."""
        score += 0.0  # -0 becomes 0
        position = self.members.positions.get(member, -1)
        if position >= 0:
            self.order.remove(self.scores[position], member)
            self.scores[position] = score
        else:
            self.members.add(member)
            self.scores.append(score)
            size = len(member)
            self.payload_bytes += size
            if size > self.peak_member_bytes:
                self.peak_member_bytes = size
            if len(self.members.items) > self.peak_entries:
                self.peak_entries = len(self.members.items)
        self.order.add(score, member)
        return position < 0

    def extend(self, members: list[bytes], scores: list[float]) -> None:
        """Add members, all distinct and new."""
        self.members.extend(members)
        self._added(members, scores)

    def _added(self, members: list[bytes], scores: list[float]) -> None:
        scores = [score + 0.0 for score in scores]
        self.scores.fromlist(scores)
        self.order.update(scores, members)
        sizes = list(map(len, members))
        self.payload_bytes += sum(sizes)
        self.peak_entries = max(self.peak_entries, len(self.members.items))
        self.peak_member_bytes = max(self.peak_member_bytes, max(sizes, default=0))

    def add_new(self, members: list[bytes], scores: list[float]) -> bool:
        """Add all members unless any exists or is duplicated; return whether they were added."""
        if not self.members.add_new(members):
            return False
        self._added(members, scores)
        return True

    def remove(self, member: bytes) -> bool:
        """Remove `member`; return whether it was there."""
        position = self.members.positions.get(member, -1)
        if position < 0:
            return False
        self.order.remove(self.scores[position], member)
        self._forget(member)
        return True

    def pop_some(self, count: int, lowest: bool) -> list[Entry]:
        """Remove and return at most `count` entries of one end, the outermost first."""
        rank = 0 if lowest else -1
        popped: list[Entry] = []
        for _ in range(min(count, len(self.members.items))):
            entry = self.order.pop(rank)
            self._forget(entry[1])
            popped.append(entry)
        return popped

    def remove_slice(self, start: int, stop: int) -> None:
        """Remove the members of ranks start <= rank < stop."""
        for member in self.order.remove_slice(start, stop):
            self._forget(member)

    def without(self, start: int, stop: int) -> "ZSet":
        """Return a new sorted set without the ranks start <= rank < stop, in log order."""
        size = len(self.members.items)
        remaining = self.order.members(0, start) + self.order.members(stop, size)
        if len(remaining) * SCANNED_SHARE < size:
            positions = sorted([self.members.positions[member] for member in remaining])
        else:
            positions = self._positions_outside(start, stop)
        left = ZSet()
        left.members.extend([self.members.items[position] for position in positions])
        left.scores.fromlist([self.scores[position] for position in positions])
        left.order.update([*self.order.scores(0, start), *self.order.scores(stop, size)], remaining)
        left.payload_bytes = sum(map(len, left.members.items))
        left.peak_entries = self.peak_entries
        left.peak_member_bytes = self.peak_member_bytes
        return left

    def _positions_outside(self, start: int, stop: int) -> list[int]:
        """Return the positions of the members whose ranks are not in start <= rank < stop."""
        low, low_member = self.order.slice(start, start + 1)[0]
        high, high_member = self.order.slice(stop - 1, stop)[0]
        members = self.members.items
        return [
            position
            for position, score in enumerate(self.scores.tolist())
            if not low <= score <= high
            or (score == low and members[position] < low_member)
            or (score == high and members[position] > high_member)
        ]

    def rank(self, member: bytes) -> int:
        """Return how many members come before `member`, -1 when it is not there."""
        position = self.members.positions.get(member, -1)
        return -1 if position < 0 else self.order.rank(self.scores[position], member)

    def is_small(self) -> bool:
        return (
            0 < len(self.members.items) <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.peak_member_bytes < SHORT_BYTES
        )

    def may_need_other_form(self, elements_max: int) -> bool:
        return len(self.members.items) > elements_max or self.payload_bytes > ATTACHED_BYTES

    def encoding(self, limits: Limits) -> bytes:
        return zset_encoding(self.peak_entries, self.peak_member_bytes, limits)

    def high_water_marks(self) -> tuple[int, int]:
        return self.peak_entries, self.peak_member_bytes

    def set_high_water_marks(self, elements: int, element_bytes: int) -> None:
        self.peak_entries, self.peak_member_bytes = elements, element_bytes

    def memory_bytes(self) -> int:
        entries = self.members.overhead_bytes() + ENTRY_BYTES * len(self.members.items)
        return ZSET_BYTES + self.payload_bytes + entries

    def copy(self) -> "ZSet":
        other = ZSet()
        other.members = self.members.copy()
        other.scores = self.scores[:]
        other.order = self.order.copy()
        other.payload_bytes = self.payload_bytes
        other.peak_entries = self.peak_entries
        other.peak_member_bytes = self.peak_member_bytes
        return other

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        head, columns = self._dump_layout()
        return dump_columns(head, columns, packer)

    def pieces(self) -> Iterator[Piece]:
        head, columns = self._dump_layout()
        return column_pieces(head, columns)

    def _dump_layout(self) -> tuple[bytes, list[Column]]:
        return pack("<I", len(self.members.items)), [self.scores, self.members.items]

    def free_some(self, items: int) -> int:
        freed = self.order.free_some(items)
        if freed:
            return freed
        del self.scores[:]
        return self.members.free_some(items)

    def _forget(self, member: bytes) -> None:
        """Remove a member that was already removed from `order`."""
        close_gap(self.scores, self.members.remove(member))
        self.payload_bytes -= len(member)


def zset_encoding(peak_entries: int, peak_member_bytes: int, limits: Limits) -> bytes:
    """Return the encoding that Redis would use for a sorted set with these high-water marks."""
    if (
        peak_entries > limits.zset_max_listpack_entries
        or peak_member_bytes > limits.zset_max_listpack_value
    ):
        return b"skiplist"
    return b"listpack"


def zset_of(members: list[bytes], scores: list[float]) -> ZSet:
    """Return a sorted set of these members, all distinct and in this log order."""
    zset = ZSet()
    zset.extend(members, scores)
    return zset


def loading(dump: DumpReader) -> Steps[ZSet]:
    """Return the sorted set that `ZSet.dump` described."""
    zset = ZSet()
    count = zset.peak_entries = int.from_bytes(dump.read(4), "little")
    scores = dump.numbers("d", count)
    for members in dump.parts(count):
        start = len(zset.scores)
        zset.scores.fromlist([score + 0.0 for score in scores[start : start + len(members)]])
        zset.members.extend(members)
        sizes = list(map(len, members))
        zset.payload_bytes += sum(sizes)
        zset.peak_member_bytes = max(zset.peak_member_bytes, max(sizes))
        if size := dump.step():
            yield size
    del scores[:]
    zset.order.update(zset.scores.tolist(), zset.members.items)
    return zset
