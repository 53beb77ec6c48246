"""Incremental sample sort, in steps of about 1 ms: pivots split the input into small buckets."""

from bisect import bisect_left
from typing import Any, Final

from respkv.base.clock import SeededRng
from respkv.base.steps import Steps

STEP_ITEMS: Final = 1_000
BUCKET_ITEMS: Final = 2_000
SAMPLES: Final = 4  # per pivot
DEPTH_MAX: Final = 8  # recursion limit; a bucket below it is sorted without yielding


def sort_incrementally(
    order: list[int],
    keys: list[Any],
    ties: list[Any] | None,
    descending: bool,
    wanted: tuple[int, int],
) -> Steps[list[int]]:
    """Sort the positions in `order` by `keys`, breaking ties by `ties`, and return them.

    The sort is stable in both directions, like list.sort. Only the `wanted` range of the result is
    guaranteed to be sorted.
    """
    first, end = wanted
    if not descending:
        return (yield from _ascending(order, keys, ties, first, end, 0))
    order.reverse()
    count = len(order)
    sorted_ = yield from _ascending(order, keys, ties, count - end, count - first, 0)
    sorted_.reverse()
    return sorted_


def values_at(column: list[Any], order: list[int], first: int, end: int) -> Steps[list[Any]]:
    """Return the values of `column` at the positions order[first:end]."""
    chosen: list[Any] = []
    for start in range(first, end, STEP_ITEMS):
        positions = order[start : min(start + STEP_ITEMS, end)]
        chosen += [column[position] for position in positions]
        yield 0
    return chosen


def _ascending(
    order: list[int], keys: list[Any], ties: list[Any] | None, first: int, end: int, depth: int
) -> Steps[list[int]]:
    if len(order) <= 2 * BUCKET_ITEMS or depth > DEPTH_MAX:
        if ties is not None:
            order.sort(key=ties.__getitem__)
        order.sort(key=keys.__getitem__)
        yield 0
        return order
    pivots = _pivots(order, keys)
    yield 0
    count = len(pivots)
    between: list[list[int]] = [[] for _ in range(count + 1)]
    equal: list[list[int]] = [[] for _ in range(count)]
    for start in range(0, len(order), STEP_ITEMS):
        for position in order[start : start + STEP_ITEMS]:
            key = keys[position]
            at = bisect_left(pivots, key)
            if at < count and pivots[at] == key:
                equal[at].append(position)
            else:
                between[at].append(position)
        yield 0
    result: list[int] = []
    equal.append([])
    for lower, tied in zip(between, equal, strict=True):
        for bucket, by, then in ((lower, keys, ties), (tied, ties, None)):
            past = len(result)
            if by is not None and past < end and past + len(bucket) > first:
                bucket = yield from _ascending(
                    bucket, by, then, first - past, end - past, depth + 1
                )
            result += bucket
            bucket.clear()
    return result


def _pivots(order: list[int], keys: list[Any]) -> list[Any]:
    """Sample distinct pivots that split the keys into buckets of about BUCKET_ITEMS."""
    rng = SeededRng(len(order))
    buckets = min(len(order) // BUCKET_ITEMS, STEP_ITEMS)
    picked = [keys[order[rng.below(len(order))]] for _ in range(SAMPLES * buckets)]
    picked.sort()
    return list(dict.fromkeys(picked[SAMPLES::SAMPLES]))
