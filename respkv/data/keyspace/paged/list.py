"""A list whose middle is in a tree. Both ends are in memory, so few pushes and pops reach a page."""

from collections.abc import Iterator
from itertools import islice
from struct import Struct
from typing import Any, Final

from respkv.data.keyspace.cache.page import ITEM_BYTES, total_size
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.paged.tree import UNSORTED, Tree
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import pack_items
from respkv.data.keyspace.strings.shared import SHORT_BYTES
from respkv.data.keyspace.types.list import LIST_BYTES, List
from respkv.data.storage.prefetch import Probe

LOOSE_LEAVES: Final = 4  # the ends together hold as much as this many leaves
KEPT_ITEMS: Final = 8  # at an end whose other items move to the tree
REMOVED_AT_ONCE: Final = 1_024
PROBED_LEAVES: Final = 64
_ENDS: Final = Struct("<II")


class PagedList(List):
    """The items are `_left` backwards, `_tree`, and `_right`. Reading moves none of them."""

    def __init__(self, pages: Subtable) -> None:
        super().__init__(is_paged=True)
        self._tree = Tree(pages, UNSORTED)
        self._left: list[bytes] = []
        self._right: list[bytes] = []

    def push(self, items: list[bytes], left: bool) -> None:
        end, tree = self._left if left else self._right, self._tree
        end += items
        self.count += len(items)
        self.payload_bytes += total_size(items)
        if (
            len(end) > LOOSE_LEAVES * tree.leaf_items
            or self.payload_bytes - tree.size > LOOSE_LEAVES * tree.leaf_bytes
        ):
            for is_left in (True, False):
                end = self._left if is_left else self._right
                if len(end) > tree.leaf_items or total_size(end) > tree.leaf_bytes:
                    self._move_to_tree(is_left, min(len(end) // 2, KEPT_ITEMS))

    def _move_to_tree(self, left: bool, kept: int) -> None:
        end, tree = self._left if left else self._right, self._tree
        moved, step = len(end) - kept, self.part_items() if kept else len(end) + 1
        for start in range(0, moved, step):
            items = end[start : min(start + step, moved)]
            tree.insert(0 if left else tree.count, items[::-1] if left else items)
        del end[:moved]

    def _filled_end(self, left: bool) -> list[bytes]:
        end, other = (self._left, self._right) if left else (self._right, self._left)
        if not end:
            if self._tree.count:
                items = self._tree.pop_leaf(left)
                end += items[::-1] if left else items
            else:
                end += other[::-1]
                other.clear()
        return end

    def pop(self, left: bool) -> bytes:
        item = self._filled_end(left).pop()
        self.count -= 1
        self.payload_bytes -= len(item)
        return item

    def drop(self, count: int, left: bool) -> None:
        loose = min(count, len(self._left if left else self._right))
        self.pop_some(loose, left)
        in_tree = min(count - loose, self._tree.count) if count > self._tree.leaf_items else 0
        start = 0 if left else self._tree.count - in_tree
        self._remove_from_tree(start, start + in_tree)
        self.pop_some(count - loose - in_tree, left)

    def _remove_from_tree(self, start: int, stop: int) -> None:
        size = self._tree.size
        self._tree.remove(start, stop)
        self.count -= stop - start
        self.payload_bytes -= size - self._tree.size

    def whole_tree(self) -> Tree:
        """Move both ends to the tree, and return it. A failed read leaves the list intact."""
        self._move_to_tree(True, 0)
        self._move_to_tree(False, 0)
        return self._tree

    def set(self, index: int, item: bytes) -> None:
        self.whole_tree().replace(index % self.count, item)
        self.payload_bytes = self._tree.size

    def insert(self, index: int, item: bytes) -> None:
        self.whole_tree().insert(index, [item])
        self.count, self.payload_bytes = self._tree.count, self._tree.size

    def between(self, start: int, end: int) -> list[bytes]:
        first = len(self._left)
        past = first + self._tree.count
        items = self._left[max(first - end, 0) : max(first - start, 0)]
        items.reverse()
        ahead = 1 if end - start > self._tree.leaf_items else 0
        items += self._tree.between(max(start - first, 0), end - first, ahead)
        if end > past:
            items += self._right[max(start - past, 0) : end - past]
        return items

    def size_below(self, index: int) -> int:
        """Return the size of the items before an index."""
        in_tree = index - len(self._left)
        loose = self._left[max(-in_tree, 0) :] + self._right[: max(in_tree - self._tree.count, 0)]
        return self._tree.size_below(in_tree) + total_size(loose)

    def _positions_of(self, item: bytes, left: bool, within: int, passed: int = 0) -> Iterator[int]:
        step, step_max = KEPT_ITEMS, self.part_items()
        while passed < within:
            step = min(2 * step, step_max, within - passed)
            start = passed if left else self.count - passed - step
            items = self.between(start, start + step)
            if item in items:
                for at in range(step) if left else range(step - 1, -1, -1):
                    if items[at] == item:
                        yield start + at
            passed += step

    def remove(self, item: bytes, left: bool, limit: int) -> int:
        before, passed, limit = self.count, 0, limit or self.count
        while wanted := min(limit - (before - self.count), REMOVED_AT_ONCE):
            found = list(islice(self._positions_of(item, left, self.count, passed), wanted))
            if not found:
                break
            passed = (found[-1] + 1 if left else self.count - found[-1]) - len(found)
            self.whole_tree()
            for position in reversed(found) if left else found:
                self._remove_from_tree(position, position + 1)
            if len(found) < wanted:
                break
        return before - self.count

    def probe(self, index: int, probe: Probe) -> None:
        """Probe the leaf with a position."""
        self._tree.probe_rank(index - len(self._left), probe)

    def probe_end(self, left: bool, pops: int, probe: Probe) -> None:
        """Probe the leaves that the next pops at one end need."""
        tree, pops = self._tree, pops - len(self._left if left else self._right)
        if tree.count and pops > 0:
            step = min(tree.leaf_items, tree.leaf_bytes * tree.count // (tree.size + 1) + 1)
            for rank in range(0, min(pops, PROBED_LEAVES * step), step):
                tree.probe_rank(rank if left else tree.count - 1 - rank, probe)

    def memory_bytes(self) -> int:
        each = 2 if self.payload_bytes < SHORT_BYTES * self.count else ITEM_BYTES  # as in memory
        return LIST_BYTES + self.payload_bytes + each * self.count

    def unpacked_bytes(self) -> int:
        return LIST_BYTES + self.payload_bytes + ITEM_BYTES * self.count

    def subtables(self) -> list[Any]:
        return [self._tree.pages]

    def head(self) -> bytes:
        ends = _ENDS.pack(len(self._left), len(self._right)) + pack_items(self._left + self._right)
        return self._tree.head() + ends

    def head_bytes(self) -> int:
        return self.payload_bytes - self._tree.size + ITEM_BYTES * (self.count - self._tree.count)

    def with_subtables(self, subtables: list[Any]) -> PagedList:
        return open_list(DumpReader(self.head()), subtables)


def open_list(head: DumpReader, subtables: list[Subtable]) -> PagedList:
    """Return the list that has this `head`."""
    list_ = PagedList(subtables[0])
    tree = list_._tree.load(head)
    left, right = head.unpack(_ENDS)
    items = head.strings(left + right)
    list_._left, list_._right = items[:left], items[left:]
    list_.count, list_.payload_bytes = tree.count + len(items), tree.size + total_size(items)
    return list_
