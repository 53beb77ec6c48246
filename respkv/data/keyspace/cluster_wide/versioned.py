"""Versioned cluster-wide state: ACL users, function libraries, settings and index definitions.

Each change increments the version. The first partition orders the changes, and the others adopt its
complete state (`respkv/server/node/routing/propagation.py`). With a single partition this is ordinary
replicated state.
"""

from struct import Struct
from typing import Final

from respkv.data.keyspace.strings.packed import pack_items, unpack_items

# Actions of a change: replace all items, insert or overwrite some, delete some.
ALL: Final = b"ALL"
PUT: Final = b"PUT"
DROP: Final = b"DROP"

_HEAD: Final = Struct("<sQI")  # kind of chunk, version, number of items


class VersionedState:
    """A versioned collection of named items; `kind` is the type byte of its snapshot chunk."""

    def __init__(self, kind: bytes) -> None:
        self.version = 0
        self._kind = kind

    def change(self, version: int, action: bytes, items: list[bytes]) -> bool:
        """Apply a change; return False, and do nothing, if `version` is not newer than ours.

        `items` are packed items, or for DROP their names.
        """
        if version <= self.version:
            return False
        self.version = version
        self._apply(action, items)
        return True

    def _apply(self, action: bytes, items: list[bytes]) -> None:
        raise NotImplementedError

    def pack(self) -> list[bytes]:
        """Return all items packed, in the form that an ALL change takes."""
        raise NotImplementedError

    def dump(self) -> bytes:
        """Return the version and all items as one snapshot chunk."""
        packed = self.pack()
        return _HEAD.pack(self._kind, self.version, len(packed)) + pack_items(packed)

    def load(self, chunk: bytes) -> None:
        """Restore the state from a chunk that `dump` returned."""
        _, version, count = _HEAD.unpack_from(chunk)
        self.change(version, ALL, unpack_items(chunk, _HEAD.size, count))
