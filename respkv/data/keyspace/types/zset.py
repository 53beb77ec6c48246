"""The sorted set type: its abstract base, and its two forms in memory."""

from abc import abstractmethod
from collections.abc import Iterator
from struct import Struct, pack
from typing import ClassVar, Final

from librt.strings import BytesWriter, read_f64_le, write_f64_le
from librt.vecs import append, extend, vec

from respkv.base.buffers import concatenate
from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.strings.shared import SHORT_BYTES
from respkv.data.keyspace.types.collection import IndexedContainer, Rows
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.indexed_set import IndexedSet, without_score
from respkv.data.keyspace.types.packed import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_distinct,
    are_short,
    header,
    largest,
    position_of,
    sizes_of,
    split,
)
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, SMALL_PEAK, Piece
from respkv.data.keyspace.types.zset_index import Entry, ScoreIndex, ScoreOrder, score_array

ENTRY_BYTES: Final = 28  # a score, and an entry in the score index
ZSET_BYTES: Final = 1_180  # an empty one
SCORE_BYTES: Final = 8
_SCORES: Final = [Struct(f"<{count}d") for count in range(SMALL_ELEMENTS + 1)]  # by their count
_pack_score: Final = _SCORES[1].pack


class ZSet(IndexedContainer):
    """Members in log order, each with a score; `order` has them by score.

    A score of -0 is stored as 0. Redis' compact encoding does so as well, while its other one keeps
    the sign. What is stored here must not depend on an encoding.
    """

    type_code: ClassVar[int] = 4
    type_name: ClassVar[str] = "zset"

    def __init__(self, order: ScoreOrder, is_paged: bool) -> None:
        super().__init__(is_paged)
        self.order = order

    @abstractmethod
    def score(self, member: bytes) -> float | None:
        """Return the score of `member`, None when it is not there."""

    @abstractmethod
    def set(self, member: bytes, score: float) -> bool:
        """Give `member` this score; return whether the member is new."""

    @abstractmethod
    def without(self, start: int, stop: int) -> ZSet:
        """Return a new sorted set without the ranks start <= rank < stop, in log order."""

    def add_new(self, members: list[bytes], scores: list[float]) -> bool:
        """Add all members at once if they are new and that is faster; return whether it did."""
        return False

    def pop(self, lowest: bool) -> Entry:
        """Remove and return the entry at one end; there must be one."""
        return self.pop_some(1, lowest)[0]

    def pop_some(self, count: int, lowest: bool) -> list[Entry]:
        """Remove and return at most `count` entries of one end, the outermost first."""
        start = 0 if lowest else max(len(self) - count, 0)
        popped = self.order.slice(start, start + count, not lowest)
        for _, member in popped:
            self.remove(member)
        return popped

    def remove_slice(self, start: int, stop: int, names_them: bool) -> list[bytes] | None:
        """Remove the members of ranks start <= rank < stop; return them if it `names_them`."""
        members = self.order.members(start, stop)
        for member in members:
            self.remove(member)
        return members if names_them else None

    def contains(self, member: bytes) -> bool:
        return self.score(member) is not None

    def rank(self, member: bytes) -> int:
        """Return how many members come before `member`, -1 when it is not there."""
        score = self.score(member)
        return -1 if score is None else self.order.rank_of_member(score, member, False)

    def encoding(self, limits: Limits) -> bytes:
        is_long = self.peak_item_bytes > limits.zset_max_listpack_value
        is_large = self.peak_entries > limits.zset_max_listpack_entries
        return b"skiplist" if is_long or is_large else b"listpack"

    def pieces(self) -> Iterator[Piece]:
        yield pack("<I", len(self))
        for start, end in self.ranges():
            yield self.rows(start, end)[1].tobytes()
        for start, end in self.ranges():
            yield self.rows(start, end)[0]


