"""Score parsing compatible with C's strtod, and sorted set ranges by rank, score and lex order."""

import re
from math import inf, isinf, isnan
from typing import Final

from respkv.base.digits import short_number
from respkv.base.errors import CommandError, NotAFloat
from respkv.data.commands.arguments import parse_int64
from respkv.data.keyspace.types.indexed_set import BULK
from respkv.data.keyspace.types.zset import ZSet
from respkv.data.keyspace.types.zset_index import ScoreOrder

_HEX: Final = re.compile(
    rb"[ \t-\r]*[+-]?0x(?:[0-9a-f]+\.?[0-9a-f]*|\.[0-9a-f]+)(?:p[+-]?[0-9]+)?", re.IGNORECASE
)
_ZERO: Final = re.compile(rb"[+-]?(?:0x)?[0.]+(?:[ep].*)?", re.IGNORECASE)
DIGITS_MAX: Final = 300  # an integer with fewer digits cannot overflow
LEX_SCANNED: Final = 64  # members at a time
SPACE: Final = 32  # float() strips no character above this one


def parse_score(raw: bytes) -> float:
    """Parse a score as Redis' string2d does.

    Raises:
        NotAFloat: `raw` is not a number, or the number overflows or underflows to 0.
    """
    whole = short_number(raw)
    if whole >= 0:  # fast path for most scores: saves 0.3 us of 0.5
        return float(whole)
    number = in_range(raw) if raw and raw[0] > SPACE else None
    if number is None:
        raise NotAFloat
    return number


def parse_scores(arguments: list[bytes]) -> list[float]:
    """Parse many scores, with a fast path for plain integers."""
    if len(arguments) >= BULK:
        sizes = set(map(len, arguments))
        if 0 not in sizes and max(sizes) < DIGITS_MAX and b"".join(arguments).isdigit():
            return list(map(float, arguments))
    return [parse_score(raw) for raw in arguments]


def in_range(raw: bytes) -> float | None:
    """Parse a number as `strtod` does, but return None on overflow or underflow to 0."""
    number = strtod(raw)
    if number is None:
        return None
    if number == 0.0:
        return number if raw == b"0" or _ZERO.fullmatch(raw) else None
    return None if isinf(number) and b"n" not in raw.lower() else number


def strtod(raw: bytes) -> float | None:
    """Parse all of `raw` as a double; return None if it is not a number, or is NaN."""
    try:
        number = float(raw)
    except ValueError:
        return _hexadecimal(raw)
    return None if raw[-1] <= SPACE or b"_" in raw or isnan(number) else number


def _hexadecimal(raw: bytes) -> float | None:
    if not _HEX.fullmatch(raw):
        return None
    try:
        return float.fromhex(raw.decode())
    except OverflowError:
        return -inf if b"-" in raw.partition(b"0")[0] else inf


class Range:
    """A range argument of a sorted set command, which resolves to an interval of ranks."""

    def ranks(self, zset: ZSet) -> tuple[int, int]:
        """Return (start, stop) such that the ranks start <= rank < stop are in the range."""
        raise NotImplementedError


class RankRange(Range):
    """An inclusive range of ranks; negative ranks count from the end.

    Raises:
        NotAnInteger: a bound is not an integer.
    """

    def __init__(self, first: bytes, last: bytes, reverse: bool) -> None:
        self.first: int = parse_int64(first)
        self.last: int = parse_int64(last)
        self.reverse = reverse

    def ranks(self, zset: ZSet) -> tuple[int, int]:
        size = len(zset)
        first = max(self.first + size, 0) if self.first < 0 else self.first
        last = self.last + size if self.last < 0 else min(self.last, size - 1)
        if first > last:
            return 0, 0
        if self.reverse:
            return size - 1 - last, size - first
        return first, last + 1


class ScoreRange(Range):
    """A range of scores; a bound that starts with "(" is exclusive.

    Raises:
        CommandError: a bound is not a number.
    """

    def __init__(self, low: bytes, high: bytes) -> None:
        self.low_open: bool = low[:1] == b"("
        self.high_open: bool = high[:1] == b"("
        self.low: float = _bound(low[1:] if self.low_open else low)
        self.high: float = _bound(high[1:] if self.high_open else high)

    def ranks(self, zset: ZSet) -> tuple[int, int]:
        start = zset.order.rank_of_score(self.low, self.low_open)
        return start, zset.order.rank_of_score(self.high, not self.high_open)


