"""Visits the keys that a database had at one instant, in steps, without copying them."""

import weakref
from collections.abc import Callable
from typing import Final

from respkv.base.errors import TryAgain, drop_frames
from respkv.base.steps import Prefetch, Steps
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.hash import has_only_expired_fields
from respkv.data.keyspace.types.values import Value
from respkv.data.storage.damage import RecordLost
from respkv.data.storage.prefetch import Probe
from respkv.data.storage.store import FileHold

STEP_KEYS: Final = 500
STEP_BYTES: Final = 1 << 20

# Gets a key, its value and whether it has a deadline; returns whether the walk reports the key.
Inspect = Callable[[bytes, Value, bool], bool]


class KeyWalk:
    """Walks down from `end` to `start`, and reports each key exactly once. It caches nothing.

    New keys get positions that are already passed. So only a removal or a swap disturbs the walk,
    and the database announces both. Values are those at the time of the visit.

    The database refers to the walk weakly, so a reply that is dropped needs no cleanup.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        db: int,
        start: int = 0,
        end: int | None = None,
        *,
        expired_before_ms: int = 0,
        inspect: Inspect | None = None,
        needs_values: bool = False,
        skips_lost_names: bool = False,
    ) -> None:
        """Without `needs_values`, `inspect` may get `Unloaded` ones, also for lost values."""
        database = self._database = keyspace.databases[db]
        self._store = keyspace.backing.store
        self.hold: FileHold | None = None  # set by `Database.drop`
        self._start = start
        self._end = database.size() if end is None else end
        self._expired_before_ms = expired_before_ms
        self._checks_expiry = database.may_have_expired(expired_before_ms)
        self._inspect = inspect
        self._needs_values = needs_values
        self._skips_lost_names = skips_lost_names
        self._loss: RecordLost | None = None  # that a removal has met; the next step raises it
        self._found: list[bytes] = []  # not yet reported
        self._skipped: set[int] = set()  # positions ahead, to which a new or visited key has moved
        database.walks.append(weakref.ref(self, database.walks.remove))

    def follow_origins(self) -> None:
        """Make a new walk that of a scan's page, whose bounds are cursors; see `page_positions`."""
        database = self._database
        if database.origins is not None:
            positions = database.page_positions(self._start, self._end)
            self._end = min(self._end, database.size())
            self._skipped = set(range(self._start, self._end)).difference(positions)
            for position in positions:
                if position < self._start:
                    self._visit(position)

    def has_more(self) -> bool:
        """Return whether `step` must be called again."""
        return self._end > self._start or bool(self._found) or self._loss is not None

    def step(self) -> Steps[list[bytes]]:
        """Return the next few keys, perhaps none.

        Raises:
            TryAgain: the keyspace has been replaced or deleted.
            RecordLost: a name or a needed value is lost.
        """
        yield 0
        self._check_open()
        stop = min(max(self._start, self._end - STEP_KEYS), self._end)
        if self._inspect is not None or not self._visit_warm(stop):
            yield from self._probe_and_visit(stop)
        found, self._found = self._found, []
        return found

    def _visit_warm(self, stop: int) -> bool:
        """Walk down to `stop` in one pass; return False if a record needs `_probe_and_visit`."""
        positions = list(range(self._end - 1, stop - 1, -1))
        keys = self._database.cache.warm_keys(positions, STEP_BYTES)
        if keys is None:
            return False
        if self._skipped or self._checks_expiry:
            for position, key in zip(positions, keys, strict=True):
                self._visit(position, key)
        else:
            self._found += keys
        self._end = stop
        return True

    def _probe_and_visit(self, stop: int) -> Steps[None]:
        probe = Probe()
        stop = self._database.probe_range(stop, self._end, STEP_BYTES, probe, self._needs_values)
        if probe.cold:
            yield Prefetch(probe)
            self._check_open()
        stop = min(stop, self._end)
        for position in range(self._end - 1, stop - 1, -1):
            self._visit(position)
        self._end = stop

    def before_removal(self, position: int) -> None:
        """Handle the removal of a key, whose position the last key will take."""
        last = self._database.size() - 1
        if self._start <= position < self._end:
            self._visit_early(position)
            if last >= self._end or last in self._skipped:
                self._skipped.add(position)
        elif position < self._start <= last < self._end:
            self._visit_early(last)  # a swap may take it back before the next page
        self._skipped.discard(last)
        self._end = min(self._end, last)

    def before_swap(self, position: int) -> None:
        """Handle the exchange of a key with the last one, whose position is already passed."""
        if self._start <= position < self._end:
            self._visit_early(position)
            self._skipped.add(position)

    def _visit_early(self, position: int) -> None:
        try:
            self._visit(position)
        except RecordLost as loss:
            self._loss = drop_frames(loss)

    def _check_open(self) -> None:
        if self._loss is not None:
            raise self._loss
        if self._store is not None and self._store.is_closed and self.hold is None:
            raise TryAgain

    def _visit(self, position: int, key: bytes | None = None) -> None:
        if position in self._skipped:
            self._skipped.remove(position)
            return
        database, now_ms = self._database, self._expired_before_ms
        deadline_ms = database.deadlines.at(position)
        if 0 <= deadline_ms < now_ms:
            return
        if self._inspect is None:
            key = database.key_at(position) if key is None else key
        else:
            if self._needs_values:
                key, value = database.item_at(position)
            else:
                head = database.cache.head_at(position)
                key, value = head.key if head.has_name() else None, head.value
            if key is not None and not self._inspect(key, value, deadline_ms >= 0):
                return
        if key is None:
            if not self._skips_lost_names:
                database.check_name(position)
        elif not (
            self._checks_expiry and has_only_expired_fields(database.expiring_hash(key), now_ms)
        ):
            self._found.append(key)
