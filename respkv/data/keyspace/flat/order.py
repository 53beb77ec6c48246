"""The order of a flat sorted set: ranks are counted, and ranges selected, in its scores."""

from array import array
from bisect import bisect_left, bisect_right

from librt.strings import read_f64_le, read_i32_le
from librt.vecs import vec
from mypy_extensions import i64

from respkv.data.keyspace.flat.columns import SCANS_MAX, Columns
from respkv.data.keyspace.types.zset import ZSet
from respkv.data.keyspace.types.zset_index import SORTED_AS_PAIRS, Entry, ScoreOrder


class FlatOrder(ScoreOrder):
    """Stays valid when the columns thaw. They are empty then, so a scan finds nothing."""

    def __init__(self, columns: Columns) -> None:
        self._columns = columns

    def slice(self, start: int, stop: int, reverse: bool = False) -> list[Entry]:
        column, stop = self._columns.scores, min(stop, self._columns.count())
        found: list[Entry] = []
        if column and start < stop:
            low = _score_at(column, start)
            high = low if stop == start + 1 else _score_at(column, stop - 1)
            below = self._collect(low, high, found)
            found = found[start - below : stop - below]
        if isinstance(objects := self._columns.charge(2), ZSet):
            return objects.order.slice(start, stop, reverse)
        return found[::-1] if reverse else found

    def members(self, start: int, stop: int, reverse: bool = False) -> list[bytes]:
        return [entry[1] for entry in self.slice(start, stop, reverse)]

    def scores(self, start: int, stop: int, reverse: bool = False) -> array[float]:
        return array("d", [entry[0] for entry in self.slice(start, stop, reverse)])

    def rank_of_score(self, score: float, past: bool) -> int:
        if isinstance(objects := self._columns.charge(1), ZSet):
            return objects.order.rank_of_score(score, past)
        column = self._columns.scores
        rank: i64 = 0
        for at in range(i64(len(column) >> 3)):
            other = read_f64_le(column, 8 * at)
            if other <= score if past else other < score:
                rank += 1
        return rank

    def rank_of_member(self, score: float, member: bytes, past: bool) -> int:
        equal: list[Entry] = []
        below = self._collect(score, score, equal)
        if isinstance(objects := self._columns.charge(1), ZSet):
            return objects.order.rank_of_member(score, member, past)
        return below + (bisect_right if past else bisect_left)(equal, (score, member))

    def _collect(self, low: float, high: float, found: list[Entry]) -> int:
        """Sort the entries from `low` to `high` into `found`, and return the rank of the first.

        It gives up at many entries, as with equal scores. The next `charge` then thaws the value.
        """
        columns = self._columns
        column, sizes, data = columns.scores, columns.names.sizes, columns.names.data
        below: i64 = 0
        end: i64 = 0
        for at in range(i64(len(column) >> 3)):
            score, start = read_f64_le(column, 8 * at), end
            end += int(read_i32_le(sizes, 4 * at))
            if score < low:
                below += 1
            elif score <= high:
                found.append((score, data[int(start) : int(end)]))
                if len(found) > SORTED_AS_PAIRS + (columns.count() >> 3):
                    columns.scans = SCANS_MAX
                    return 0
        found.sort()
        return below


def _score_at(column: bytes, rank: i64) -> float:
    """Return the score of a rank, by Hoare's selection with pseudorandom pivots."""
    scores = vec[float](memoryview(column).cast("d"))
    low: i64 = 0
    high: i64 = (len(column) >> 3) - 1
    if not low < rank < high:
        best = scores[0]
        for at in range(high + 1):
            if scores[at] > best if rank else scores[at] < best:
                best = scores[at]
        return best
    seed: i64 = rank
    while low < high:
        seed = (seed * 1_103_515_245 + 12_345) & 0x7FFFFFFF
        pivot, left, right = scores[low + (seed >> 8) % (high - low + 1)], low, high
        while left <= right:
            while scores[left] < pivot:
                left += 1
            while pivot < scores[right]:
                right -= 1
            if left <= right:
                scores[left], scores[right] = scores[right], scores[left]
                left += 1
                right -= 1
        if right < rank:
            low = left
        if rank < left:
            high = right
    return scores[rank]