class MemoryZSet(ZSet):
    """`scores[i]` is that of `members.items[i]`."""

    def __init__(self) -> None:
        self._index: ScoreIndex = ScoreIndex()  # `order`, with its exact type
        super().__init__(self._index, is_paged=False)
        self.members: IndexedSet = IndexedSet()
        self.scores: vec[float] = vec[float]()
        self._scores_max: int = 0  # the most since `scores` was copied; a `vec` never shrinks

    def __len__(self) -> int:
        return len(self.members.items)

    def rows(self, start: int, end: int) -> Rows:
        return self.members.items[start:end], score_array(self.scores[start:end])

    def keeping(self, members: list[bytes], is_present: bool) -> list[bytes]:
        positions = self.members.positions
        return [member for member in members if (member in positions) == is_present]

    def score(self, member: bytes) -> float | None:
        position = self.members.positions.get(member, -1)
        return None if position < 0 else self.scores[position]

    def set(self, member: bytes, score: float) -> bool:
        score += 0.0  # -0 becomes 0
        position = self.members.positions.get(member, -1)
        if position >= 0:
            member = self.members.items[position]  # or the index would keep a second copy
            self._index.remove(self.scores[position], member)
            self.scores[position] = score
        else:
            self.members.add(member)
            self.scores = append(self.scores, score)
            size = len(member)
            self.payload_bytes += size
            if size > self.peak_item_bytes:
                self.peak_item_bytes = size
            if len(self.members.items) > self.peak_entries:
                self.peak_entries = len(self.members.items)
        self._index.add(score, member)
        return position < 0

    def _added(self, members: list[bytes], scores: list[float]) -> None:
        scores = [score + 0.0 for score in scores]
        self.scores = extend(self.scores, scores)
        self._index.update(scores, members)
        self._count_added(members)

    def add_new(self, members: list[bytes], scores: list[float]) -> bool:
        if not self.members.add_new(members):
            return False
        self._added(members, scores)
        return True

    def remove(self, member: bytes) -> bool:
        position = self.members.positions.get(member, -1)
        if position < 0:
            return False
        self._index.remove(self.scores[position], member)
        self._forget(member)
        return True

    def pop(self, lowest: bool) -> Entry:
        entry = self._index.pop(0 if lowest else -1)
        self._forget(entry[1])
        return entry

    def pop_some(self, count: int, lowest: bool) -> list[Entry]:
        return [self.pop(lowest) for _ in range(min(count, len(self.members.items)))]

    def remove_slice(self, start: int, stop: int, names_them: bool) -> list[bytes] | None:
        members = self._index.remove_slice(start, stop)
        for member in members:
            self._forget(member)
        return members if names_them else None

    def without(self, start: int, stop: int) -> MemoryZSet:
        size = len(self.members.items)
        remaining = self._index.members(0, start) + self._index.members(stop, size)
        positions = sorted([self.members.positions[member] for member in remaining])
        left = MemoryZSet()
        left.members.extend([self.members.items[position] for position in positions])
        left.scores = vec[float]([self.scores[position] for position in positions])
        left._index.update(
            [*self._index.scores(0, start), *self._index.scores(stop, size)], remaining
        )
        left.payload_bytes = sum(map(len, left.members.items))
        left.set_high_water_marks(self.peak_entries, self.peak_item_bytes)
        return left

    def is_small(self) -> bool:
        return (
            0 < len(self.members.items) <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.peak_item_bytes < SHORT_BYTES
        )

    def packed(self) -> Packed:
        members = self.members.items
        head = header(len(members), self.peak_entries, self.peak_item_bytes)
        return PackedZSet(head + sizes_of(members) + bytes(self.scores) + concatenate(members))

    def memory_bytes(self) -> int:
        entries = self.members.overhead_bytes() + ENTRY_BYTES * len(self.members.items)
        return ZSET_BYTES + self.payload_bytes + entries

    def copy(self) -> MemoryZSet:
        other = MemoryZSet()
        other.members = self.members.copy()
        other.scores = self.scores[:]
        other.order = other._index = self._index.copy()
        other.payload_bytes = self.payload_bytes
        other.set_high_water_marks(self.peak_entries, self.peak_item_bytes)
        return other

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        """Copy no list: with one more reference, `SharedStrings` would take members for shared."""
        return pack("<I", len(self)) + bytes(self.scores) + packer.pack(self.members.items)

    def free_some(self, items: int) -> int:
        freed = self._index.free_some(items)
        if freed:
            return freed
        self.scores = vec[float]()
        return self.members.free_some(items)

    def _forget(self, member: bytes) -> None:
        """Remove a member that was already removed from `order`."""
        self._scores_max = max(self._scores_max, len(self.members.items))
        self.scores = without_score(self.scores, self.members.remove(member))
        if 2 * len(self.members.items) < self._scores_max:
            self.scores, self._scores_max = self.scores[:], 0
        self.payload_bytes -= len(member)


def zset_of(members: list[bytes], scores: list[float]) -> MemoryZSet:
    """Return a sorted set of these members, all distinct and in this log order."""
    zset = MemoryZSet()
    zset.members.extend(members)
    zset._added(members, scores)
    return zset


