"""The script sources that a follower has sent to its leader, so that it can send digests instead.

A forwarded batch lists the scripts that it calls: each by its digest, and a new one with its source.
The follower updates its table when it sends such a list, and the leader when it accepts the batch.
Within an epoch those are the same lists in the same order, so both sides evict the same sources.
"""

import struct
from hashlib import blake2b
from typing import Final

SOURCES_BYTES_MAX: Final = 4 << 20  # of one follower; the last batch's sources may exceed it
SOURCE_OVERHEAD_BYTES: Final = 256
_DIGEST_BYTES: Final = 16  # not SHA1: EVAL must run its own source even if two of those collide
_SCRIPT: Final = struct.Struct("<16si")  # the digest, and the length of the source that follows
_SCRIPT_BYTES: Final = _DIGEST_BYTES + 4
_OMITTED: Final = -1


class ScriptSources:
    """One side's table for one epoch. It is independent of the script cache and of SCRIPT FLUSH."""

    def __init__(self) -> None:
        self._sources: dict[bytes, bytes] = {}  # by digest, least recently used first
        self._digests: dict[bytes, bytes] = {}  # by source; only on the follower
        self._bytes = 0

    def encode(self, sources: list[bytes]) -> bytes:
        """On the follower: encode the distinct sources of the batch that is sent next."""
        parts: list[bytes] = []
        for source in sources:
            digest = self._digests.get(source)
            if digest is None:
                digest = self._digests[source] = blake2b(source, digest_size=_DIGEST_BYTES).digest()
                parts += (_SCRIPT.pack(digest, len(source)), source)
            else:
                parts.append(_SCRIPT.pack(digest, _OMITTED))
            self._use(digest, source)
        self._evict(len(sources))
        return b"".join(parts)

    def decode(self, encoded: bytes) -> list[bytes] | None:
        """On the leader: return the sources of the next batch, or None if one is unknown."""
        sources: list[bytes] = []
        at = 0
        while at < len(encoded):
            digest, size = _SCRIPT.unpack_from(encoded, at)
            at += _SCRIPT_BYTES
            source = self._sources.get(digest) if size == _OMITTED else encoded[at : at + size]
            if source is None:
                return None
            at += max(size, 0)
            self._use(digest, source)
            sources.append(source)
        self._evict(len(sources))
        return sources

    def _use(self, digest: bytes, source: bytes) -> None:
        if digest not in self._sources:
            self._bytes += len(source) + SOURCE_OVERHEAD_BYTES
        self._sources[digest] = self._sources.pop(digest, source)

    def _evict(self, kept_min: int) -> None:
        while self._bytes > SOURCES_BYTES_MAX and len(self._sources) > kept_min:
            source = self._sources.pop(next(iter(self._sources)))
            self._digests.pop(source, None)
            self._bytes -= len(source) + SOURCE_OVERHEAD_BYTES
