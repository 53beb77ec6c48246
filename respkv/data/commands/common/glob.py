"""Glob matching for KEYS, SCAN and PSUBSCRIBE, compatible with Redis' stringmatchlen.

A pattern compiles to a regular expression that cannot backtrack exponentially. The piece between
two stars matches a fixed number of bytes, so its first match is as good as any later one, and an
atomic group commits to it. The piece after the last star must match at the end of the string.
"""

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final

from respkv.base.errors import CommandError

PATTERN_BYTES_MAX: Final = 64 << 10  # compiling takes about 1 microsecond per byte
CACHED_BYTES_MAX: Final = 1_024
# Limit on the matchers between two stars, since all of them are tried at each byte of the string.
REPEATED_ITEMS_MAX: Final = 256
_ANY: Final = b"."
_NONE: Final = b"(?!)"

Matcher = Callable[[bytes], object]
Piece = list[int | bytes]  # the part between two stars: literal bytes and one-byte regexes


def matcher(pattern: bytes) -> Matcher:
    """Return a predicate that is true for exactly the strings that `pattern` matches.

    Raises:
        CommandError: the pattern is over 64 KiB or too slow to match (Redis has no such limits).
    """
    check_length(pattern)
    if len(pattern) > CACHED_BYTES_MAX:
        return _compile(pattern)
    return _cached(pattern)


def selected(pattern: bytes, matches: Matcher | None, names: list[bytes]) -> list[bytes]:
    """Return the names that pass `matches`, which may be narrower than the pattern; None: all."""
    return names if matches is None else list(filter(matches, _candidates(pattern, names)))


def _candidates(pattern: bytes, names: list[bytes]) -> list[bytes]:
    """Drop the names that lack a literal part of the pattern, far faster than a `matcher` would."""
    if len(pattern) > CACHED_BYTES_MAX:
        return names
    prefix, inner = _literals(pattern)
    if prefix:
        names = [name for name in names if name.startswith(prefix)]
    return [name for name in names if name.find(inner) >= 0] if inner else names


@lru_cache(maxsize=1_024)
def _literals(pattern: bytes) -> tuple[bytes, bytes]:
    """Return the literal bytes with which a pattern begins, and its longest later run of them."""
    runs = [bytearray()]
    for piece in _pieces(pattern):
        for item in piece:
            if isinstance(item, int):
                runs[-1].append(item)
            else:
                runs.append(bytearray())
        runs.append(bytearray())
    return bytes(runs[0]), bytes(max(runs[1:], key=len))


def check_length(pattern: bytes) -> None:
    """Raise a CommandError if the pattern is longer than 64 KiB."""
    if len(pattern) > PATTERN_BYTES_MAX:
        raise CommandError(b"ERR pattern is longer than %d bytes" % PATTERN_BYTES_MAX)


def matches_pieces(first: bytes, middle: list[bytes], last: bytes, string: bytes) -> bool:
    """Return whether `string` matches the literal pieces in order, with a star between each two."""
    at, end = len(first), len(string) - len(last)
    if at > end or not string.startswith(first) or not string.endswith(last):
        return False
    for piece in middle:
        at = string.find(piece, at, end)
        if at < 0:
            return False
        at += len(piece)
    return True


@lru_cache(maxsize=1_024)
def _cached(pattern: bytes) -> Matcher:
    return _compile(pattern)


def _compile(pattern: bytes) -> Matcher:
    if len(pattern) > 1 and not pattern.strip(b"*"):
        return re.compile(b".+", re.DOTALL).fullmatch  # not the empty string, unlike a single star
    pieces = _pieces(pattern)
    if any([len(piece) > REPEATED_ITEMS_MAX for piece in pieces]):
        plain = [bytes([item for item in piece if isinstance(item, int)]) for piece in pieces]
        if list(map(len, plain)) == list(map(len, pieces)):
            if len(plain) == 1:
                return plain[0].__eq__
            return partial(matches_pieces, plain[0], plain[1:-1], plain[-1])
        if any([len(piece) > REPEATED_ITEMS_MAX for piece in pieces[1:-1]]):
            raise CommandError(
                b"ERR pattern with ? or [ has more than %d characters between two stars"
                % REPEATED_ITEMS_MAX
            )
    return re.compile(_joined(pieces), re.DOTALL).fullmatch


def _pieces(pattern: bytes) -> list[Piece]:
    """Split a pattern at its stars; consecutive stars count as one."""
    pieces: list[Piece] = [[]]
    at = 0
    while at < len(pattern):
        byte = pattern[at : at + 1]
        if byte == b"*":
            if pieces[-1] or len(pieces) == 1:
                pieces.append([])
        elif byte == b"?":
            pieces[-1].append(_ANY)
        elif byte == b"[":
            at, members = _bracket(pattern, at + 1)
            pieces[-1].append(members)
        else:
            if byte == b"\\" and at + 1 < len(pattern):
                at += 1
            pieces[-1].append(pattern[at])
        at += 1
    return pieces


def _joined(pieces: list[Piece]) -> bytes:
    """Turn the pieces of `a*b*c` into `a(?>.*?b)(?=.{1}).*+(?<=c)`."""
    expressions = [b"".join(map(_expression, piece)) for piece in pieces]
    if len(pieces) == 1:
        return expressions[0]
    middle = b"".join([b"(?>.*?%b)" % expression for expression in expressions[1:-1]])
    end = b"(?=.{%d}).*+(?<=%b)" % (len(pieces[-1]), expressions[-1]) if pieces[-1] else b".*"
    return expressions[0] + middle + end


def _expression(item: int | bytes) -> bytes:
    return re.escape(bytes((item,))) if isinstance(item, int) else item


def _bracket(pattern: bytes, at: int) -> tuple[int, bytes]:
    """Parse a character class; return its end (the pattern's end if unclosed) and its regex."""
    end = len(pattern)
    negated = at < end and pattern[at] == 0x5E
    if negated:
        at += 1
    members: set[int] = set()
    while at < end:
        if pattern[at] == 0x5C and at + 1 < end:
            at += 1
            members.add(pattern[at])
        elif pattern[at] == 0x5D:
            break
        elif at + 2 < end and pattern[at + 1] == 0x2D:
            low, high = sorted((_signed(pattern[at]), _signed(pattern[at + 2])))
            members.update([byte & 0xFF for byte in range(low, high + 1)])
            at += 2
        else:
            members.add(pattern[at])
        at += 1
    if len(members) in (0, 256):
        return at, _ANY if negated == (not members) else _NONE
    listed = b"".join([b"\\x%02x" % byte for byte in sorted(members)])
    return at, (b"[^" if negated else b"[") + listed + b"]"


def _signed(byte: int) -> int:
    """Return the byte as a signed char, which is how Redis compares the ends of a range."""
    return byte - 256 if byte > 127 else byte
