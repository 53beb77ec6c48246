"""Lazy free: releases what DEL and FLUSHALL dropped incrementally, so the event loop never stalls.

Releasing the last reference to a million objects takes 100 ms or more.
"""

from ctypes import byref, c_int, c_ssize_t, c_void_p, py_object, pythonapi
from typing import Any, Final

from respkv.data.keyspace.cache.page import Page
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.strings.long_string import Block, LongString
from respkv.data.keyspace.types.values import Container, Value
from respkv.data.storage.table import Table
from respkv.data.storage.word_array import WordArray

ELEMENTS_AT_ONCE: Final = 64  # smaller containers are freed immediately
BLOCK_ITEMS: Final = 40  # freeing one block of a long string costs as much as this many elements


class LazyFreeQueue:
    """Dropped values and databases; each `free_some` call releases a bounded amount."""

    def __init__(self) -> None:
        self.freed = 0  # values
        self._indexes: list[Table | WordArray] = []
        self._databases: list[Database] = []
        self._subtables: list[Subtable] = []
        self._dicts: list[dict[bytes, Any]] = []
        self._containers: list[Container] = []
        self._strings: list[HugeString] = []
        self._blocks: list[dict[int, Block]] = []

    def pending(self) -> int:
        """Return the number of values that wait to be freed."""
        large = (
            len(self._containers) + len(self._strings) + len(self._blocks) + len(self._subtables)
        )
        return large + sum([database.size() for database in self._databases])

    def add_value(self, value: Value) -> None:
        """Queue a value that no key refers to any more; small values are not retained."""
        if isinstance(value, Container):
            if subtables := value.subtables():
                for subtable in subtables:
                    subtable.drop()
                self._subtables += subtables
            elif value.references() > ELEMENTS_AT_ONCE:
                self._containers.append(value)
        elif isinstance(value, bytes) and len(value) > HUGE_BYTES:
            self._strings.append(HugeString(value))
        elif isinstance(value, LongString):
            self._blocks.append(value.blocks)
            self.add_value(value.base)

    def add_database(self, database: Database) -> None:
        """Queue an entire database that was replaced by an empty one."""
        database.drop()
        self._databases.append(database)

    def free_some(self, items: int) -> bool:
        """Drop about `items` references; return whether any are left."""
        before = self.pending()
        has_more = self._free(items)
        self.freed += max(0, before - self.pending())
        return has_more

    def _free(self, items: int) -> bool:
        while items > 0:
            if self._containers:
                freed = self._containers[-1].free_some(items)
                if freed == 0:
                    self._containers.pop()
                items -= freed + 1
            elif self._strings:
                if not self._strings[-1].free_some():
                    self._strings.pop()
                items = 0
            elif self._blocks:
                items -= BLOCK_ITEMS * _pop_some(self._blocks, max(items // BLOCK_ITEMS, 1))
            elif (
                self._databases
                and not self._databases[-1].walks
                and not self._databases[-1].views
                and not self._databases[-1].cache.pending_count
            ):
                items -= self._free_values(items)
            elif self._subtables and not self._subtables[-1].pending_count:
                items -= self._free_cached(items)
            elif self._indexes:
                freed = self._indexes[-1].free_some(items)
                if freed == 0:
                    self._indexes.pop()
                items -= freed + 1
            elif self._dicts:
                items -= _pop_some(self._dicts, items)
            else:
                return False
        return True

    def _free_values(self, items: int) -> int:
        database = self._databases[-1]
        for freed in range(items):
            if not database.cache.by_key:
                self._databases.pop()
                self._indexes += (database.cache.table, database.accesses.words)
                self._indexes += database.deadlines.unsaved_arrays()
                self._subtables += database.subtables()
                self._dicts += (database.unpacked_earlier, database.unpacked_lately)
                return freed + 1
            cached = database.cache.pop_cached()
            if cached.key not in database.cache.given_away:
                self.add_value(cached.value)
        return items

    def _free_cached(self, items: int) -> int:
        subtable, freed = self._subtables[-1], 0
        while freed < items:
            if not subtable.by_key:
                self._indexes.append(self._subtables.pop().table)
                return freed + 1
            value = subtable.pop_cached().value
            freed += len(value) + 1 if isinstance(value, Page) else 1
        return freed


def _pop_some(dicts: list[dict[Any, Any]], items: int) -> int:
    entries = dicts[-1]
    for freed in range(items):
        if not entries:
            dicts.pop()
            return freed + 1
        entries.popitem()
    return items


# Huge strings are returned to the operating system incrementally. Releasing 512 MiB takes 50 to 110
# ms, and Python frees a bytes object only as a whole, but CPython can shrink one that has no other
# references.

HUGE_BYTES: Final = 16 << 20  # freeing a shorter string takes at most 3 ms

_resize = pythonapi._PyBytes_Resize
_resize.argtypes = [c_void_p, c_ssize_t]
_resize.restype = c_int
_incref = pythonapi.Py_IncRef
_incref.argtypes = [py_object]
_incref.restype = None
_decref = pythonapi.Py_DecRef
_decref.argtypes = [c_void_p]
_decref.restype = None


class HugeString:
    """A huge dropped string, freed by shrinking it with `_PyBytes_Resize`."""

    def __init__(self, value: bytes) -> None:
        _incref(value)  # held by address: a Python reference would prevent the resize
        self._address = c_void_p(id(value))
        self._size: int = len(value)

    def free_some(self) -> bool:
        """Free the last 16 MiB; return whether any bytes are left.

        If a reply or a `LongString` still refers to the string, its last reference frees it at
        once.
        """
        # The reference count is an object's first field. Resizing a shared string would fail, or
        # copy it from Python 3.13 on.
        if self._size <= HUGE_BYTES or c_ssize_t.from_address(self._address.value or 0).value != 1:
            _decref(self._address)
            return False
        self._size -= HUGE_BYTES
        _resize(byref(self._address), self._size)
        return True
