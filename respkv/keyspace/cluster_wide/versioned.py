"""What all partitions of a cluster have alike; in a single one it is state like any other.

Each change has the next version. The first partition decides on changes, and the others take over
what it has, as a whole (`respkv/node/routing/propagation.py`).
"""

from struct import Struct
from typing import Final

from respkv.keyspace.strings.packed import pack_items, unpack_items

# What a change does: it replaces everything, puts items beside or in the place of others, or drops
# some.
ALL: Final = b"ALL"
PUT: Final = b"PUT"
DROP: Final = b"DROP"

_HEAD: Final = Struct("<sQI")  # kind of chunk, version, number of items


class Everywhere:
    """Items that have names; `kind` tells their chunk in a dump from others."""

    def __init__(self, kind: bytes) -> None:
        self.version = 0
        self._kind = kind

    def change(self, version: int, action: bytes, items: list[bytes]) -> bool:
        """Make a change; return False if it is known already, as it is not newer than `version`.

        `items` are packed, or the names of those to DROP.
        """
        if version <= self.version:
            return False
        self.version = version
        self._take(action, items)
        return True

    def _take(self, action: bytes, items: list[bytes]) -> None:
        raise NotImplementedError

    def pack(self) -> list[bytes]:
        """Return all items packed, as a change to ALL takes them."""
        raise NotImplementedError

    def dump(self) -> bytes:
        """Return everything as one chunk of a dump."""
        packed = self.pack()
        return _HEAD.pack(self._kind, self.version, len(packed)) + pack_items(packed)

    def load(self, chunk: bytes) -> None:
        """Take what a chunk has that `dump` returned."""
        _, version, count = _HEAD.unpack_from(chunk)
        self.change(version, ALL, unpack_items(chunk, _HEAD.size, count))
