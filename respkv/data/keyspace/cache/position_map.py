"""Maps positions to cached keys, without hashing if they were cached in their order."""

from respkv.data.keyspace.cache.sharded_dict import ShardedDict


class PositionMap[V]:
    """The lowest positions are in a list, and all others in a dict. No value may be None.

    A collection that fits into the cache is usually all in the list. Removing one of its elements
    then saves four operations on a dict, each of which would miss the CPU's cache.
    """

    def __init__(self) -> None:
        self._lowest: list[V | None] = []
        self._listed: int = 0  # the values in it; it grows only while at least half is filled
        self._others: ShardedDict[int, V] = ShardedDict()

    def get(self, position: int) -> V | None:
        """Return the value at a position, or None."""
        if 0 <= position < len(self._lowest):
            return self._lowest[position]
        return self._others.get(position)

    def add(self, position: int, value: V) -> None:
        """Store a value at a position that has none."""
        if position < len(self._lowest):
            self._lowest[position] = value
        elif position == len(self._lowest) and position <= 2 * self._listed:
            self._lowest.append(value)
        else:
            self._others.add(position, value)
            return
        self._listed += 1

    def replace(self, position: int, value: V) -> None:
        """Store a value at a position that has one."""
        if position < len(self._lowest):
            self._lowest[position] = value
        else:
            self._others.replace(position, value)

    def remove(self, position: int) -> None:
        """Remove the value at a position that has one."""
        if position >= len(self._lowest):
            self._others.remove(position)
            return
        self._listed -= 1
        if not self._listed:
            self._lowest = []
        elif position == len(self._lowest) - 1:
            self._lowest.pop()
        else:
            self._lowest[position] = None

    def compact(self) -> None:
        """Free the slots of removed values."""
        self._others.compact()
        if 16 * self._listed < len(self._lowest):  # a dict is smaller
            for position, value in enumerate(self._lowest):
                if value is not None:
                    self._others.add(position, value)
            self._lowest, self._listed = [], 0

    def __contains__(self, position: int) -> bool:
        return self.get(position) is not None

    def __len__(self) -> int:
        return self._listed + len(self._others)
