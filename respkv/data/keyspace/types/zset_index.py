"""Members in the order of their scores: finding a rank and adding an entry take O(log n).

Entries are in blocks of at most a thousand, with scores and members in separate arrays. So
bisecting the scores touches no other memory, and members are compared only if scores are equal.
Ranks are counted with the summed lengths of groups of blocks.
"""

from abc import abstractmethod
from array import array
from bisect import bisect_left, bisect_right
from functools import partial
from itertools import accumulate, islice
from operator import eq
from typing import Final

from respkv.data.keyspace.types.shrinking import shrink_array

Entry = tuple[float, bytes]

ADDED_SINGLY: Final = 8  # add entries one by one if the index is already this many times larger
BLOCK_MAX: Final = 1_000  # entries; inserting moves half of it on average: 8 KiB
GROUP_SHIFT: Final = 5  # 32 blocks are a group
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


class ScoreIndex(ScoreOrder):
    """The form in memory. No block is empty."""

    def __init__(self) -> None:
        self._count: int = 0
        self._scores: list[array[float]] = []
        self._members: list[list[bytes]] = []
        self._first_scores: list[float] = []
        self._first_members: list[bytes] = []
        self._sums: list[int] = []  # total length of each group; empty until a rank is asked for

    def first_score(self) -> float:
        """Return the lowest score; there must be an entry."""
        return self._first_scores[0]

    def add(self, score: float, member: bytes) -> None:
        """Add an entry."""
        if not self._members:
            self._scores.append(array("d"))
            self._members.append([])
            self._first_scores.append(score)
            self._first_members.append(member)
        at = self._block(score, member)
        offset = self._offset(at, score, member)
        scores, members = self._scores[at], self._members[at]
        scores.insert(offset, score)
        members.insert(offset, member)
        self._count += 1
        if not offset:
            self._first_scores[at] = score
            self._first_members[at] = member
        if self._sums:
            self._sums[at >> GROUP_SHIFT] += 1
        if len(members) > BLOCK_MAX:
            self._split(at)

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
        other._count = self._count
        other._scores = [scores[:] for scores in self._scores]
        other._members = [members.copy() for members in self._members]
        other._rebuild_firsts()
        return other

    def remove(self, score: float, member: bytes) -> None:
        """Remove an existing entry."""
        at = self._block(score, member)
        self._delete(at, self._offset(at, score, member))

    def pop(self, rank: int) -> Entry:
        """Remove and return the entry at `rank`, -1 for the last."""
        at, offset = self._find(rank if rank >= 0 else self._count - 1)
        entry = (self._scores[at][offset], self._members[at][offset])
        self._delete(at, offset)
        return entry

    def remove_slice(self, start: int, stop: int) -> list[bytes]:
        """Remove the entries of ranks start <= rank < stop, and return their members."""
        removed = self.members(start, stop)
        parts = self._parts(start, stop)
        for at, offset, end in parts[::-1]:  # an emptied block is dropped
            del self._scores[at][offset:end]
            del self._members[at][offset:end]
            self._note_deleted(at, offset, end - offset)
        if parts:
            self._merge(parts[0][0] + 1)
            self._merge(parts[0][0])
        return removed

    def members(self, start: int, stop: int, reverse: bool = False) -> list[bytes]:
        found: list[bytes] = []
        for at, offset, end in self._parts(start, stop):
            found += self._members[at][offset:end]
        if reverse:
            found.reverse()
        return found

    def scores(self, start: int, stop: int, reverse: bool = False) -> array[float]:
        found = array("d")
        for at, offset, end in self._parts(start, stop):
            found += self._scores[at][offset:end]
        if reverse:
            found.reverse()
        return found

    def _parts(self, start: int, stop: int) -> list[tuple[int, int, int]]:
        """Return (block number, start offset, end offset) for each block that the ranks span."""
        parts: list[tuple[int, int, int]] = []
        missing = min(stop, self._count) - start
        if missing <= 0:
            return parts
        at, offset = self._find(start)
        while missing > 0:
            end = min(offset + missing, len(self._members[at]))
            parts.append((at, offset, end))
            missing -= end - offset
            offset = 0
            at += 1
        return parts

    def rank_of_score(self, score: float, past: bool) -> int:
        bisect = bisect_right if past else bisect_left
        at = bisect(self._first_scores, score) - 1
        return 0 if at < 0 else self._before(at) + bisect(self._scores[at], score)

    def rank_of_member(self, score: float, member: bytes, past: bool) -> int:
        if not self._members:
            return 0
        at = self._block(score, member)
        offset = self._offset(at, score, member)
        members = self._members[at]
        if past and offset < len(members) and members[offset] == member:
            offset += self._scores[at][offset] == score
        return self._before(at) + offset

    def free_some(self, count: int) -> int:
        """Drop at most `count` entries and return how many; the index is unusable afterwards."""
        if not self._members:
            return 0
        last = self._members[-1]
        freed = min(count, len(last))
        del last[-freed:]
        if not last:
            self._members.pop()
            self._scores.pop()
        return freed

    def _fill(self, scores: list[float], members: list[bytes]) -> None:
        """Replace all entries by these."""
        self._count = len(scores)
        if 0 < len(scores) <= SORTED_AS_PAIRS:
            entries = sorted(zip(scores, members, strict=True))
            self._scores = [array("d", [entry[0] for entry in entries])]
            self._members = [[entry[1] for entry in entries]]
            self._rebuild_firsts()
            return
        # sort() asks for the keys in the order of the items, so each call returns the next score.
        ordered = sorted(members, key=partial(next, iter(scores)))
        column = array("d", sorted(scores))
        _sort_ties(column, ordered)
        half = BLOCK_MAX // 2
        starts = range(0, len(ordered), half)
        self._scores = [column[start : start + half] for start in starts]
        self._members = [ordered[start : start + half] for start in starts]
        self._rebuild_firsts()

    def _block(self, score: float, member: bytes) -> int:
        """Return the last block whose first entry is not above this one, or the first block."""
        firsts = self._first_scores
        if len(firsts) == 1:
            return 0
        at = bisect_right(firsts, score)
        if at and firsts[at - 1] == score:
            low = bisect_left(firsts, score, 0, at)
            at = bisect_right(self._first_members, member, low, at)
        return at - 1 if at else 0

    def _offset(self, at: int, score: float, member: bytes) -> int:
        """Return the offset of a block's first entry that is not below (score, member)."""
        scores = self._scores[at]
        low = bisect_left(scores, score)
        if low == len(scores) or scores[low] != score:
            return low
        high = low + 1
        if high < len(scores) and scores[high] == score:
            high = bisect_right(scores, score, high)
        return bisect_left(self._members[at], member, low, high)

    def _delete(self, at: int, offset: int) -> None:
        """Remove one entry."""
        del self._scores[at][offset]
        del self._members[at][offset]
        self._note_deleted(at, offset, 1)
        self._merge(at)

    def _note_deleted(self, at: int, offset: int, count: int) -> None:
        scores, members = self._scores[at], self._members[at]
        self._count -= count
        if not members:
            self._drop_block(at)
            return
        shrink_array(scores)
        shrink_array(members)
        if not offset:
            self._first_scores[at] = scores[0]
            self._first_members[at] = members[0]
        if self._sums:
            self._sums[at >> GROUP_SHIFT] -= count

    def _drop_block(self, at: int) -> None:
        del self._scores[at]
        del self._members[at]
        del self._first_scores[at]
        del self._first_members[at]
        self._sums = []

    def _merge(self, at: int) -> None:
        """Join a block with a neighbour if together they fill at most half a block."""
        blocks = self._members
        for right in range(max(at, 1), min(at + 2, len(blocks))):
            if len(blocks[right - 1]) + len(blocks[right]) <= BLOCK_MAX // 2:
                self._scores[right - 1] = self._scores[right - 1] + self._scores[right]
                blocks[right - 1] += blocks[right]
                self._drop_block(right)
                return

    def _split(self, at: int) -> None:
        """Move the upper half of this block to a new one."""
        half = BLOCK_MAX // 2
        scores, members = self._scores[at], self._members[at]
        self._scores[at], self._members[at] = scores[:half], members[:half]
        self._scores.insert(at + 1, scores[half:])
        self._members.insert(at + 1, members[half:])
        self._first_scores.insert(at + 1, scores[half])
        self._first_members.insert(at + 1, members[half])
        self._sums = []

    def _rebuild_firsts(self) -> None:
        self._first_scores = [scores[0] for scores in self._scores]
        self._first_members = [members[0] for members in self._members]
        self._sums = []

    def _group_sums(self) -> list[int]:
        if not self._sums:
            sizes = list(map(len, self._members))
            step = 1 << GROUP_SHIFT
            self._sums = [sum(sizes[at : at + step]) for at in range(0, len(sizes), step)]
        return self._sums

    def _before(self, at: int) -> int:
        """Return the number of entries in the blocks before block `at`."""
        if not at:
            return 0
        group = at >> GROUP_SHIFT
        before = sum(map(len, self._members[group << GROUP_SHIFT : at]))
        return before + sum(self._group_sums()[:group]) if group else before

    def _find(self, rank: int) -> tuple[int, int]:
        """Return the block of the entry at `rank`, and its offset in that block."""
        if rank < len(self._members[0]):
            return 0, rank
        last = len(self._members) - 1
        behind = self._count - rank
        if behind <= len(self._members[last]):
            return last, len(self._members[last]) - behind
        ends = list(accumulate(self._group_sums()))
        group = bisect_right(ends, rank)
        rank -= ends[group - 1] if group else 0
        first = group << GROUP_SHIFT
        ends = list(accumulate(map(len, self._members[first : first + (1 << GROUP_SHIFT)])))
        at = bisect_right(ends, rank)
        return first + at, rank - (ends[at - 1] if at else 0)


def _sort_ties(scores: array[float], members: list[bytes]) -> None:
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
