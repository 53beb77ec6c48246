"""Computes the keyspace's digest from the chunks of its dump, without a second walk over the keys.

A chunk of the dump is also a chunk of the digest, unless it has a long string, which the digest
replaces by its hash, or a reference to a shared string. Only the keys of such a chunk are
serialized again. This works because the digest ends a chunk wherever the dump does.
"""

from struct import Struct, unpack_from
from typing import Final

from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots.chunk_format import Digest, key_chunks
from respkv.keyspace.snapshots.state import feed_chunks, state_digest
from respkv.keyspace.strings.digests import PLAIN_BYTES_MAX, StringHasher
from respkv.keyspace.strings.packed import REPLACED

_STRINGS: Final = Struct("<sII")  # kind, database, number of keys
_REFERENCE: Final = REPLACED.to_bytes(4, "little")


class DumpDigest:
    """Takes the chunks of `dump_state`, in order; `value` then equals `state_digest`."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self._digest = Digest()
        self._hashes = StringHasher()
        self._db = 0
        self._position = 0  # of the next chunk's first key
        self._is_in_container = False
        self._has_parts = False  # of a chunk of another kind

    def add(self, chunk: bytes) -> None:
        """Add the dump's next chunk."""
        kind = chunk[:1]
        if self._is_in_container:
            self._is_in_container = kind == b"+"
        elif chunk[:2] == b"+C" and not self._has_parts:
            self._is_in_container = True
            self._add_keys(chunk[1:], 1, False)
        elif chunk[:2] == b"+E" and not self._has_parts:
            self._is_in_container = True
            for hashed in feed_chunks(self._keyspace.feed, self._hashes):
                self._digest.add(hashed)
        elif self._has_parts or kind == b"+":
            self._has_parts = True
        elif kind == b"S":
            count = _STRINGS.unpack_from(chunk)[2]
            longest = max(unpack_from(f"<{2 * count}I", chunk, _STRINGS.size))
            self._add_keys(chunk, count, longest <= PLAIN_BYTES_MAX)
        elif kind == b"C":
            self._add_keys(chunk, 1, len(chunk) <= PLAIN_BYTES_MAX and _REFERENCE not in chunk)
        elif kind == b"L":
            self._add_keys(chunk, 1, False)
        elif kind != b"T":
            self._digest.add(chunk)

    def value(self) -> bytes:
        """Return the digest. Only containers come in parts often enough to avoid a second walk."""
        return state_digest(self._keyspace) if self._has_parts else self._digest.value()

    def _add_keys(self, chunk: bytes, count: int, is_verbatim: bool) -> None:
        db = int.from_bytes(chunk[1:5], "little")
        first = self._position if db == self._db else 0
        self._db, self._position = db, first + count
        if is_verbatim:
            self._digest.add(chunk)
            return
        database = self._keyspace.databases[db]
        for hashed in key_chunks(db, database, first, first + count, self._hashes):
            self._digest.add(hashed)
