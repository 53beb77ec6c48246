"""Finds which of many glob patterns match a channel, and tries only a few of them.

A pattern only matches channels that begin with its own beginning, the text before its first special
character. Patterns are indexed by their beginnings. A channel is looked up once for each length
that a beginning has, and only the patterns found are tried.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.commands.common.glob import check_length, matcher, matches_pieces

BEGINNING_BYTES_MAX: Final = 32  # that many lookups at most


class PatternIndex:
    """A set of patterns."""

    def __init__(self) -> None:
        self._by_beginning: dict[bytes, dict[bytes, Callable[[bytes], object]]] = {}
        self._lengths: dict[int, int] = {}  # of beginnings, and how many of that length there are

    def add(self, pattern: bytes) -> None:
        """Add a pattern that is not there yet.

        Raises:
            CommandError: it is too long; see `channel_matcher`.
        """
        matches = channel_matcher(pattern)
        beginning = _beginning(pattern)
        patterns = self._by_beginning.get(beginning)
        if patterns is None:
            patterns = self._by_beginning[beginning] = {}
            self._lengths[len(beginning)] = self._lengths.get(len(beginning), 0) + 1
        patterns[pattern] = matches

    def remove(self, pattern: bytes) -> None:
        """Remove one that is there."""
        beginning = _beginning(pattern)
        patterns = self._by_beginning[beginning]
        del patterns[pattern]
        if not patterns:
            del self._by_beginning[beginning]
            left = self._lengths[len(beginning)] - 1
            if left:
                self._lengths[len(beginning)] = left
            else:
                del self._lengths[len(beginning)]

    def matching(self, channel: bytes) -> list[bytes]:
        """Return the patterns that match, in no particular order."""
        found: list[bytes] = []
        for length in self._lengths:
            patterns = self._by_beginning.get(channel[:length])
            if patterns is not None and length <= len(channel):
                found += [pattern for pattern, matches in patterns.items() if matches(channel)]
        return found


def _beginning(pattern: bytes) -> bytes:
    for position, byte in enumerate(pattern[:BEGINNING_BYTES_MAX]):
        if byte in b"*?[\\":
            return pattern[:position]
    return pattern[:BEGINNING_BYTES_MAX]


def channel_matcher(pattern: bytes) -> Callable[[bytes], object]:
    """Return a function that is true of the channels `pattern` matches.

    The pattern `*` does not match the empty channel, though KEYS and SCAN take it for all keys.
    Nearly all patterns have no special characters but stars. They need no regular expression, whose
    compilation takes 100 us and more.

    Raises:
        CommandError: the pattern is too long.
    """
    if any([special in pattern for special in (b"?", b"[", b"\\")]):
        return matcher(pattern)
    check_length(pattern)
    if b"*" not in pattern:
        return pattern.__eq__
    first, *middle, last = pattern.split(b"*")
    if not any(middle) and not last:
        return lambda channel: channel.startswith(first) and channel != b""
    return partial(matches_pieces, first, [piece for piece in middle if piece], last)
