"""Selects one page of the matches without sorting them all. Ties are broken by key."""

from collections.abc import Callable
from typing import Any, Final

import numpy as np

from respkv.data.search.index.matching import Context
from respkv.data.search.index.structures.columns import Array
from respkv.data.search.index.structures.dictionary import Dictionary

# Maps documents to numbers that sort in their order, and compare only with those of the same call.
Criterion = Callable[[Array], Array]

_SORTED_WHOLE_MAX: Final = 24


def descending(criterion: Criterion) -> Criterion:
    return lambda ids: -criterion(ids)


def by_values(context: Context, members: Array, values: Array) -> Criterion:
    """Return the criterion that gives `values` for `members`, which is sorted."""
    return lambda ids: values if ids is members else values[context.positions(members, ids)]


def select_page(
    context: Context, keys: Dictionary, ids: Array, criteria: list[Criterion], start: int, stop: int
) -> list[int]:
    """Return the documents at positions `start` to `stop` in the order of the criteria."""
    stop = min(stop, len(ids))
    if start >= stop:
        return []
    if len(ids) <= max(_SORTED_WHOLE_MAX, stop - start):
        return _sort(context, keys, ids, criteria)[start:stop]
    context.charge(20 * len(ids))
    ranks = criteria[0](ids) if criteria else keys.coarse_ranks(ids)
    high = nth_smallest(ranks, stop - 1)
    if start:
        kept = ranks >= nth_smallest(ranks, start)
        skipped = len(ids) - int(np.count_nonzero(kept))
        ids, ranks, start, stop = ids[kept], ranks[kept], start - skipped, stop - skipped
    first = ids[ranks <= high]
    if not criteria or len(first) <= _SORTED_WHOLE_MAX + stop - start:
        return _sort(context, keys, first, criteria)[start:stop]
    # Any number of documents may tie at either end of the page. The next criterion selects there.
    low = ranks.min()
    page = select_page(context, keys, ids[ranks == low], criteria[1:], start, stop)
    if low < high:
        page += _sort(context, keys, ids[(low < ranks) & (ranks < high)], criteria)
        lacking = stop - start - len(page)
        page += select_page(context, keys, ids[ranks == high], criteria[1:], 0, lacking)
    return page


def nth_smallest(values: Array, position: int) -> Any:
    values = values.copy()
    values.partition(position)
    return values.item(position)


def _sort(context: Context, keys: Dictionary, ids: Array, criteria: list[Criterion]) -> list[int]:
    context.charge(len(ids) * (1200 + 600 * len(criteria)))
    listed: list[int] = ids.tolist()
    if len(listed) < 2:
        return listed
    order = keys.order_of(listed)
    for criterion in criteria[::-1]:
        order.sort(key=criterion(ids).tolist().__getitem__)
    return [listed[at] for at in order]
