"""Scores as C's strtod reads them, and the ranges by score, text and rank of ZRANGE."""

import re
from math import inf, isinf, isnan
from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.errors import CommandError, NotAFloat
from respkv.keyspace.types.zset import ZSet
from respkv.wire.digits import short_number

_HEX: Final = re.compile(
    rb"[ \t-\r]*[+-]?0x(?:[0-9a-f]+\.?[0-9a-f]*|\.[0-9a-f]+)(?:p[+-]?[0-9]+)?", re.IGNORECASE
)
_ZERO: Final = re.compile(rb"[+-]?(?:0x)?[0.]+(?:[ep].*)?", re.IGNORECASE)
DIGITS_MAX: Final = 300  # a whole number with fewer digits cannot overflow
SPACE: Final = 32  # float() strips no character above this one


def parse_score(text: bytes) -> float:
    """Return a score as Redis' string2d reads it.

    Raises:
        NotAFloat: it is not a number, or one that overflows or becomes 0.
    """
    whole = short_number(text)
    if whole >= 0:  # true for most scores, and saves 0.3 us of 0.5
        return float(whole)
    number = in_range(text) if text and text[0] > SPACE else None
    if number is None:
        raise NotAFloat
    return number


def parse_scores(texts: list[bytes]) -> list[float]:
    """Return `parse_score` of each text."""
    sizes = set(map(len, texts))
    if 0 not in sizes and max(sizes, default=0) < DIGITS_MAX and b"".join(texts).isdigit():
        return list(map(float, texts))
    return list(map(parse_score, texts))


def in_range(text: bytes) -> float | None:
    """Return the number as `strtod` does, but None if it overflows or becomes 0."""
    number = strtod(text)
    if number is None:
        return None
    if number == 0.0:
        return number if text == b"0" or _ZERO.fullmatch(text) else None
    return None if isinf(number) and b"n" not in text.lower() else number


def strtod(text: bytes) -> float | None:
    """Return the number if all of `text` is one, else None; also None for NaN."""
    try:
        number = float(text)
    except ValueError:
        return _hexadecimal(text)
    return None if text[-1] <= SPACE or b"_" in text or isnan(number) else number


def _hexadecimal(text: bytes) -> float | None:
    if not _HEX.fullmatch(text):
        return None
    try:
        return float.fromhex(text.decode())
    except OverflowError:
        return -inf if b"-" in text.partition(b"0")[0] else inf


class Range:
    """The range that a command asks for, to be turned into ranks of a sorted set."""

    def ranks(self, zset: ZSet) -> tuple[int, int]:
        """Return start and stop: ranks start <= rank < stop are in the range."""
        raise NotImplementedError


class RankRange(Range):
    """From one rank to another, both included; negative ones count from the end.

    Raises:
        NotAnInteger: one of them is not an integer.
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
    """From one score to another; "(" before a score excludes it.

    Raises:
        CommandError: one of them is not a number.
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
    """From one text to another among equal scores: "[" includes it, "(" does not; or "-" and "+".

    If scores differ, Redis checks the members of a small set one by one. It starts at the first
    member in the range and ends before the next one outside; with `reverse` it does so from the
    end. We do this with sets of any size.

    Raises:
        CommandError: one of them begins with another character.
    """

    def __init__(self, low: bytes, high: bytes, reverse: bool = False) -> None:
        self.low: bytes = _lex_bound(low)
        self.high: bytes = _lex_bound(high)
        self.reverse = reverse

    def ranks(self, zset: ZSet) -> tuple[int, int]:
        last = len(zset) - 1
        if zset.order.slice(0, 1)[0][0] != zset.order.slice(last, last + 1)[0][0]:
            return self._ranks_one_by_one(zset.order.members(0, last + 1))
        return self.ranks_of_equal_scores(zset)

    def ranks_of_equal_scores(self, zset: ZSet) -> tuple[int, int]:
        """Return the range if all scores are equal; semantics 3 used this for all sets."""
        last = len(zset) - 1
        return self._rank(zset, self.low, 0, b"("), self._rank(zset, self.high, last, b"[")

    def _ranks_one_by_one(self, members: list[bytes]) -> tuple[int, int]:
        size = len(members)
        if not (self._is_above(members[-1]) and self._is_below(members[0])):
            return 0, 0  # Redis checks these two first
        ranks = range(size)
        if self.reverse:
            last = next(rank for rank in reversed(ranks) if self._is_below(members[rank]))
            downwards = range(last, -1, -1)
            return next(
                (at + 1 for at in downwards if not self._is_above(members[at])), 0
            ), last + 1
        first = next(rank for rank in ranks if self._is_above(members[rank]))
        upwards = range(first, size)
        return first, next((at for at in upwards if not self._is_below(members[at])), size)

    def _is_above(self, member: bytes) -> bool:
        kind, bound = self.low[:1], self.low[1:]
        return (
            kind == b"-" or (kind == b"[" and member >= bound) or (kind == b"(" and member > bound)
        )

    def _is_below(self, member: bytes) -> bool:
        kind, bound = self.high[:1], self.high[1:]
        return (
            kind == b"+" or (kind == b"[" and member <= bound) or (kind == b"(" and member < bound)
        )

    def _rank(self, zset: ZSet, bound: bytes, nearest: int, past: bytes) -> int:
        kind = bound[:1]
        if kind == b"-":
            return 0
        if kind == b"+":
            return len(zset)
        score = zset.order.slice(nearest, nearest + 1)[0][0]
        return zset.order.rank_of_text(score, bound[1:], kind == past)


def _bound(text: bytes) -> float:
    """Return a score as plain strtod reads it: up to a zero byte; an empty text is 0."""
    text = text.partition(b"\0")[0]
    number = strtod(text) if text else 0.0
    if number is None:
        raise CommandError(b"ERR min or max is not a float")
    return number


def _lex_bound(text: bytes) -> bytes:
    kind = text[:1]
    if kind in (b"[", b"("):
        return text
    if kind in (b"-", b"+") and text[1:2] in (b"", b"\0"):
        return kind
    raise CommandError(b"ERR min or max not valid string range item")
