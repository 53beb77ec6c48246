"""The log index at which each recent term began, like PostgreSQL's timeline history.

A snapshot replaces the entries by which Raft compares two logs. This tells its receiver whether
the snapshot continues the entries that the receiver knows to be committed.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final

from respkv.base.semantics import TERM_HISTORY_SEMANTICS

TERMS_MAX: Final = 256
_START: Final = Struct("<QQ")


class TermHistory:
    """The last `TERMS_MAX` terms, without a gap, each with the first index known to have it."""

    def __init__(self) -> None:
        self._starts: list[tuple[int, int]] = []

    def note(self, term: int, index: int, semantics: int) -> None:
        """Note one of Raft's own entries, as which each term begins."""
        starts = self._starts
        # Once begun, it goes on: a later leader may not have learnt of the upgrade yet.
        is_new = term != starts[-1][0] if starts else semantics >= TERM_HISTORY_SEMANTICS
        if is_new:
            starts.append((term, index))
            del starts[:-TERMS_MAX]

    def term_at(self, index: int) -> int:
        """Return the term of an applied entry; 0 if that precedes the history."""
        return next((term for term, first in reversed(self._starts) if first <= index), 0)

    def dump(self) -> Iterator[bytes]:
        """Return the snapshot chunk, unless the history is empty."""
        if self._starts:
            yield b"A" + b"".join([_START.pack(*start) for start in self._starts])

    def load(self, chunk: bytes) -> None:
        """Adopt a result of `dump`."""
        self._starts = list(_START.iter_unpack(chunk[1:]))
