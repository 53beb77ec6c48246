"""A binary heap of numbers, which takes 8 bytes for each."""

from collections.abc import Iterator
from heapq import heappop, heappush

from mypy_extensions import i64

from respkv.data.storage.word_array import WORD_BITS, WORD_MASK, WordArray


class WordHeap:
    """Holds numbers from 0 to 2^63 - 1. The least is at index 0."""

    def __init__(self) -> None:
        self.count: i64 = 0
        self.words = WordArray()

    def at(self, index: i64) -> i64:
        """Return the number at an index below `count`."""
        return self.words.get(2 * index) << WORD_BITS | self.words.get(2 * index + 1)

    def push(self, number: i64) -> None:
        """Add a number."""
        index = self.count
        self.count += 1
        while index and (parent := self.at((index - 1) >> 1)) > number:
            self._put(index, parent)
            index = (index - 1) >> 1
        self._put(index, number)

    def pop(self) -> None:
        """Remove the least number."""
        self.count -= 1
        number = self.at(self.count)
        index: i64 = 0
        while (child := 2 * index + 1) < self.count:
            least = self.at(child)
            if child + 1 < self.count and (right := self.at(child + 1)) < least:
                child, least = child + 1, right
            if least >= number:
                break
            self._put(index, least)
            index = child
        self._put(index, number)
        self.words.truncate(2 * self.count)

    def ascending(self) -> Iterator[int]:
        """Yield the numbers without removing them: a child is never below its parent."""
        frontier = [(int(self.at(0)), 0)] if self.count else []
        while frontier:
            number, index = heappop(frontier)
            for child in range(2 * index + 1, min(2 * index + 3, int(self.count))):
                heappush(frontier, (int(self.at(child)), child))
            yield number

    def _put(self, index: i64, number: i64) -> None:
        self.words.set_unsaved(2 * index, number >> WORD_BITS)
        self.words.set_unsaved(2 * index + 1, number & WORD_MASK)
