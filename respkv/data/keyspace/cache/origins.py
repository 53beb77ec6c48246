"""Lets a key that one log entry removes and writes again return to its position.

A scan walks down the positions, so it finds every key whose position never rises. A key that is
written again is appended, however, and no client need have seen it absent.

From an entry's first removal to its end, each key therefore has an *origin*: its position before
that removal, or for a new key the next number above all others. Origins are distinct, and no key's
position is above its origin. A position may rise meanwhile, up to the origin, so a scan within the
entry walks down the origins instead. Its cursor is also valid for the positions afterwards.
"""

from typing import Final

REMOVED_MAX: Final = 1 << 17  # then the keys are forgotten, as each takes about 300 bytes


class Origins:
    """The origins of one database's keys. They follow from the entry, and no snapshot has them."""

    def __init__(self, size: int) -> None:
        self.end = size  # above every origin
        self.removed: dict[bytes, int] = {}
        # Only for the keys that are not at their origins:
        self._by_position: dict[int, int] = {}
        self._positions: dict[int, int] | None = None  # the inverse, from the first scan on

    def at(self, position: int) -> int:
        """Return the origin of the key at a position."""
        origin = self._by_position.get(position) if self._by_position else None
        return position if origin is None else origin  # compiled, a default would be boxed

    def position_of(self, origin: int, size: int) -> int:
        """Return the position of the key with this origin; -1 if it has been removed."""
        if self._positions is None:
            self._positions = {moved: at for at, moved in self._by_position.items()}
        is_in_place = origin < size and origin not in self._by_position
        return origin if is_in_place else self._positions.get(origin, -1)

    def key_removed(self, position: int, last: int) -> None:
        """Follow the last key to the position of a removed one."""
        if position == last or self._positions is not None:  # otherwise `put` overwrites it
            self.take(position)
        if position != last:
            self.put(position, self.take(last))

    def assign(self, key: bytes) -> int:
        """Return the origin of a key that is being added."""
        origin = self.removed.get(key)  # compiled, `pop` costs more than two lookups
        if origin is None:
            self.end += 1
            return self.end - 1
        del self.removed[key]
        return origin

    def take(self, position: int) -> int:
        """Return the origin of a key that leaves its position."""
        origin = self.at(position)
        if origin != position:
            del self._by_position[position]
            if self._positions is not None:
                del self._positions[origin]
        return origin

    def put(self, position: int, origin: int) -> None:
        """Note the origin of the key that has arrived at a position."""
        if origin != position:
            self._by_position[position] = origin
            if self._positions is not None:
                self._positions[origin] = position
