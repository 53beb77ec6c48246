"""What a partition still knows of the RESPKV.ONCE clients whose records it has dropped.

A request from a client without a record is either new, or repeats one that has run. In bounded
space, the two stay distinguishable only if sequence numbers are timestamps: one number then
covers all forgotten clients. Any other client leaves a tombstone, a hash of its id.
"""

from collections.abc import Iterator
from hashlib import blake2b
from struct import Struct
from typing import Final

TIMESTAMP_MIN: Final = 10**15  # a sequence from here on is Unix time in microseconds
BUCKETS: Final = 4_096
TOMBSTONE_BYTES: Final = 8
BUCKET_BYTES_MAX: Final = 256 * TOMBSTONE_BYTES  # a million tombstones in all, 8 MiB

_HORIZON: Final = Struct("<2sQ")
_BUCKET: Final = Struct("<2sH")


class Forgotten:
    """Errs in one direction only: it may refuse a new request, but accepts no repeat.

    The exception is sequence 0, for ids that are used once. They are too many to keep for ever, so
    their oldest tombstones are dropped. They have buckets of their own, from `BUCKETS` on.
    """

    def __init__(self) -> None:
        self.horizon = 0  # no timestamp up to this one is accepted from an unknown client
        self._buckets: dict[int, bytes] = {}

    def add(self, client: bytes, first: int, last: int, unix_ms: int) -> None:
        """Remember a client that has used the sequences from `first` to `last`."""
        # A clock that is ahead must not raise the horizon, which would lock out other clients.
        is_covered = TIMESTAMP_MIN <= last < (unix_ms + 1) * 1000
        if first < TIMESTAMP_MIN or not is_covered:
            number, tombstone = _tombstone_of(client)
            if self._bury(number if last else BUCKETS + number, tombstone):
                return
        self.horizon = max(self.horizon, last)

    def may_have_run(self, client: bytes, sequence: int) -> bool:
        """Return whether a request of a client without a record may be a repeat."""
        if TIMESTAMP_MIN <= sequence <= self.horizon:
            return True
        if not self._buckets:
            return False
        number, tombstone = _tombstone_of(client)
        bucket = self._buckets.get(number, b"")
        if 0 < sequence < TIMESTAMP_MIN and len(bucket) >= BUCKET_BYTES_MAX:
            return True
        return tombstone in bucket or tombstone in self._buckets.get(BUCKETS + number, b"")

    def copy(self) -> Forgotten:
        """Return an independent copy."""
        other = Forgotten()
        other.horizon, other._buckets = self.horizon, self._buckets.copy()
        return other

    def dump(self) -> Iterator[bytes]:
        """Yield the snapshot chunks: RH and the horizon u64; RT, a bucket u16 and its tombstones."""
        if self.horizon:
            yield _HORIZON.pack(b"RH", self.horizon)
        for number, bucket in self._buckets.items():
            yield _BUCKET.pack(b"RT", number) + bucket

    def load(self, chunk: bytes) -> None:
        """Adopt one chunk of `dump`."""
        if chunk[:2] == b"RH":
            self.horizon = _HORIZON.unpack(chunk)[1]
        else:
            self._buckets[_BUCKET.unpack_from(chunk)[1]] = chunk[_BUCKET.size :]

    def merge(self, chunk: bytes) -> None:
        """Add what one chunk of another partition's `dump` remembers; this is idempotent."""
        if chunk[:2] == b"RH":
            self.horizon = max(self.horizon, int.from_bytes(chunk[2:10], "little"))
            return
        number = int.from_bytes(chunk[2:4], "little") % (2 * BUCKETS)
        for at in range(_BUCKET.size, len(chunk), TOMBSTONE_BYTES):
            self._bury(number, chunk[at : at + TOMBSTONE_BYTES])

    def _bury(self, number: int, tombstone: bytes) -> bool:
        """Add a tombstone to a bucket; return False if there is no room."""
        bucket = self._buckets.get(number, b"")
        if tombstone not in bucket:
            if number < BUCKETS and len(bucket) >= BUCKET_BYTES_MAX:
                return False
            self._buckets[number] = (bucket + tombstone)[-BUCKET_BYTES_MAX:]
        return True


def _tombstone_of(client: bytes) -> tuple[int, bytes]:
    digest = blake2b(client, digest_size=2 + TOMBSTONE_BYTES).digest()
    return int.from_bytes(digest[:2], "little") % BUCKETS, digest[2:]
