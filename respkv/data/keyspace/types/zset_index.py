"""Members in the order of their scores: finding a rank and adding an entry take O(log n).

Entries are in blocks of at most 256, with scores and members in separate arrays. So bisecting the
scores touches no other memory, and members are compared only if scores are equal. Ranks are counted
with a Fenwick tree of the blocks' lengths.

The searches are loops over a `vec`. Compiled, they take a fifth of the time of `bisect` on an
`array`, which creates an object for each score that it compares.
"""

from abc import abstractmethod
from array import array
from functools import partial
from itertools import islice
from math import inf, nextafter
from operator import eq
from typing import Final

from librt.vecs import append, extend, pop, vec
from mypy_extensions import i64

Entry = tuple[float, bytes]

ADDED_SINGLY: Final = 8  # add entries one by one if the index is already this many times larger
BLOCK_MAX: Final = 256  # entries; an insertion copies the scores of its block
SORTED_AS_PAIRS: Final = 32  # entries; for more, sorting the columns pays for its setup
REMOVED_SINGLY: Final = 32  # entries; for more, see `BULK_REMOVAL_SEMANTICS`


class ScoreOrder:
    """Entries (score, member), sorted: equal scores by their members' bytes.

    Members are unique, and no score is NaN. Rank 0 has the lowest score.
    """

    def slice(self, start: int, stop: int, reverse: bool = False) -> list[Entry]:
        """Return the entries of ranks start <= rank < stop, the last one first if `reverse`."""
        scores, members = self.scores(start, stop, reverse), self.members(start, stop, reverse)
        return list(zip(scores, members, strict=True))

    @abstractmethod
    def members(self, start: int, stop: int, reverse: bool = False) -> list[bytes]:
        """Return the members of the same entries as `slice`."""

    @abstractmethod
    def scores(self, start: int, stop: int, reverse: bool = False) -> array[float]:
        """Return the scores of the same entries as `slice`."""

    @abstractmethod
    def rank_of_score(self, score: float, past: bool) -> int:
        """Return how many entries have a lower score; with `past`, a lower or equal one."""

    @abstractmethod
    def rank_of_member(self, score: float, member: bytes, past: bool) -> int:
        """Return how many entries come before (score, member); with `past`, including that one."""


class _Block:
    """Adjacent entries."""

    __slots__ = ("members", "scores")

    def __init__(self, scores: vec[float], members: list[bytes]) -> None:
        self.scores = scores
        self.members = members

    def offset(self, score: float, member: bytes) -> i64:
        """Return the offset of the first entry that is not below (score, member)."""
        scores = self.scores
        low: i64 = 0
        high = len(scores)
        while low < high:
            middle = (low + high) >> 1
            other = scores[middle]
            if other < score or (other == score and self.members[middle] < member):
                low = middle + 1
            else:
                high = middle
        return low

    def part(self, start: i64, end: i64) -> _Block:
        """Return a new block with some of the entries."""
        return _Block(self.scores[start:end], self.members[start:end])