class LexRange(Range):
    """A lexicographic range of members: "[" is inclusive, "(" exclusive, "-" and "+" unbounded.

    The range is well defined only if all scores are equal. If they differ, Redis scans a small
    sorted set linearly: from the first member in the range up to the next one outside it, backwards
    with `reverse`. We do the same for sorted sets of any size, and bisect among equal scores.
    Unless `needed` is negative, that scan ends after so many members of the range.

    Raises:
        CommandError: a bound starts with another character.
    """

    def __init__(self, low: bytes, high: bytes, reverse: bool = False, needed: int = -1) -> None:
        self._needed = needed
        self.low: bytes = _lex_bound(low)
        self.high: bytes = _lex_bound(high)
        self.reverse = reverse

    def ranks(self, zset: ZSet) -> tuple[int, int]:
        last = len(zset) - 1
        if zset.order.scores(0, 1)[0] != zset.order.scores(last, last + 1)[0]:
            return self._ranks_by_scan(zset.order, last + 1)
        return self.ranks_of_equal_scores(zset)

    def ranks_of_equal_scores(self, zset: ZSet) -> tuple[int, int]:
        """Return the ranks, assuming equal scores. Up to semantics 3, all sets were treated so."""
        last = len(zset) - 1
        return self._rank(zset, self.low, 0, b"("), self._rank(zset, self.high, last, b"[")

    def _ranks_by_scan(self, order: ScoreOrder, size: int) -> tuple[int, int]:
        low, high = _LexBound(order, self.low, b"("), _LexBound(order, self.high, b"[")
        if low.scan_up(size - 1, size) == size or not high.scan_up(0, 1):
            return 0, 0  # Redis checks both ends first
        needed = size if self._needed < 0 else self._needed
        if self.reverse:
            stop = high.scan_down(0, size)
            return low.scan_down(max(stop - needed, 0), stop), stop
        start = low.scan_up(0, size)
        return start, high.scan_up(start, min(start + needed, size))

    def _rank(self, zset: ZSet, bound: bytes, nearest: int, past: bytes) -> int:
        kind = bound[:1]
        if kind == b"-":
            return 0
        if kind == b"+":
            return len(zset)
        score = zset.order.scores(nearest, nearest + 1)[0]
        return zset.order.rank_of_member(score, bound[1:], kind == past)


class _LexBound:
    """A bound among members of different scores. If its kind is `past`, an equal one is before it."""

    def __init__(self, order: ScoreOrder, bound: bytes, past: bytes) -> None:
        self._order = order
        self._kind: bytes = bound[:1]
        self._lowest: bytes = bound[1:] + (b"\0" if self._kind == past else b"")  # that is after it

    def scan_up(self, start: int, stop: int) -> int:
        """Return the first of these ranks that is after the bound, or else `stop`."""
        while start < stop and self._kind != b"+":
            for member in self._order.members(start, min(start + LEX_SCANNED, stop)):
                if member >= self._lowest:
                    return start
                start += 1
            start = self._among_ties_of(start - 1)
        return stop

    def scan_down(self, start: int, stop: int) -> int:
        """Return the rank above the last of these that is before the bound, or else `start`."""
        while start < stop and self._kind != b"-":
            for member in self._order.members(max(stop - LEX_SCANNED, start), stop, True):
                if member < self._lowest or self._kind == b"+":
                    return stop
                stop -= 1
            stop = self._among_ties_of(stop)
        return start

    def _among_ties_of(self, rank: int) -> int:
        score = self._order.scores(rank, rank + 1)[0]
        return self._order.rank_of_member(score, self._lowest, False)


def _bound(raw: bytes) -> float:
    """Parse a score bound as plain strtod does: up to the first NUL byte; "" is 0."""
    whole = short_number(raw)
    if whole >= 0:
        return float(whole)
    raw = raw.partition(b"\0")[0]
    number = strtod(raw) if raw else 0.0
    if number is None:
        raise CommandError(b"ERR min or max is not a float")
    return number


def _lex_bound(raw: bytes) -> bytes:
    kind = raw[:1]
    if kind in (b"[", b"("):
        return raw
    if kind in (b"-", b"+") and raw[1:2] in (b"", b"\0"):
        return kind
    raise CommandError(b"ERR min or max not valid string range item")
