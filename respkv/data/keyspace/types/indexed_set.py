"""A set of byte strings in a dense list, for O(1) random picks and cursor scans."""

from collections.abc import MutableSequence
from typing import Final

from librt.vecs import pop, vec

from respkv.data.keyspace.types.memory_estimate import positions_bytes, strings_overhead
from respkv.data.keyspace.types.shrinking import shrink_dict

BULK: Final = 16  # items; adding this many together is faster than one by one
ORDERED_MAX: Final = 128  # up to this size removal keeps the items in order, as Redis' listpacks do


class IndexedSet:
    """`items` in log order and `positions` of each; removal may move the last item into the gap."""

    def __init__(self) -> None:
        self.items: list[bytes] = []
        self.positions: dict[bytes, int] = {}

    def __len__(self) -> int:
        return len(self.items)

    def add(self, item: bytes) -> None:
        """Append a new item."""
        self.positions[item] = len(self.items)
        self.items.append(item)

    def extend(self, items: list[bytes]) -> None:
        """Append items, all distinct and new."""
        first = len(self.items)
        if len(items) < BULK:
            for at in range(len(items)):
                self.positions[items[at]] = first + at
        else:
            self.positions.update(zip(items, range(first, first + len(items)), strict=True))
        self.items.extend(items)

    def add_all(self, items: list[bytes]) -> list[bytes]:
        """Append the items that are not there yet, each once; return them."""
        if not self.items and self.add_new(items):
            return items
        known = self.positions
        new = [item for item in dict.fromkeys(items) if item not in known]
        self.extend(new)
        return new

    def add_new(self, items: list[bytes]) -> bool:
        """Append all items unless any exists or is duplicated; return whether they were added."""
        if not self.items:
            positions = dict(zip(items, range(len(items)), strict=True))
            if len(positions) < len(items):
                return False
            self.items, self.positions = items.copy(), positions
            return True
        if len(set(items)) < len(items) or not self.positions.keys().isdisjoint(items):
            return False
        self.extend(items)
        return True

    def remove(self, item: bytes) -> int:
        """Remove `item` and return its former position, -1 if it was absent.

        Callers with a list parallel to `items` must call `close_gap` on it with that position.
        """
        position = self.positions.get(item, -1)
        if position >= 0:
            del self.positions[item]
            self._close(position)
        return position

    def pop(self, position: int) -> bytes:
        """Remove and return the item at a position."""
        item = self.items[position]
        del self.positions[item]
        self._close(position)
        return item

    def _close(self, position: int) -> None:
        items, positions = self.items, self.positions
        shrink_dict(positions)
        if len(items) <= ORDERED_MAX:
            del items[position]
            for moved in range(position, len(items)):
                positions[items[moved]] = moved
            return
        last = items.pop()
        if position < len(items):
            items[position] = last
            positions[last] = position

    def overhead_bytes(self) -> int:
        """Return the estimated memory besides the bytes of the items."""
        return positions_bytes(len(self.items)) + strings_overhead(self.items, are_distinct=True)

    def copy(self) -> IndexedSet:
        """Return an independent copy."""
        other = IndexedSet()
        other.items = self.items.copy()
        other.positions = self.positions.copy()
        return other

    def free_some(self, count: int) -> int:
        """Drop at most `count` items from the end and return how many; `positions` goes last."""
        if self.items:
            freed = min(count, len(self.items))
            del self.items[-freed:]
            return freed
        if (freed := len(self.positions)) <= count:
            self.positions.clear()
            return freed
        for _ in range(count):
            self.positions.popitem()
        return count


def close_gap[Item](items: MutableSequence[Item], position: int) -> None:
    """Remove `items[position]` the way `IndexedSet` does, so that parallel lists stay aligned."""
    if len(items) <= ORDERED_MAX:
        del items[position]
        return
    last = items.pop()
    if position < len(items):
        items[position] = last


def without_score(scores: vec[float], position: int) -> vec[float]:
    """Like `close_gap`, for a `vec`, which the result replaces."""
    if len(scores) <= ORDERED_MAX:
        return pop(scores, position)[0]
    scores[position] = scores[-1]
    return pop(scores)[0]
