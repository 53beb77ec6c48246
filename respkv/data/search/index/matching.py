"""Conditions on documents, their Boolean combinations, and the limit on a query's work.

Documents are passed as numpy arrays of distinct IDs, in no particular order. An intersection lists
the documents of its most selective condition, and tests only those against the others.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Final

import numpy as np
from pyroaring import BitMap

from respkv.data.search.arguments import invalid
from respkv.data.search.index.structures.columns import NO_IDS, Array, ascending
from respkv.data.search.index.structures.dictionary import distinct
from respkv.data.search.index.structures.postings import Postings, to_array, to_bitmap

# A unit of work is about a nanosecond. It is counted, not timed, so load cannot fail a query.
WORK_MAX: Final = 500_000_000
_STEP_WORK: Final = 3000  # the calls around each charge
# A search pauses after the first amount of work, and then after each second one.
FIRST_SLICE_WORK: Final = 1_500_000
SLICE_WORK: Final = 600_000
_size: Final = attrgetter("size")


class Context:
    """What the conditions of one query share. `marks` is all zeros at each `charge`."""

    def __init__(
        self, documents: BitMap, marks: Array, scorer: str, pause: Callable[[], None] | None
    ) -> None:
        self.scorer = scorer
        self.documents = documents
        self._marks = marks
        self.pause = pause  # lets other clients run, but leaves the index as it is
        self.work_left = float(WORK_MAX)
        self._slice_end = max(self.work_left - FIRST_SLICE_WORK, 0.0)

    def charge(
        self, work: float, advice: str = "use fewer or more selective conditions, or a lower LIMIT"
    ) -> None:
        """Count work before it is done. If it does not fit into this slice, pause first."""
        self.work_left -= work + _STEP_WORK
        if self.work_left < self._slice_end:
            if self.work_left < 0:
                raise invalid(f"the query exceeds the limit on the work of one search; {advice}")
            self._slice_end = max(self.work_left + work - SLICE_WORK, 0.0)
            if self.pause is not None:
                self.pause()

    def contains(self, members: Array, ids: Array) -> Array:
        """Return for each of `ids` whether it is among `members`."""
        self.charge(6 * len(members) + 3 * len(ids))
        members = members.astype(np.intp)
        try:
            self._marks[members] = True
            return self._marks.take(ids)
        finally:
            self._marks[members] = False

    def positions(self, members: Array, ids: Array) -> Array:
        """Return where each of `ids` is or belongs in `members`, which is sorted."""
        self.charge(25 * len(ids))
        return members.searchsorted(ids)

    def distinct(self, ids: Array) -> Array:
        self.charge(5000 + 10 * len(ids))
        return distinct(ids)

    def read(self, postings: Postings, terms: list[int], wanted: Array | None = None) -> Array:
        """Concatenate posting lists. Documents that are not `wanted` may be omitted."""
        self.charge(500 * len(terms))
        count = postings.count(terms)
        if wanted is not None and count > 1000 + 4 * len(wanted) * len(terms):
            self.charge((5000 + 30 * len(wanted)) * len(terms))
            return postings.members(terms, to_bitmap(wanted))
        self.charge(8 * count)
        return postings.members(terms)


class Condition:
    """A subclass overrides `matches`, `test` or both, since each is defined by the other."""

    context: Context
    size: int  # an estimate of the matches, which affects only the order of evaluation
    is_scored = False

    def matches(self) -> Array:
        return self.filter(Among(self.context, self.context.documents).matches())

    def test(self, ids: Array) -> Array:
        """Return for each document whether it matches."""
        return self.context.contains(self.matches(), ids)

    def filter(self, ids: Array) -> Array:
        self.context.work_left -= 10 * len(ids)
        return ids.compress(self.test(ids))

    def scores(self, ids: Array) -> Array:
        """Return the scores of matching documents, whose IDs ascend."""
        return np.zeros(len(ids))

    def add_scores(self, ids: Array, totals: Array) -> None:
        """Like `scores`, for documents that need not match; adds to their `totals`."""
        if 8 * self.size < len(ids):
            own = ascending(self.matches())
            places = self.context.positions(ids, own)
            places = places[ids.take(places, mode="clip") == own]
        else:
            places = self.test(ids).nonzero()[0]
        if len(places):
            self.context.charge(8 * len(places))
            totals[places] += self.scores(ids[places])


class Among(Condition):
    def __init__(self, context: Context, members: BitMap) -> None:
        self.context, self._members, self.size = context, members, len(members)

    def matches(self) -> Array:
        self.context.charge(5 * self.size)
        return to_array(self._members)

    def test(self, ids: Array) -> Array:
        if self.size < 1000 + 4 * len(ids):
            return super().test(ids)
        self.context.charge(10_000 + 30 * len(ids))
        return self.context.contains(to_array(self._members & to_bitmap(ids)), ids)


class Intersection(Condition):
    def __init__(self, context: Context, children: list[Condition]) -> None:
        self.context = context
        self._scored = [child for child in children if child.is_scored]  # summed in query order
        self._by_size = sorted(children, key=_size)
        self.size = self._by_size[0].size
        self.is_scored = bool(self._scored)

    def matches(self) -> Array:
        ids = self._by_size[0].matches()
        for child in self._by_size[1:]:
            if len(ids):
                ids = child.filter(ids)
        return ids

    def filter(self, ids: Array) -> Array:
        for child in self._by_size:
            if len(ids):
                ids = child.filter(ids)
        return ids

    def test(self, ids: Array) -> Array:
        return self.context.contains(self.filter(ids), ids)

    def scores(self, ids: Array) -> Array:
        self.context.charge(3 * len(self._scored) * len(ids))
        totals = np.zeros(len(ids))
        for child in self._scored:
            totals += child.scores(ids)
        return totals


class Union(Condition):
    def __init__(self, context: Context, children: list[Condition]) -> None:
        self.context, self.children = context, children
        self.size = sum([child.size for child in children])
        self.is_scored = any(child.is_scored for child in children)

    def matches(self) -> Array:
        if len(self.children) == 1:
            return self.children[0].matches()
        if not self.children:
            return NO_IDS
        parts, count = [NO_IDS], 0
        for child in self.children:
            parts.append(child.matches())
            count += len(parts[-1])
            if count > 4 * len(self.context.documents):  # limits the memory of duplicates
                parts, count = [self.context.distinct(np.concatenate(parts))], 0
        return self.context.distinct(np.concatenate(parts))

    def test(self, ids: Array) -> Array:
        if self.size < len(ids):
            return super().test(ids)
        if len(self.children) == 1:
            return self.children[0].test(ids)
        self.context.charge(len(self.children) * len(ids) / 4)
        matching = np.zeros(len(ids), bool)
        for child in self.children:
            matching |= child.test(ids)
        return matching

    def scores(self, ids: Array) -> Array:
        totals = np.zeros(len(ids))
        for child in self.children:
            if child.is_scored and self.context.scorer == "DISMAX":  # the best one counts
                self.context.charge(3 * len(ids))
                child.add_scores(ids, own := np.zeros(len(ids)))
                totals = np.maximum(totals, own)
            elif child.is_scored:
                child.add_scores(ids, totals)
        return totals


class Complement(Condition):
    def __init__(self, context: Context, child: Condition) -> None:
        self.context, self._child, self.size = context, child, len(context.documents)

    def test(self, ids: Array) -> Array:
        self.context.charge(3 * len(ids))
        return ~self._child.test(ids)


class Boost(Among):
    """Matches every document, and scores those that match its child."""

    def __init__(self, context: Context, child: Condition) -> None:
        super().__init__(context, context.documents)
        self._child, self.is_scored = child, child.is_scored

    def scores(self, ids: Array) -> Array:
        totals = np.zeros(len(ids))
        self._child.add_scores(ids, totals)
        return totals