def loading_zset(dump: DumpReader) -> Steps[ZSet]:
    """Return the sorted set that `ZSet.dump` described."""
    zset = MemoryZSet()
    count = zset.peak_entries = int.from_bytes(dump.read(4), "little")
    scores = dump.numbers("d", count)
    for members in dump.parts(count):
        own: list[float] = scores[len(zset) : len(zset) + len(members)].tolist()
        zset.scores = extend(zset.scores, [score + 0.0 for score in own])
        zset.members.extend(members)
        zset._count_added(members)
        if size := dump.step():
            yield size
    del scores[:]
    zset._index.update(list(zset.scores), zset.members.items)
    return zset


class PackedZSet(Packed):
    """Scores and members in log order, not by score; the header has the high-water marks of `ZSet`."""

    __slots__ = ()

    type_code: ClassVar[int] = 4
    type_name: ClassVar[str] = "zset"
    score_bytes: ClassVar[int] = SCORE_BYTES

    def score(self, member: bytes) -> float | None:
        at = self._score_offset(member)
        if at < 0:
            return None
        return read_f64_le(self.data, at)

    def set(self, member: bytes, score: float) -> bool:
        data = self.data
        packed = _pack_score(score + 0.0)  # -0 becomes 0
        at = self._score_offset(member)
        if at >= 0:
            self.data = data[:at] + packed + data[at + SCORE_BYTES :]
            return False
        count = data[0]
        scores_at = HEADER_BYTES + count
        first = scores_at + SCORE_BYTES * count
        self.data = concatenate([
            header(count + 1, max(data[1], count + 1), max(data[2], len(member))),
            data[HEADER_BYTES:scores_at], BYTE[len(member)],
            data[scores_at:first], packed,
            data[first:], member,
        ])  # fmt: skip
        return True

    def remove(self, member: bytes) -> bool:
        at = self._score_offset(member)
        if at < 0:
            return False
        count = self.data[0]
        removed = (at - HEADER_BYTES - count) // SCORE_BYTES
        self._keep([position for position in range(count) if position != removed])
        return True

    def remove_scores(self, low: float, low_open: bool, high: float, high_open: bool) -> int:
        """Remove the members whose scores lie between two bounds; return how many."""
        count = self.data[0]
        kept: list[int] = []
        for position in range(count):
            score = read_f64_le(self.data, HEADER_BYTES + count + SCORE_BYTES * position)
            if (score <= low if low_open else score < low) or (
                score >= high if high_open else score > high
            ):
                kept.append(position)
        if len(kept) < count:
            self._keep(kept)
        return count - len(kept)

    def _keep(self, positions: list[int]) -> None:
        data = self.data
        parts = [header(len(positions), data[1], data[2])]
        for position in positions:
            parts.append(BYTE[data[HEADER_BYTES + position]])
        for position in positions:
            at = HEADER_BYTES + data[0] + SCORE_BYTES * position
            parts.append(data[at : at + SCORE_BYTES])
        members = self._members()
        for position in positions:
            parts.append(members[position])
        self.data = concatenate(parts)

    def _score_offset(self, member: bytes) -> int:
        count = self.data[0]
        scores_at = HEADER_BYTES + count
        position = position_of(self.data, scores_at + SCORE_BYTES * count, member)
        return -1 if position < 0 else scores_at + SCORE_BYTES * position

    def _scores(self) -> tuple[float, ...]:
        count = self.data[0]
        return _SCORES[count].unpack_from(self.data, HEADER_BYTES + count)

    def _members(self) -> list[bytes]:
        count = self.data[0]
        return split(self.data, HEADER_BYTES + (1 + SCORE_BYTES) * count, 0, count)

    def unpacked(self) -> MemoryZSet:
        zset = zset_of(self._members(), list(self._scores()))
        zset.peak_entries, zset.peak_item_bytes = self.data[1], self.data[2]
        return zset


def new_packed_zset(members: list[bytes], scores: list[float]) -> PackedZSet | None:
    """Return a sorted set of these members; None if it is not small, or members repeat."""
    count = len(members)
    if count > SMALL_ELEMENTS or not are_short(members) or not are_distinct(members):
        return None
    sizes = sizes_of(members)
    out = BytesWriter()
    out.write(header(count, count, largest(sizes)))
    out.write(sizes)
    for score in scores:
        write_f64_le(out, score + 0.0)
    for member in members:
        out.write(member)
    return PackedZSet(out.getvalue())
