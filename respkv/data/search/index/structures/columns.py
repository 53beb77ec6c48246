"""Arrays that are indexed by small integers, and the account of an index's memory."""

import mmap
from array import array
from collections.abc import Callable
from typing import Any, Final

import numpy as np
from mypy_extensions import mypyc_attr
from numpy.typing import DTypeLike, NDArray

type Array = NDArray[Any]

BYTES_OVERHEAD: Final = 41  # of a bytes object, with the allocator's mean padding
ID: Final = np.dtype(np.uint32)
NO_IDS: Final = np.zeros(0, ID)
_COPIED_ITEMS_MAX: Final = 1 << 15
_RESERVED_ITEMS: Final = 1 << 24
_TAKEN_PER_CHUNK: Final = 16  # taking this many items lasts as long as copying a chunk


def reserve(count: int, dtype: DTypeLike) -> Array:
    """Return zeros whose pages take no memory until they are written."""
    pages = mmap.mmap(-1, count * np.dtype(dtype).itemsize, access=mmap.ACCESS_COPY)
    return np.frombuffer(pages, dtype)


def joined(parts: list[Array]) -> Array:
    """Concatenate one or more arrays. A single one is not copied."""
    return parts[0] if len(parts) == 1 else np.concatenate(parts)


def ascending(values: Array) -> Array:
    """Like `np.sort`, which takes twice as long for a few values."""
    if len(values) > 1:
        values = values.copy()
        values.sort()
    return values


@mypyc_attr(serializable=True)
class Memory:
    """The estimated bytes of an index's live entries, and the lists that hold its data."""

    def __init__(self) -> None:
        self.used = 0
        self._lists: list[tuple[list[Any], int]] = []

    def register[Item](self, items: list[Item], freed_per_step: int) -> list[Item]:
        self._lists.append((items, freed_per_step))
        return items

    def free_some(self) -> bool:
        """Free about a millisecond's worth; return whether more is left."""
        if self._lists:
            items, count = self._lists[-1]
            del items[-count:]
            if not items:
                self._lists.pop()
        return bool(self._lists)


@mypyc_attr(serializable=True)
class Column:
    """A growing numpy array. Once it is large it reserves address space, to avoid long copies."""

    def __init__(self, memory: Memory, dtype: DTypeLike) -> None:
        self.values: Array = np.zeros(64, dtype)
        self._reserved = self.values  # `values` is its beginning
        memory.register([self], 1)

    def set(self, position: int, value: object) -> None:
        try:
            self.values[position] = value
        except IndexError:
            self._grow(2 * position)
            self.values[position] = value

    def set_all(self, start: int, values: Array) -> None:
        stop = start + len(values)
        if stop > len(self.values):
            self._grow(2 * stop)
        self.values[start:stop] = values

    def _grow(self, size: int) -> None:
        old = self.values
        if size > len(self._reserved):
            if size < 2 * _COPIED_ITEMS_MAX:
                self._reserved = np.zeros(size, old.dtype)
            else:
                self._reserved = reserve(max(_RESERVED_ITEMS, size), old.dtype)
            self._reserved[: len(old)] = old
        self.values = self._reserved[:size]

    def __getstate__(self) -> tuple[Array]:
        return (self.values,)

    def __setstate__(self, state: tuple[Array]) -> None:
        self.values = self._reserved = state[0]


@mypyc_attr(serializable=True)
class ObjectColumn[Item]:
    """A growing list in chunks of 256. Chunks that were never written share one list.

    Call it without a type argument, which it would keep, and which cannot be loaded from a file.
    """

    def __init__(self, memory: Memory, default: Item, chunks_freed_per_step: int = 8) -> None:
        self._blank = [default] * 256
        self._chunks: list[list[Item]] = memory.register([], chunks_freed_per_step)

    def get(self, position: int) -> Item:
        number = position >> 8
        return (self._chunks[number] if number < len(self._chunks) else self._blank)[position & 255]

    def take(self, positions: list[int]) -> list[Item]:
        return [self.get(position) for position in positions]

    def copy_of(self, positions: Array) -> Callable[[Array], list[Item]]:
        """Return a function that gives the present items at some places of `positions`."""
        if len(positions) <= _TAKEN_PER_CHUNK * (8 + len(self._chunks)):
            items = self.take(positions.tolist())
            return lambda places: [items[at] for at in places.tolist()]
        other = ObjectColumn(Memory(), self._blank[0])
        other._chunks = [each if each is self._blank else each.copy() for each in self._chunks]
        return lambda places: other.take(positions[places].tolist())

    def set(self, position: int, item: Item) -> None:
        chunks, number = self._chunks, position >> 8
        if number >= len(chunks):
            chunks += [self._blank] * (number + 1 - len(chunks))
        if chunks[number] is self._blank:
            chunks[number] = self._blank.copy()
        chunks[number][position & 255] = item


@mypyc_attr(serializable=True)
class IdPool:
    """Allocates integers below `end`, and reuses released ones. 0 stands for none."""

    def __init__(self) -> None:
        self.end = 1
        self._released = array("I")

    def __len__(self) -> int:
        return self.end - 1 - len(self._released)

    def allocate(self) -> int:
        if self._released:
            return self._released.pop()
        self.end += 1
        return self.end - 1

    def release(self, number: int) -> None:
        self._released.append(number)
