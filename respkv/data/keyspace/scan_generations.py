"""Counts the changes after which a scan's position says nothing about what it has visited.

A scan walks down the positions, so it finds everything whose position never rises. A cursor carries
the *generation* of its database or key, which each change that can raise a position increments.

The counters are replicated state, so a cursor is valid on every node and after a restart. They
therefore follow only from the log, and never from the form or the cache that a value is in.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final
from zlib import crc32

GENERATIONS: Final = 1021  # a prime, so that no round number of changes goes unnoticed
ONE_PAGE_MAX: Final = 128  # elements; a scan returns that many at once, and so needs no generation
KEY_COUNTERS: Final = 4096  # which the keys share
REMOVED_MAX: Final = 1024  # elements of a key that are remembered by name
TRIMMED_BYTES_MAX: Final = 4 << 20  # of the names that one trim may keep in memory for that
_COUNTER: Final = Struct("<iH")


class ScanGenerations:
    """The counters that are not 0. A database's has a negative number."""

    def __init__(self) -> None:
        self.counters: dict[int, int] = {}
        self.removed: dict[bytes, set[bytes] | None] = {}  # by the current entry; None: any
        self.has_flush = False  # the current entry has flushed a database

    def of_database(self, db: int) -> int:
        """Return the generation of a database's keys."""
        return self.counters.get(-1 - db, 0)

    def of_key(self, db: int, key: bytes) -> int:
        """Return the generation of a value's elements."""
        own = self.counters.get(crc32(key) % KEY_COUNTERS, 0)
        return (own + self.of_database(db)) % GENERATIONS

    def database_replaced(self, db: int) -> None:
        """Note that the keys of a database may have any positions now."""
        self._increment(-1 - db)

    def database_emptied(self, db: int) -> None:
        """Note that no key has outlasted the current entry, so cursors may be plain again."""
        self.counters.pop(-1 - db, None)

    def value_replaced(self, key: bytes) -> None:
        """Note that the elements of a value may have any positions now."""
        self._increment(crc32(key) % KEY_COUNTERS)
        self.removed.pop(key, None)

    def elements_removed(self, key: bytes, names: list[bytes] | None) -> None:
        """Note a removal from a value that keeps more than a page; None: of unknown elements."""
        if key not in self.removed:
            self.removed[key] = set()
        known = self.removed[key]
        if known is None or names is None or len(known) + len(names) > REMOVED_MAX:
            self.removed[key] = None
        else:
            for name in names:  # usually one, for which `update` takes five times as long
                known.add(name)

    def elements_added(self, key: bytes, size_before: int, names: list[bytes]) -> None:
        """Note an addition to a value that then has more than a page.

        An element that one entry removes and adds again may have been absent for no client. A value
        that outgrows one page may have replaced a larger one.
        """
        if size_before <= ONE_PAGE_MAX:
            self.value_replaced(key)
        elif key in self.removed:
            known = self.removed[key]
            if known is None or not known.isdisjoint(names):
                self._increment(crc32(key) % KEY_COUNTERS)

    def _increment(self, number: int) -> None:
        self.counters[number] = (self.counters.get(number, 0) + 1) % GENERATIONS

    def dump(self) -> Iterator[bytes]:
        """Yield the chunk of the counters, if there are any."""
        if self.counters:
            yield b"Y" + b"".join([_COUNTER.pack(*each) for each in sorted(self.counters.items())])

    def load(self, chunk: bytes) -> None:
        """Undo `dump`."""
        self.counters = dict(_COUNTER.iter_unpack(chunk[1:]))
