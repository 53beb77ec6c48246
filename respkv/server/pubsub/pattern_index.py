"""An index of glob patterns that matches a channel without trying every pattern.

A pattern matches only channels that start with its literal prefix, the bytes before its first
special character. Patterns are indexed by that prefix. A channel is looked up once for each
distinct prefix length, and only the patterns found are tried.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.data.commands.common.glob import check_length, matcher, matches_pieces

PREFIX_BYTES_MAX: Final = 32  # bounds the number of lookups per channel


class PatternIndex:
    """A set of glob patterns, indexed by literal prefix."""

    def __init__(self) -> None:
        self._by_prefix: dict[bytes, dict[bytes, Callable[[bytes], object]]] = {}
        self._lengths: dict[int, int] = {}  # prefix length → number of such prefixes

    def add(self, pattern: bytes) -> None:
        """Add a pattern that is not in the index yet.

        Raises:
            CommandError: the pattern is too long; see `channel_matcher`.
        """
        matches = channel_matcher(pattern)
        prefix = _literal_prefix(pattern)
        patterns = self._by_prefix.get(prefix)
        if patterns is None:
            patterns = self._by_prefix[prefix] = {}
            self._lengths[len(prefix)] = self._lengths.get(len(prefix), 0) + 1
        patterns[pattern] = matches

    def remove(self, pattern: bytes) -> None:
        """Remove a pattern that is in the index."""
        prefix = _literal_prefix(pattern)
        patterns = self._by_prefix[prefix]
        del patterns[pattern]
        if not patterns:
            del self._by_prefix[prefix]
            left = self._lengths[len(prefix)] - 1
            if left:
                self._lengths[len(prefix)] = left
            else:
                del self._lengths[len(prefix)]

    def matching(self, channel: bytes) -> list[bytes]:
        """Return the patterns that match a channel, in no particular order."""
        found: list[bytes] = []
        for length in self._lengths:
            patterns = self._by_prefix.get(channel[:length])
            if patterns is not None and length <= len(channel):
                found += [pattern for pattern, matches in patterns.items() if matches(channel)]
        return found


def _literal_prefix(pattern: bytes) -> bytes:
    for position, byte in enumerate(pattern[:PREFIX_BYTES_MAX]):
        if byte in b"*?[\\":
            return pattern[:position]
    return pattern[:PREFIX_BYTES_MAX]


def channel_matcher(pattern: bytes) -> Callable[[bytes], object]:
    """Return a predicate for the channels that `pattern` matches.

    The pattern `*` does not match the empty channel, although KEYS and SCAN treat it as matching
    every key. Nearly all patterns have no special character other than `*`. They are matched
    without a regular expression, which takes 100 us or more to compile.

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
