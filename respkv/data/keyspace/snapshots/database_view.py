"""Reads any number of values as they were at one instant, by copying each before it changes."""

import weakref
from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError, TryAgain
from respkv.base.steps import Prefetch
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Value
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe
from respkv.data.storage.store import FileHold

COPIED_BYTES_MAX: Final = 256 << 20  # by all views of a database; beyond it, the largest fails
CHECKED_BYTES: Final = 64 << 10  # a view checks that limit whenever it has copied this much
_ENTRY_BYTES: Final = 150
_OVERTAKEN: Final = (
    b"ERR too much data has changed since this query began; run it again, and select fewer "
    b"documents or fields"
)
_UNREADABLE: Final = b"ERR a document of this query could not be read from disk; run it again"


class DatabaseView[Copy]:
    """The existing keys of database 0 that have one of some prefixes. It caches nothing.

    `copy` returns what the reader needs of a value, sharing nothing mutable with it, or None if the
    value is of no interest. The database refers to the view weakly, so it needs no cleanup.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        prefixes: tuple[bytes, ...],
        copy: Callable[[Value], Copy | None],
        size_of: Callable[[Copy], int],
    ) -> None:
        database = self._database = keyspace.databases[0]
        self._store = keyspace.backing.store
        self.hold: FileHold | None = None  # set by `Database.drop`
        self._prefixes, self._copy, self._size_of = prefixes, copy, size_of
        self._copies: dict[bytes, Copy] = {}
        self._unchecked_bytes = 0
        self._error = b""
        self._probe = Probe()
        self.copied_bytes = 0
        self.lowest_key = b""  # a reader that goes by key raises it, which saves copies
        database.views.append(weakref.ref(self, database.views.remove))

    def get(self, key: bytes) -> Copy:
        """Return the copy of a key's value.

        Raises:
            CommandError: the keyspace has been replaced, or the view has failed.
            RecordDamaged: the record cannot be read.
        """
        self._check_open()
        found = self._copies[key] if key in self._copies else self._read(key)
        if found is None:  # it was removed after its name was lost
            raise CommandError(_UNREADABLE)
        return found

    def take(self, key: bytes) -> Copy:
        """Like `get`, for the last time."""
        found = self.get(key)
        if self._copies.pop(key, None) is not None:
            self.copied_bytes -= _ENTRY_BYTES + len(key) + self._size_of(found)
        return found

    def probe(self, keys: list[bytes], bytes_max: int) -> int:
        """Probe the records of the first keys, up to about `bytes_max`; return how many."""
        self._check_open()
        database = self._database
        for count, key in enumerate(keys, 1):
            if database.may_be_uncached(key):
                database.probe_key(key, self._probe, True)
                if (bytes_max := bytes_max - database.likely_bytes(key)) < 0:
                    return count
        return len(keys)

    def next_step(self) -> int:
        """Return what the reader should yield: a `Prefetch` if `probe` has met cold records."""
        probe, self._probe = self._probe, Probe()
        return Prefetch(probe) if probe.cold else 0

    def before_change(self, key: bytes) -> None:
        """Copy a value that may be changed or removed. A failure never affects the write."""
        if key < self.lowest_key or key in self._copies or not key.startswith(self._prefixes):
            return
        try:
            found = self._read(key)
        except RecordDamaged:
            self._fail(_UNREADABLE)
            return
        if found is not None:
            self._copies[key] = found
            self._count(_ENTRY_BYTES + len(key) + self._size_of(found))

    def _read(self, key: bytes) -> Copy | None:
        value = self._database.peek(key)
        return None if value is None else self._copy(value)

    def _count(self, size: int) -> None:
        self.copied_bytes += size
        self._unchecked_bytes += size
        if self._unchecked_bytes > CHECKED_BYTES:
            self._unchecked_bytes = 0
            views = self._database.live_views()
            if sum([view.copied_bytes for view in views]) > COPIED_BYTES_MAX:
                max(views, key=lambda view: view.copied_bytes)._fail(_OVERTAKEN)

    def _fail(self, error: bytes) -> None:
        self._error, self._prefixes, self._copies, self.copied_bytes = error, (), {}, 0

    def _check_open(self) -> None:
        if self._error:
            raise CommandError(self._error)
        if self._store is not None and self._store.is_closed and self.hold is None:
            raise TryAgain
