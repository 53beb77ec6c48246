"""Replicated: which keys the latest increments of the modification counters were for.

An EXEC carries the counter that each watched key had when it was submitted. If a counter is n ahead
when the EXEC is applied, its last n increments decide whether the key itself has changed.
"""

import sys
from array import array
from struct import unpack_from
from typing import Final

from librt.vecs import append, vec
from mypy_extensions import i64

from respkv.data.keyspace.counters import COUNTER_MASK, COUNTERS

CHANGES_KEPT: Final = 1 << 17  # part of the semantics
CHUNK_CHANGES: Final = 16_000  # in a chunk of a snapshot, which then has less than 64 KiB

UNCHANGED: Final = 0  # results of `RecentChanges.search`
CHANGED: Final = 1
UNKNOWN: Final = 2

_CRC_MASK: Final = 0xFFFF_FFFF


class RecentChanges:
    """A ring with the CRC-32 of the key behind each of the last `CHANGES_KEPT` increments.

    Changes are numbered from 1. The upper half of an entry is the distance to the previous change
    of the same counter, so a search visits only the changes of one counter. The numbers are local:
    only the sequence of CRCs is equal on all replicas.
    """

    def __init__(self) -> None:
        self._count: i64 = 0
        self._last: vec[i64] = vec[i64]([0] * COUNTERS)  # the number of each counter's last change
        self._ring: vec[i64] = vec[i64]()

    def add(self, crc: i64) -> None:
        """Record an increment for the key with this CRC; see `crc_of`."""
        count: i64 = self._count
        counter: i64 = crc & COUNTER_MASK
        distance: i64 = count + 1 - self._last[counter]
        if distance > CHANGES_KEPT:
            distance = CHANGES_KEPT
        if count < CHANGES_KEPT:
            self._ring = append(self._ring, distance << 32 | crc)
        else:
            self._ring[count & (CHANGES_KEPT - 1)] = distance << 32 | crc
        self._count = count + 1
        self._last[counter] = count + 1

    def add_database(self, db: int) -> None:
        """Record an increment of every counter, which may be for any key of a database."""
        for counter in range(COUNTERS):
            self.add(_any_key(db, counter))

    def clear(self) -> None:
        """Forget all changes, because some increments will not be recorded."""
        if self._count:
            self._count = 0
            self._last = vec[i64]([0] * COUNTERS)
            self._ring = vec[i64]()

    def search(self, db: int, crc: int, increments: int, depth: int) -> int:
        """Return whether a key is among the last `increments` of its counter.

        The result is UNKNOWN if that depends on more than the last `depth` changes of all keys.
        """
        counter = crc & COUNTER_MASK
        any_key = _any_key(db, counter)
        number = int(self._last[counter])
        dropped = max(int(self._count) - depth, 0)
        while increments > 0 and number > dropped:
            entry = int(self._ring[(number - 1) & (CHANGES_KEPT - 1)])
            if entry & _CRC_MASK == crc or entry & _CRC_MASK == any_key:
                return CHANGED
            number -= entry >> 32
            increments -= 1
        return UNCHANGED if increments == 0 else UNKNOWN

    def memory_bytes(self) -> int:
        """Return the memory of the ring."""
        return 8 * len(self._ring)

    def dump(self) -> list[bytes]:
        """Return the chunks of a snapshot: V, and a u32 for each CRC, oldest first."""
        if not self._count:
            return []
        entries = bytes(memoryview(self._ring))
        oldest = 8 * (int(self._count) & (CHANGES_KEPT - 1))
        halves = array("I", entries[oldest:] + entries[:oldest])
        crcs = halves[0::2] if sys.byteorder == "little" else halves[1::2]
        if sys.byteorder != "little":
            crcs.byteswap()
        starts = range(0, len(crcs), CHUNK_CHANGES)
        return [b"V" + crcs[start : start + CHUNK_CHANGES].tobytes() for start in starts]

    def load(self, chunk: bytes) -> None:
        """Load the next chunk of `dump`."""
        for crc in unpack_from(f"<{len(chunk) // 4}I", chunk, 1):
            self.add(crc)


def _any_key(db: int, counter: int) -> int:
    """Return the CRC that stands for all keys of a database that share a counter."""
    return (db * COUNTERS + counter) & _CRC_MASK
