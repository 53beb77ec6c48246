"""Looks up many keys in steps, as they are at one moment: for BY and GET of SORT.

Other clients write between the steps. Lookups whose result may have changed are repeated, in rounds
that get shorter and shorter. The last round is a single step, so all results are as of that moment.
"""

from typing import Any, Final

from respkv.commands.generic.sort_keys import Pattern
from respkv.keyspace.keyspace import Keyspace
from respkv.steps import Steps

STEP_LOOKUPS: Final = 500
LAST_LOOKUPS: Final = 5_000  # in the last round
ROUNDS_MAX: Final = 10  # then all keys are looked up in a single step, however long that takes


class ReadingOn:
    """Allows reads for one step, though others use the keyspace too; keys expire by log time.

    It restores the keyspace afterwards, since all steps may run at once within an entry's command.
    """

    def __init__(self, keyspace: Keyspace, db: int) -> None:
        self._keyspace = keyspace
        self._db = db
        self._before = (False, 0, 0)  # whether it was applying, the leader's clock, the database

    def __enter__(self) -> None:
        keyspace = self._keyspace
        self._before = keyspace.applying, keyspace.leader_ms, keyspace.db_index
        keyspace.applying = False
        keyspace.leader_ms = keyspace.now_ms
        keyspace.select(self._db)

    def __exit__(self, *_: object) -> None:
        applying, leader_ms, db = self._before
        self._keyspace.applying = applying
        self._keyspace.leader_ms = leader_ms
        self._keyspace.select(db)


class Lookups:
    """Results of patterns for each of `elements`; `found` has one list for each pattern.

    `source` is the key that holds the elements, with its modification counter at the time when they
    were copied. The longest lists used here are added to `held`.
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
        # Lookups by their key's counter. Each is a number: position * len(patterns) + pattern.
        self._by_counter: dict[int, list[int]] = {}
        self._mortal: list[int] = []  # lookups whose keys may expire
        held.append(self._mortal)

    def steps(self) -> Steps[bool]:
        """Fill `found`; return whether `source` still has these elements at the end."""
        keyspace = self._keyspace
        counters = keyspace.counters.copy()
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
            if not self._has_source():
                return False
            stale = self._changed_since(counters)
            if len(stale) <= LAST_LOOKUPS:
                self._repeat(stale)
                return True
            counters = keyspace.counters.copy()
            for start in range(0, len(stale), STEP_LOOKUPS):
                self._repeat(stale[start : start + STEP_LOOKUPS])
                yield 0
        for places in self._by_counter.values():
            self._repeat(places)
        return self._has_source()

    def _has_source(self) -> bool:
        key, counter = self._source
        with ReadingOn(self._keyspace, self._db):
            is_there = self._keyspace.peek(key) is not None  # an expired key counts as changed, too
        return is_there and self._keyspace.counter(self._db, key) == counter

    def _first_round(self, number: int, pattern: Pattern) -> Steps[None]:
        keyspace = self._keyspace
        by_counter = self._by_counter
        found: list[bytes | None] = []
        self.found.append(found)
        for start in range(0, len(self._elements), STEP_LOOKUPS):
            with ReadingOn(keyspace, self._db):
                for element in self._elements[start : start + STEP_LOOKUPS]:
                    key = pattern.key_of(element)
                    place = len(found) * len(self._patterns) + number
                    counter = keyspace.counter_number(key)
                    places = by_counter.get(counter)
                    if places is None:
                        places = by_counter[counter] = []
                        self._held.append(places)
                    places.append(place)
                    found.append(self._look_up(pattern, element, place))
            yield 0

    def _changed_since(self, counters: list[int]) -> list[int]:
        """Return the lookups whose result may have changed since the counters had these values."""
        stale, self._mortal = self._mortal, []  # the new lookups add them again
        self._held.append(self._mortal)
        for number, before in enumerate(counters):
            if self._keyspace.counters[number] != before:
                stale += self._by_counter.get(number, ())
        return stale

    def _repeat(self, places: list[int]) -> None:
        with ReadingOn(self._keyspace, self._db):
            for place in places:
                at, number = divmod(place, len(self._patterns))
                pattern, element = self._patterns[number], self._elements[at]
                self.found[number][at] = self._look_up(pattern, element, place)

    def _look_up(self, pattern: Pattern, element: bytes, place: int) -> bytes | None:
        if self._keyspace.deadline(pattern.key_of(element)) is not None:
            self._mortal.append(place)
        return pattern.look_up(self._keyspace, element)
