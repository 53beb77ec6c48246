"""Reads values later, as they are now. Records never change, so only their files must be kept."""

from collections.abc import Callable
from functools import partial

from respkv.data.keyspace.cache.value_records import decode
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Value
from respkv.data.storage.records import SLOT_SHIFT
from respkv.data.storage.store import FileHold
from respkv.data.storage.table import payload_in


class LaterReads:
    """For keys of database 0 that exist. The files are kept while any reader is referenced."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._cache = keyspace.databases[0].cache
        self._store = keyspace.backing.store
        self._hold: FileHold | None = None

    def reader(self, key: bytes) -> Callable[[], Value] | None:
        """Return a function that reads the key's record; None if the value must be read now."""
        if self._store is None or key in self._cache.by_key:
            return None
        table = self._cache.table
        positions = table.candidates(key)
        if len(positions) != 1:
            return None
        self._hold = self._hold or FileHold(self._store)
        return partial(_read, self._hold, int(table.address(positions[0])))


def _read(hold: FileHold, address: int) -> Value:
    body = hold.files[address >> SLOT_SHIFT].read(address)
    return decode(body[0], payload_in(body))
