"""Chooses among equally distant members as Valkey and Redis do when COUNT truncates a result.

Both use an unstable quicksort that skips the parts beyond COUNT, so only the same pivots and swaps
give the same members. They are those of Bentley and McIlroy, "Engineering a Sort Function" (1993).
"""

from typing import Final

from respkv.base.steps import Steps
from respkv.data.commands.geo.area import Match

STABLE_MAX: Final = 6  # so many items are sorted by insertion
MEDIAN_OF_THREE_MAX: Final = 40  # more get the median of three medians as their pivot
STEP_ITEMS: Final = 1_024


def has_ties(ordered: list[Match]) -> Steps[bool]:
    """Return whether any neighbours are equally distant."""
    for start in range(0, len(ordered), STEP_ITEMS):
        some = ordered[start : start + STEP_ITEMS + 1]
        if len({match[0] for match in some}) < len(some):
            return True
        if len(some) > STEP_ITEMS:
            yield 0
    return False


def partly_sorted(found: list[Match], count: int, reverse: bool) -> Steps[list[Match]]:
    """Return the first `count` matches by distance. `found` is in scan order, and gets shuffled."""
    sign = -1.0 if reverse else 1.0
    parts = [(0, len(found))]
    while parts:
        start, end = parts.pop()
        if start >= count:
            continue
        if end - start <= STABLE_MAX:
            found[start:end] = sorted(found[start:end], key=lambda match: sign * match[0])
        else:
            _swap(found, start, _pivot(found, sign, start, end))
            before, after = yield from _partition(found, sign, start, end)
            parts += [(start, start + before), (end - after, end)]
            yield 0
    return found[:count]


def _pivot(found: list[Match], sign: float, start: int, end: int) -> int:
    size = end - start
    middle, last, gap = start + size // 2, end - 1, size // 8
    if size == STABLE_MAX + 1:
        return middle
    if size <= MEDIAN_OF_THREE_MAX:
        return _median(found, sign, [start, middle, last])
    centers = [start + gap, middle, last - gap]
    return _median(found, sign, [_median(found, sign, [at - gap, at, at + gap]) for at in centers])


def _median(found: list[Match], sign: float, three: list[int]) -> int:
    a, b, c = [sign * found[at][0] for at in three]
    if a < b < c or a >= b > c:
        return three[1]
    return three[2] if (a < b) == (a < c) else three[0]


def _partition(found: list[Match], sign: float, start: int, end: int) -> Steps[tuple[int, int]]:
    """Divide a part around its first item; return how many items come before and after its equals.

    The equals gather at both ends, and move to the middle at last.
    """
    pivot = sign * found[start][0]
    low_equal = low = start + 1
    high_equal = high = end - 1
    while low <= high:
        if not (high - low + 1) % STEP_ITEMS:
            yield 0
        if (value := sign * found[low][0]) <= pivot:
            if value == pivot:
                _swap(found, low_equal, low)
                low_equal += 1
            low += 1
        elif (value := sign * found[high][0]) >= pivot:
            if value == pivot:
                _swap(found, high, high_equal)
                high_equal -= 1
            high -= 1
        else:
            _swap(found, low, high)
            low, high = low + 1, high - 1
    before, after = low - low_equal, high_equal - high
    yield from _swap_ends(found, start, low, min(low_equal - start, before))
    yield from _swap_ends(found, low, end, min(end - 1 - high_equal, after))
    return before, after


def _swap_ends(found: list[Match], start: int, end: int, count: int) -> Steps[None]:
    for offset in range(count):
        _swap(found, start + offset, end - count + offset)
        if offset % STEP_ITEMS == STEP_ITEMS - 1:
            yield 0


def _swap(found: list[Match], one: int, other: int) -> None:
    found[one], found[other] = found[other], found[one]
