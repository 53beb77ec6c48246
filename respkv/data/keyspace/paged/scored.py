"""Names in the order of an 8-byte score: the members of a sorted set, or fields with deadlines."""

from collections.abc import Iterator
from heapq import merge
from itertools import islice
from typing import Final

from respkv.base.steps import Steps
from respkv.data.keyspace.cache.page import total_size
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.paged.tree import WHOLE, Tree

SCORE_BYTES: Final = 8
REMOVED_AT_ONCE: Final = 1_024
SORTED_ITEMS: Final = 16_384  # sorting this many takes about 10 ms
SORTED_BYTES: Final = 4 << 20
MERGED_AT_ONCE: Final = 512


class ScoredNames:
    """`names` has each one's score, and `tree` each score followed by its name."""

    def __init__(self, names: Subtable, pages: Subtable) -> None:
        self.names = names
        self.tree = Tree(pages, WHOLE)
        self._unsorted: list[bytes] = []  # while it is loaded
        self._unsorted_bytes: int = 0
        self._sorted: list[Tree] = []

    def set(self, name: bytes, score: bytes) -> bool:
        """Give a name a score; return whether the name is new."""
        old = self.names.put(name, score)
        if isinstance(old, bytes):
            self.tree.discard(old + name)
        self.tree.put(score + name)
        return old is None

    def remove(self, name: bytes) -> bool:
        """Remove a name; return whether it was there."""
        old = self.names.pop(name)
        if isinstance(old, bytes):
            self.tree.discard(old + name)
        return old is not None

    def part_names(self) -> int:
        """Return how many names a bulk removal reads at a time."""
        count = (1 << 20) * self.tree.count // (self.tree.size + 1) + 1
        return self.names.table.limit_part(min(count, REMOVED_AT_ONCE))

    def remove_ranks(self, start: int, stop: int, removed: list[bytes] | None) -> None:
        """Remove the names start <= rank < stop, lowest first, and add them to `removed`."""
        while start < stop:
            items = self.tree.between(start, min(stop, start + self.part_names()), 1)
            for item in items:
                name = item[SCORE_BYTES:]
                self.names.discard(name)
                if removed is not None:
                    removed.append(name)
            self.tree.remove(start, start + len(items))
            stop -= len(items)

    def load(self, names: list[bytes], scores: list[bytes]) -> None:
        """Add distinct names to a new object, which is unusable until `sorting` has run.

        Adding them to the tree one by one would rewrite a page for each, so this is a merge sort.
        """
        self.names.append(names, scores)
        self.load_order(names, scores)

    def load_order(self, names: list[bytes], scores: list[bytes]) -> None:
        """Like `load`, for names that have their records already."""
        self._unsorted += [scores[at] + name for at, name in enumerate(names)]
        self._unsorted_bytes += total_size(names)
        if len(self._unsorted) > SORTED_ITEMS or self._unsorted_bytes > SORTED_BYTES:
            self._sorted.append(Tree(self.tree.pages, WHOLE))
            self._sorted[-1].insert(0, sorted(self._unsorted))
            self.tree.pages.relieve()
            self._unsorted, self._unsorted_bytes = [], 0

    def sorting(self, step: int = MERGED_AT_ONCE) -> Steps[None]:
        """Complete the calls of `load`."""
        merged = merge(sorted(self._unsorted), *map(_draining, self._sorted))
        self._unsorted, self._sorted = [], []
        while items := list(islice(merged, step)):
            self.tree.insert(self.tree.count, items)
            yield 0


def _draining(tree: Tree) -> Iterator[bytes]:
    while tree.count:
        yield from tree.pop_leaf(True)