class ScoreIndex(ScoreOrder):
    """The form in memory. No block is empty."""

    def __init__(self) -> None:
        self._count: i64 = 0
        self._blocks: list[_Block] = []
        self._first_scores: vec[float] = vec[float]()
        # Item n sums the lengths of the `n & -n` blocks before block n. Empty until a rank needs it.
        self._sums: vec[i64] = vec[i64]()

    def first_score(self) -> float:
        """Return the lowest score; there must be an entry."""
        return self._first_scores[0]

    def add(self, score: float, member: bytes) -> None:
        """Add an entry."""
        if not self._blocks:
            self._insert_block(0, _Block(vec[float]([score]), [member]))
            self._count = 1
            return
        at = self._block_of(score, member)
        block = self._blocks[at]
        offset = block.offset(score, member)
        block.scores = _with_score(block.scores, offset, score)
        block.members.insert(offset, member)
        self._resized(at, 1)
        if len(block.members) > BLOCK_MAX:
            self._blocks[at] = block.part(0, BLOCK_MAX // 2)
            self._insert_block(at + 1, block.part(BLOCK_MAX // 2, BLOCK_MAX + 1))

    def update(self, scores: list[float], members: list[bytes]) -> None:
        """Add entries."""
        if len(scores) * ADDED_SINGLY < self._count:
            for score, member in zip(scores, members, strict=True):
                self.add(score, member)
        else:
            known = self.scores(0, self._count).tolist()
            self._fill(known + scores, self.members(0, self._count) + members)

    def copy(self) -> ScoreIndex:
        """Return an independent copy."""
        other = ScoreIndex()
        other._use_blocks([block.part(0, BLOCK_MAX) for block in self._blocks], self._count)
        return other

    def remove(self, score: float, member: bytes) -> None:
        """Remove an existing entry."""
        at = self._block_of(score, member)
        self._pop(at, self._blocks[at].offset(score, member))

    def pop(self, rank: int) -> Entry:
        """Remove and return the entry at `rank`, -1 for the last."""
        at, offset = self._find(rank if rank >= 0 else self._count - 1)
        return self._pop(at, offset)

    def remove_slice(self, start: int, stop: int) -> list[bytes]:
        """Remove the entries of ranks start <= rank < stop, and return their members."""
        removed = self.members(start, stop)
        parts = self._parts(start, stop)
        for at, offset, end in parts[::-1]:  # an emptied block is dropped
            block = self._blocks[at]
            block.scores = extend(block.scores[:offset], block.scores[end:])
            del block.members[offset:end]
            self._note_deleted(at, end - offset)
        if parts:
            self._merge(parts[0][0] + 1)
            self._merge(parts[0][0])
        return removed

    def members(self, start: int, stop: int, reverse: bool = False) -> list[bytes]:
        found: list[bytes] = []
        for at, offset, end in self._parts(start, stop):
            found += self._blocks[at].members[offset:end]
        if reverse:
            found.reverse()
        return found

    def scores(self, start: int, stop: int, reverse: bool = False) -> array[float]:
        found = vec[float]()
        for at, offset, end in self._parts(start, stop):
            found = extend(found, self._blocks[at].scores[offset:end])
        scores = score_array(found)
        if reverse:
            scores.reverse()
        return scores

    def _parts(self, start: int, stop: int) -> list[tuple[int, int, int]]:
        """Return (block number, start offset, end offset) for each block that the ranks span."""
        parts: list[tuple[int, int, int]] = []
        missing = min(stop, int(self._count)) - start
        if missing <= 0:
            return parts
        first = self._find(start)
        at, offset = int(first[0]), int(first[1])
        while missing > 0:
            end = min(offset + missing, len(self._blocks[at].members))
            parts.append((at, offset, end))
            missing -= end - offset
            offset = 0
            at += 1
        return parts

    def rank_of_score(self, score: float, past: bool) -> int:
        if past and score == inf:
            return self._count
        return self.rank_of_member(nextafter(score, inf) if past else score, b"", False)

    def rank_of_member(self, score: float, member: bytes, past: bool) -> int:
        if not self._blocks:
            return 0
        if past:
            member += b"\0"
        at = self._block_of(score, member)
        return self._before(at) + self._blocks[at].offset(score, member)

    def free_some(self, count: int) -> int:
        """Drop at most `count` entries and return how many; the index is unusable afterwards."""
        freed = 0
        while self._blocks and freed < count:
            last = self._blocks[-1].members
            some = min(count - freed, len(last))
            del last[-some:]
            freed += some
            if not last:
                self._blocks.pop()
        return freed

    def _fill(self, scores: list[float], members: list[bytes]) -> None:
        """Replace all entries by these."""
        if 0 < len(scores) <= SORTED_AS_PAIRS:
            entries = sorted(zip(scores, members, strict=True))
            column = vec[float]([entry[0] for entry in entries])
            self._use_blocks([_Block(column, [entry[1] for entry in entries])], len(scores))
            return
        # sort() asks for the keys in the order of the items, so each call returns the next score.
        ordered = sorted(members, key=partial(next, iter(scores)))
        scores = sorted(scores)
        _sort_ties(scores, ordered)
        whole, half = _Block(vec[float](scores), ordered), BLOCK_MAX // 2
        self._use_blocks(
            [whole.part(start, start + half) for start in range(0, len(scores), half)], len(scores)
        )

    def _block_of(self, score: float, member: bytes) -> i64:
        """Return the last block whose first entry is not above this one, or the first block."""
        firsts = self._first_scores
        low: i64 = 1
        high = len(firsts)
        while low < high:
            middle = (low + high) >> 1
            first = firsts[middle]
            if first < score or (first == score and self._blocks[middle].members[0] <= member):
                low = middle + 1
            else:
                high = middle
        return low - 1

    def _pop(self, at: i64, offset: i64) -> Entry:
        block = self._blocks[at]
        block.scores, score = pop(block.scores, offset)
        member = block.members.pop(offset)
        if not len(block.scores) & (len(block.scores) - 1):
            block.scores = block.scores[:]  # frees the spare capacity
        self._note_deleted(at, 1)
        self._merge(at)
        return score, member

    def _note_deleted(self, at: i64, count: i64) -> None:
        block = self._blocks[at]
        if not block.members:
            self._count -= count
            self._drop_block(at)
            return
        self._resized(at, -count)

    def _resized(self, at: i64, growth: i64) -> None:
        """Note that a block has gained or lost entries, and still has some."""
        self._count += growth
        self._first_scores[at] = self._blocks[at].scores[0]
        sums = self._sums
        at += 1
        while at < len(sums):
            sums[at] += growth
            at += at & -at

    def _merge(self, at: i64) -> None:
        """Join a block with a neighbour if together they fill at most half a block."""
        blocks = self._blocks
        for number in range(max(at, 1), min(at + 2, len(blocks))):
            left, right = blocks[number - 1], blocks[number]
            if len(left.scores) + len(right.scores) <= BLOCK_MAX // 2:
                left.scores = extend(left.scores, right.scores)
                left.members += right.members
                self._drop_block(number)
                return

    def _insert_block(self, at: i64, block: _Block) -> None:
        self._blocks.insert(at, block)
        self._first_scores = _with_score(self._first_scores, at, block.scores[0])
        self._sums = vec[i64]()

    def _drop_block(self, at: i64) -> None:
        self._blocks.pop(at)
        self._first_scores = pop(self._first_scores, at)[0]
        self._sums = vec[i64]()

    def _use_blocks(self, blocks: list[_Block], count: i64) -> None:
        self._blocks, self._count = blocks, count
        self._first_scores = vec[float]([block.scores[0] for block in blocks])
        self._sums = vec[i64]()

    def _summed(self) -> vec[i64]:
        if not len(self._sums):
            sums = vec[i64]([0] * len(self._blocks))
            for at in range(1, len(sums)):
                sums[at] += len(self._blocks[at - 1].scores)
                if at + (at & -at) < len(sums):
                    sums[at + (at & -at)] += sums[at]
            self._sums = sums
        return self._sums

    def _before(self, at: i64) -> i64:
        """Return the number of entries in the blocks before block `at`."""
        if not at:
            return 0
        sums = self._summed()
        before: i64 = 0
        while at:
            before += sums[at]
            at &= at - 1
        return before

    def _find(self, rank: i64) -> tuple[i64, i64]:
        """Return the block of the entry at `rank`, and its offset in that block."""
        if rank < len(self._blocks[0].scores):
            return 0, rank
        last: i64 = len(self._blocks) - 1
        offset = rank - self._count + len(self._blocks[last].scores)
        if offset >= 0:
            return last, offset
        sums = self._summed()
        at: i64 = 0
        step: i64 = 1
        while 2 * step <= last:
            step *= 2
        while step:
            if at + step <= last and sums[at + step] <= rank:
                at += step
                rank -= sums[at]
            step >>= 1
        return at, rank


def score_array(scores: vec[float]) -> array[float]:
    """Return a copy of some scores, without creating an object for each."""
    return array("d", bytes(scores))


def _with_score(scores: vec[float], at: i64, score: float) -> vec[float]:
    """Return a copy with one more score. A `vec` has no `insert`, and interpreted loops are slow."""
    head = extend(vec[float](capacity=len(scores) + 1), scores[:at])
    return extend(append(head, score), scores[at:])


def _sort_ties(scores: list[float], members: list[bytes]) -> None:
    """Sort the members of each score."""
    same: list[bool] = list(map(eq, scores, islice(scores, 1, None)))
    left = sum(same)
    same.append(False)
    end = 0
    while left:
        start = same.index(True, end)
        end = same.index(False, start)
        left -= end - start
        members[start : end + 1] = sorted(members[start : end + 1])
