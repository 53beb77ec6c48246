"""A sorted set of stream IDs, optimized for appends; it backs the pending entries lists."""

from abc import abstractmethod
from bisect import bisect_left, bisect_right, insort
from typing import Final

BLOCK_MAX: Final = 512  # inserting moves half a block on average: 2 KiB


class SortedIds:
    """The base of both forms."""

    @abstractmethod
    def __len__(self) -> int:
        """Return how many numbers it has."""

    @abstractmethod
    def add(self, number: int) -> None:
        """Add a new number."""

    @abstractmethod
    def remove(self, number: int) -> None:
        """Remove an existing number."""

    def first(self) -> int:
        """Return the smallest number; there must be one."""
        return self.not_below(0, 1)[0]

    @abstractmethod
    def last(self) -> int:
        """Return the largest number; there must be one."""

    @abstractmethod
    def not_below(self, start: int, count: int) -> list[int]:
        """Return the `count` smallest numbers from `start` on, or fewer."""

    def add_some(self, numbers: list[int]) -> None:
        """Add new numbers, given in ascending order."""
        for number in numbers:
            self.add(number)

    def discard(self, number: int) -> None:
        """Remove a number if it is there."""
        if self.not_below(number, 1) == [number]:
            self.remove(number)

    def all(self) -> list[int]:
        """Return all numbers in ascending order."""
        return self.not_below(0, len(self))

    def pop_last(self, count: int) -> list[int]:
        """Remove and return at most `count` of the largest numbers that are objects in memory."""
        return []


class MemoryIds(SortedIds):
    """Distinct numbers in blocks; `_firsts[i]` is above block i - 1 and not above block i."""

    def __init__(self) -> None:
        self._blocks: list[list[int]] = []
        self._firsts: list[int] = []
        self._count: int = 0

    def __len__(self) -> int:
        return self._count

    def add(self, number: int) -> None:
        self._count += 1
        if not self._blocks or number > self._blocks[-1][-1]:
            if self._blocks and len(self._blocks[-1]) < BLOCK_MAX:
                self._blocks[-1].append(number)
            else:
                self._blocks.append([number])
                self._firsts.append(number)
            return
        at = max(bisect_right(self._firsts, number) - 1, 0)
        block = self._blocks[at]
        insort(block, number)
        self._firsts[at] = min(self._firsts[at], number)
        if len(block) > BLOCK_MAX:
            half = block[BLOCK_MAX // 2 :]
            del block[BLOCK_MAX // 2 :]
            self._blocks.insert(at + 1, half)
            self._firsts.insert(at + 1, half[0])

    def add_some(self, numbers: list[int]) -> None:
        last = self._blocks[-1] if self._blocks else []
        if numbers and last and numbers[0] > last[-1] and len(last) + len(numbers) <= BLOCK_MAX:
            last += numbers
            self._count += len(numbers)
        else:
            super().add_some(numbers)

    def remove(self, number: int) -> None:
        at = bisect_right(self._firsts, number) - 1
        block = self._blocks[at]
        del block[bisect_left(block, number)]
        self._count -= 1
        if not block:
            del self._blocks[at]
            del self._firsts[at]
        if len(block) & len(block) - 1 == 0 and len(self._blocks) > 1:  # whenever it has halved
            self._merge_around(at)

    def _merge_around(self, at: int) -> None:
        blocks = self._blocks
        for right in range(max(at, 1), min(at + 2, len(blocks))):
            if len(blocks[right - 1]) + len(blocks[right]) <= BLOCK_MAX // 2:
                blocks[right - 1].extend(blocks.pop(right))
                del self._firsts[right]
                return

    def last(self) -> int:
        return self._blocks[-1][-1]

    def not_below(self, start: int, count: int) -> list[int]:
        at = max(bisect_right(self._firsts, start) - 1, 0)
        found: list[int] = []
        while at < len(self._blocks) and len(found) < count:
            block = self._blocks[at]
            position = bisect_left(block, start) if block[0] < start else 0
            found += block[position : position + count - len(found)]
            at += 1
        return found

    def pop_last(self, count: int) -> list[int]:
        if not self._blocks:
            return []
        block = self._blocks[-1]
        taken = block[-count:]
        del block[-count:]
        self._count -= len(taken)
        if not block:
            self._blocks.pop()
            self._firsts.pop()
        return taken
