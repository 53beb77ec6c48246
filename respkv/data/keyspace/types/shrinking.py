"""Frees the spare capacity of dicts and arrays, which Python keeps when items are removed singly.

The memory estimates go by the number of items, so nothing would count or evict that capacity.
Call these functions after each removal. They measure only when the length is a power of two.
"""

from sys import getsizeof
from typing import Any, Final

ITEMS_MIN: Final = 8
ITEMS_MAX: Final = 1 << 15  # copying more would be a pause
# A new dict takes 40 bytes an item, and twice that under steady insertions and removals.
DICT_ITEM_BYTES_MAX: Final = 100
ARRAY_ITEM_BYTES_MAX: Final = 24


def _is_due(count: int) -> bool:
    return count & (count - 1) == 0 and ITEMS_MIN <= count <= ITEMS_MAX


def shrink_dict(items: dict[Any, Any]) -> None:
    """Rebuild a dict in place if it is mostly empty. Its order stays."""
    if _is_due(len(items)) and getsizeof(items) > DICT_ITEM_BYTES_MAX * len(items):
        keys, values = list(items), list(items.values())
        items.clear()
        items.update(zip(keys, values, strict=True))


def shrink_array(items: Any) -> None:
    """Like `shrink_dict`, for a list, or an array of 8-byte numbers."""
    if _is_due(len(items)) and getsizeof(items) > ARRAY_ITEM_BYTES_MAX * len(items):
        kept = items[:]
        del items[:]
        items.extend(kept)
