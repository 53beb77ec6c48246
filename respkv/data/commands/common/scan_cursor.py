"""SCAN cursors in cluster mode; see "Listing all keys" in cluster/DESIGN.md."""

from typing import Final, NamedTuple

from respkv.data.keyspace.slots import PARTITIONS_MAX, SLOTS, Layout

SHARE_IDS: Final = 1 << 13
ALL_SLOTS: Final = 0  # the id of the share that has every slot
# Below it are plain cursors: position * initial partitions + partition. With up to 2**28 keys in a
# partition, cursors stay below 2**53, which JavaScript clients need.
EXTENDED: Final = 1 << 52
_RANGES: Final = 2 * PARTITIONS_MAX


class ScanCursor(NamedTuple):
    """A position in the partition that had exactly these slots; 0 is the start."""

    slots: range
    position: int = 0
    share_id: int = ALL_SLOTS

    def encode(self, initial: int) -> int:
        """Return the extended form. The i-th of n equal slot ranges has the number n + i."""
        total = initial
        while SLOTS // total > len(self.slots):
            total *= 2
        number = total - (-self.slots.start * total // SLOTS)
        return EXTENDED + (self.position * _RANGES + number) * SHARE_IDS + self.share_id


def decode_cursor(cursor: int, initial: int) -> ScanCursor:
    """Return the meaning of a cursor in either form. As in Redis, any number is accepted."""
    rest, share_id = divmod(cursor - EXTENDED, SHARE_IDS)
    position, number = divmod(rest, _RANGES)
    if cursor < EXTENDED or number < initial:
        position, number, share_id = cursor // initial, initial + cursor % initial, ALL_SLOTS
    total = initial << (number // initial).bit_length() - 1
    number -= total
    slots = range(number * SLOTS // total, (number + 1) * SLOTS // total)
    return ScanCursor(slots, position, share_id)


def cursor_after(partition: int, layout: Layout) -> int:
    """Return the cursor with which a scan of all slots continues after a partition; 0: the end."""
    following = layout.in_slot_order[layout.in_slot_order.index(partition) + 1 :]
    if following and layout.count > layout.initial:
        return ScanCursor(layout.slots[following[0]]).encode(layout.initial)
    return following[0] if following else 0
