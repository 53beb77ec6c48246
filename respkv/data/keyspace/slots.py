"""Maps keys to the 16384 hash slots, as Redis Cluster does, and slots to partitions."""

from binascii import crc_hqx
from functools import cache
from itertools import product
from string import ascii_lowercase, ascii_uppercase, digits
from typing import Final

SLOTS: Final = 16384
PARTITIONS_MAX: Final = 1024
_OPEN: Final = 0x7B  # "{"; searching for an int is faster than for bytes
_CLOSE: Final = 0x7D
_PREFIX_BYTES_MAX: Final = 256
_TAG_LETTERS: Final = (digits + ascii_uppercase + ascii_lowercase).encode()
_crc16: Final = crc_hqx  # compiled code would look it up for each key


class _Tagged:
    """A key up to the end of its hash tag. All keys that begin like that have one slot."""

    def __init__(self, prefix: bytes, tag: bytes) -> None:
        self.prefix = prefix
        self.slot: int = _crc16(tag, 0) & 16383


_last: Final = [_Tagged(b"{a}", b"a")]  # replaced as a whole, since clients' threads share it


def slot_of(key: bytes) -> int:
    """Return the slot: CRC16 (XMODEM) of the key, or of its hash tag, modulo 16384.

    The tag is the text between the first `{` and the first `}` after it, unless it is empty. Keys
    with the same tag have the same slot.
    """
    last = _last[0]
    if key.startswith(last.prefix):  # as for most keys of a script
        return last.slot
    if _OPEN in key:
        start = key.find(_OPEN) + 1
        end = key.find(_CLOSE, start)
        if end > start:
            last = _Tagged(key[: end + 1], key[start:end])
            if end < _PREFIX_BYTES_MAX:
                _last[0] = last
            return last.slot
    return _crc16(key, 0) & 16383


@cache
def tag_of(slot: int) -> bytes:
    """Return a hash tag of a slot. CRC16 is linear, so the tag's halves are found separately."""
    heads = {slot_of(bytes([letter, 0, 0])): bytes([letter]) for letter in _TAG_LETTERS}
    tails = map(bytes, product(_TAG_LETTERS, repeat=2))
    tail = next(each for each in tails if slot ^ slot_of(each) in heads)
    return heads[slot ^ slot_of(tail)] + tail


class Layout:
    """Which slots each partition has. The number of partitions tells, as they split in turn.

    The `initial` partitions divide the slots evenly. While n partitions double, partition p gives the
    upper half of its slots to its *child* n + p. So a partition's first slot never changes.
    """

    def __init__(self, initial: int, count: int = 0) -> None:
        self.initial = initial
        self.count = count or initial
        shares = [(partition, initial) for partition in range(initial)]  # the i-th of n equal ones
        for child in range(initial, self.count):
            parent = self.parent_of(child)
            number, total = shares[parent]
            shares[parent] = 2 * number, 2 * total
            shares.append((2 * number + 1, 2 * total))
        self.shares: list[int] = [total for _, total in shares]  # n, for an n-th of the slots
        self.slots: list[range] = [
            range(number * SLOTS // total, (number + 1) * SLOTS // total)
            for number, total in shares
        ]
        starts = sorted([(slots.start, partition) for partition, slots in enumerate(self.slots)])
        self.in_slot_order: list[int] = [partition for _, partition in starts]

    def parent_of(self, child: int) -> int:
        """Return the partition whose split has created `child`, or will."""
        return child - (self.initial << (child // self.initial).bit_length() - 1)

    def partition_of_slot(self) -> list[int]:
        """Return a new list with the partition of each slot."""
        found: list[int] = []
        for partition in self.in_slot_order:
            found += [partition] * len(self.slots[partition])
        return found
