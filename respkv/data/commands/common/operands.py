"""The source collections of SUNION, ZINTERSTORE and the like, which may be many times the cache."""

from typing import Any, Final, cast

from respkv.base.errors import WrongType
from respkv.data.keyspace.flat.forms import may_thaw
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.set import MemorySet
from respkv.data.keyspace.types.values import Container, Value, type_name
from respkv.data.wire.streamed_reply import LONG_ITEMS

CACHE_SHARE: Final = 4  # one command brings about this fraction of the cache into it
LONG_BYTES: Final = 8 << 20
FIRST_CANDIDATES: Final = 64  # beyond a LIMIT


class Operand:
    """A key's collection, or an absent one. It must not be changed, and does not become dirty."""

    def __init__(self, keyspace: Keyspace, key: bytes, size: int) -> None:
        self.size = size
        self.value: Value | None = None  # unpacked, unless it is absent or stays on disk
        self.memory_bytes: int = 0  # as objects
        self.deferred: Any = None  # a `DeferredView`, which takes the place of `value`
        self.keyspace = keyspace
        self._key = key

    def is_on_disk(self) -> bool:
        """Return whether each `load` reads it."""
        return self.size > 0 and self.value is None

    def load(self) -> IndexedContainer:
        """Return the unpacked value. A handler holds one result at a time, before any change."""
        if self.deferred is not None:
            return cast(IndexedContainer, self.deferred.value)
        value = self.keyspace.database.peek(self._key) if self.is_on_disk() else self.value
        value = value.unpacked() if isinstance(value, Packed) else value
        if self.is_on_disk() and isinstance(value, Container) and may_thaw(value):
            value = value.copy()  # or all operands could thaw in the cache
        return value if isinstance(value, IndexedContainer) else MemorySet()

    def members(self) -> list[bytes]:
        """Return the members in their order, as a new list."""
        return self.load().rows(0, self.size)[0]

    def note_progress(self) -> None:
        """Tell the node that a part of it was processed, and more follow."""
        self.keyspace.backing.budget.progress.note()


def are_long(operands: list[Operand]) -> bool:
    """Return whether reading all their members at once takes too much time or memory."""
    count = size = 0
    for operand in operands:
        count += operand.size
        size += operand.memory_bytes
    return count >= LONG_ITEMS or size > LONG_BYTES


def filtered(members: list[bytes], operands: list[Operand], is_present: bool) -> list[bytes]:
    """Return those of `members` that each operand has, or else that each lacks."""
    for operand in operands:
        if members:
            members = operand.load().keeping(members, is_present)
    return members


def count_at_once(first: Operand, others: list[Operand], limit: int) -> tuple[int, int]:
    """Count common members up to about `limit`, as far as that needs no long read.

    Return the count, and how many members of `first` were examined.
    """
    if limit >= LONG_ITEMS or any([operand.is_on_disk() for operand in [first, *others]]):
        return 0, 0
    value, found, examined = first.load(), 0, 0
    part = value.part_items()
    step = min(limit + FIRST_CANDIDATES // 2, part)
    while found < limit and examined < min(first.size, LONG_ITEMS):
        if examined and examined % part < step:  # once a part, as it costs a system call
            first.note_progress()
        end = min(examined + step, first.size, LONG_ITEMS)
        found += len(filtered(value.rows(examined, end)[0], others, True))
        examined = end
    return found, examined


def operands_at(keyspace: Keyspace, keys: list[bytes], types: tuple[str, ...]) -> list[Operand]:
    """Look up each key; a repeated key gives the same object.

    Raises:
        WrongType: a key holds none of these types.
    """
    found: dict[bytes, Operand] = {}
    room = keyspace.backing.budget.limit_bytes // CACHE_SHARE
    for key in keys:
        value = keyspace.glance(key)
        if value is not None and type_name(value) not in types:
            raise WrongType
        if key not in found:
            operand = found[key] = Operand(keyspace, key, 0 if value is None else len(value))
            if isinstance(value, Container):
                operand.memory_bytes = value.unpacked_bytes()
                is_ready = (
                    not isinstance(value, Packed)
                    and not may_thaw(value)
                    and keyspace.database.get_cached(key) is value
                )
                if is_ready or room > 0:
                    room -= 0 if is_ready else operand.memory_bytes
                    operand.value = _cached(keyspace, key, value if is_ready else None)
    return [found[key] for key in keys]


def _cached(keyspace: Keyspace, key: bytes, known: Container | None) -> Value | None:
    value = keyspace.database.get(key) if known is None else known
    if isinstance(value, Packed):
        return keyspace.unpack(key, value)
    if isinstance(value, Container):
        value.heat = 1
    return value
