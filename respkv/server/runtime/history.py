"""A bounded record of things that took long."""

from typing import Any, Final

SPAN_SECONDS_MIN: Final = 0.002  # shorter fsyncs and commands leave no span
SPANS_MAX: Final = 128


class History:
    """Keeps the latest items of each magnitude, so that many short ones displace no long one."""

    def __init__(self, length: int) -> None:
        self._length = length
        self._by_magnitude: dict[int, list[Any]] = {}

    def add(self, duration_ms: int, item: object) -> None:
        """Add an item."""
        items = self._by_magnitude.setdefault(duration_ms.bit_length(), [])
        items.append(item)
        if len(items) > self._length:
            del items[0]

    def items(self) -> list[Any]:
        """Return all items, in no particular order."""
        return [item for items in self._by_magnitude.values() for item in items]

    def clear(self) -> None:
        """Delete all items."""
        self._by_magnitude.clear()
