"""Incremental key lookups for SORT's BY and GET, consistent as of a single point in time.

Other clients write between the steps. Lookups whose result may have changed are repeated, in rounds
that normally get shorter. The last round does not yield, so all results are valid as of that round.
"""

from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.commands.generic.sort_keys import Pattern
from respkv.data.keyspace.context import READING
from respkv.data.keyspace.keyspace import Keyspace

STEP_LOOKUPS: Final = 500
LAST_LOOKUPS: Final = 5_000  # the most lookups in the last round
# After this many rounds, all lookups are repeated without yielding, however long that takes.
ROUNDS_MAX: Final = 10


class ReadContext:
    """Sets up the shared keyspace for one step of an incremental read; keys expire by log time.

    The previous state is restored on exit, because the steps may also run back to back while a log
    entry is being applied.
    """

    def __init__(self, keyspace: Keyspace, db: int) -> None:
        self._keyspace = keyspace
        self._db = db
        self._saved = (0, 0, 0)  # the mode, leader_ms, db_index

    def __enter__(self) -> None:
        keyspace = self._keyspace
        self._saved = keyspace.context.enter(READING), keyspace.context.leader_ms, keyspace.db_index
        keyspace.context.leader_ms = keyspace.now_ms
        keyspace.select(self._db)

    def __exit__(self, *_: object) -> None:
        outer, leader_ms, db = self._saved
        self._keyspace.context.leave(outer)
        self._keyspace.context.leader_ms = leader_ms
        self._keyspace.select(db)


class Lookups:
    """Resolves `patterns` for each of `elements`; `found` holds one list per pattern.

    `source` is the key that the elements were copied from, with its modification counter at that
    time. Large lists are added to `held`, to be freed lazily.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        db: int,
        source: tuple[bytes, int],
        elements: list[bytes],
        patterns: list[Pattern],
        held: list[list[Any]],
    ) -> None:
        self.found: list[list[bytes | None]] = []
        self._keyspace = keyspace
        self._db = db
        self._source = source
        self._elements = elements
        self._patterns = patterns
        self._held = held
        # Lookup IDs by the index of their key's modification counter. A lookup's ID is
        # element position * len(patterns) + pattern number.
        self._by_counter: dict[int, list[int]] = {}
        self._volatile: list[int] = []  # lookups whose key or its fields will expire
        held.append(self._volatile)

    def steps(self) -> Steps[bool]:
        """Fill `found`; return False if the source key changed, which makes the results invalid."""
        keyspace = self._keyspace
        counters = list(keyspace.counters)
        for number, pattern in enumerate(self._patterns):
            if pattern.is_element:
                self.found.append(list(self._elements))
            elif pattern.is_fixed:
                self.found.append([None] * len(self._elements))
            else:
                yield from self._first_round(number, pattern)
        for _ in range(ROUNDS_MAX):
            if not self._by_counter:
                return True
            if not self._is_source_unchanged():
                return False
            stale = self._changed_since(counters)
            if len(stale) <= LAST_LOOKUPS:
                self._repeat(stale)
                return True
            counters = list(keyspace.counters)
            for start in range(0, len(stale), STEP_LOOKUPS):
                self._repeat(stale[start : start + STEP_LOOKUPS])
                yield 0
        for lookup_ids in self._by_counter.values():
            self._repeat(lookup_ids)
        return self._is_source_unchanged()

    def _is_source_unchanged(self) -> bool:
        key, counter = self._source
        with ReadContext(self._keyspace, self._db):
            exists = self._keyspace.contains(key)  # expiry is a change too
        return exists and self._keyspace.counter(self._db, key) == counter

    def _first_round(self, number: int, pattern: Pattern) -> Steps[None]:
        keyspace = self._keyspace
        by_counter = self._by_counter
        found: list[bytes | None] = []
        self.found.append(found)
        for start in range(0, len(self._elements), STEP_LOOKUPS):
            with ReadContext(keyspace, self._db):
                for element in self._elements[start : start + STEP_LOOKUPS]:
                    key = pattern.key_of(element)
                    lookup_id = len(found) * len(self._patterns) + number
                    counter = keyspace.counter_number(key)
                    lookup_ids = by_counter.get(counter)
                    if lookup_ids is None:
                        lookup_ids = by_counter[counter] = []
                        self._held.append(lookup_ids)
                    lookup_ids.append(lookup_id)
                    found.append(self._lookup(pattern, element, lookup_id))
            yield 0

    def _changed_since(self, counters: list[int]) -> list[int]:
        """Return the lookups that may be stale, given an earlier copy of the counters."""
        stale, self._volatile = self._volatile, []  # `_lookup` adds them again
        self._held.append(self._volatile)
        for number, before in enumerate(counters):
            if self._keyspace.counters[number] != before:
                stale += self._by_counter.get(number, ())
        return stale

    def _repeat(self, lookup_ids: list[int]) -> None:
        with ReadContext(self._keyspace, self._db):
            for lookup_id in lookup_ids:
                at, number = divmod(lookup_id, len(self._patterns))
                pattern, element = self._patterns[number], self._elements[at]
                self.found[number][at] = self._lookup(pattern, element, lookup_id)

    def _lookup(self, pattern: Pattern, element: bytes, lookup_id: int) -> bytes | None:
        database = self._keyspace.databases[self._db]
        if database.next_expiry_ms(pattern.key_of(element), self._keyspace.now_ms) >= 0:
            self._volatile.append(lookup_id)
        return pattern.lookup(self._keyspace, element)
