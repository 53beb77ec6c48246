"""A node of a `Tree`, as the cache holds it and as its record stores it.

The payload is n u32 and the height u8, then n packed items. In an inner page those are followed by
the names of its n children, 8 bytes each, and by their counts and then their sizes, i64 each.
"""

from array import array
from struct import Struct
from typing import Final

from librt.strings import read_u64_be
from librt.vecs import append, extend, pop, vec
from mypy_extensions import i64, u64

from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer, pack_items, unpack_items
from respkv.data.keyspace.types.values import Container

NAME_BYTES: Final = 8
WORD_BYTES: Final = 8
PAGE_BYTES: Final = 350  # measured: an empty one, an item, and a child
ITEM_BYTES: Final = 50
CHILD_BYTES: Final = 150
_PADDING: Final = bytes(WORD_BYTES)
_HEADER: Final = Struct("<IB")


class Page(Container):
    """A leaf has items. An inner page has, for each child, the lowest item that it may hold."""

    def __init__(self, height: int, items: list[bytes]) -> None:
        super().__init__()
        self.height = height  # 0: a leaf
        self.items = items  # changed only by the methods below
        # The first 8 bytes of each item; empty until a search needs them. Comparing the items
        # themselves would miss the CPU's cache at each step.
        self._words: vec[u64] = vec[u64]()
        self.size: int = total_size(items)
        self.children: list[bytes] = []
        self.counts: vec[i64] = vec[i64]()  # of the items in the leaves below each child
        self.sizes: vec[i64] = vec[i64]()  # likewise

    def __len__(self) -> int:
        return len(self.items)

    def count_below(self, key: bytes, low: i64) -> i64:
        """Return what `bisect_left` does from `low` on. Those items must ascend."""
        if not len(self._words):
            self._words = _words_of(self.items)
        words, word = self._words, _word_of(key)
        high = len(words)
        while low < high:
            middle = (low + high) >> 1
            other = words[middle]
            if other == word and self.items[middle] == key:
                return middle
            if other < word or (other == word and self.items[middle] < key):
                low = middle + 1
            else:
                high = middle
        return low

    def may_have(self, at: i64, key: bytes) -> bool:
        """Return whether an item may begin with a key; `at` is its result of `count_below`."""
        return at < len(self._words) and (len(key) < WORD_BYTES or self._words[at] == _word_of(key))

    def insert(self, at: i64, item: bytes) -> None:
        """Add an item."""
        if len(self._words):
            words = self._words = append(self._words, 0)
            for later in range(len(words) - 1, at, -1):
                words[later] = words[later - 1]
            words[at] = _word_of(item)
        self.items.insert(at, item)
        self.size += len(item)

    def pop(self, at: i64) -> bytes:
        """Remove and return an item of a leaf."""
        if len(self._words):
            self._words = pop(self._words, at)[0]
        item = self.items.pop(at)
        self.size -= len(item)
        return item

    def splice(self, start: int, end: int, items: list[bytes]) -> None:
        """Replace some items by others."""
        words = self._words
        if len(words):
            head = extend(vec[u64](capacity=len(words) + len(items) + start - end), words[:start])
            self._words = extend(extend(head, _words_of(items)), words[end:])
        self.size += total_size(items) - total_size(self.items[start:end])
        self.items[start:end] = items

    def part(self, start: int, end: int) -> Page:
        """Return a new page with some of the items or children."""
        other = Page(self.height, self.items[start:end])
        if self.height:
            other.children = self.children[start:end]
            other.counts, other.sizes = self.counts[start:end], self.sizes[start:end]
        return other

    def extend(self, right: Page, lowest: bytes) -> None:
        """Append the content of the next page, for which its parent has the item `lowest`."""
        # No descent compares the first item of an inner page, so that may be out of date.
        items = [lowest, *right.items[1:]] if self.height else right.items
        self.splice(len(self.items), len(self.items), items)
        self.children += right.children
        self.counts = extend(self.counts, right.counts)
        self.sizes = extend(self.sizes, right.sizes)

    def insert_child(self, slot: int, lowest: bytes, name: bytes, count: i64, size: i64) -> None:
        """Add a child, which has `count` items of this `size` below it."""
        self.insert(slot, lowest)
        self.children.insert(slot, name)
        self.counts = extend(append(self.counts[:slot], count), self.counts[slot:])
        self.sizes = extend(append(self.sizes[:slot], size), self.sizes[slot:])

    def remove(self, start: int, end: int) -> None:
        """Remove some of the items or children."""
        self.splice(start, end, [])
        if self.height:
            del self.children[start:end]
            self.counts = extend(self.counts[:start], self.counts[end:])
            self.sizes = extend(self.sizes[:start], self.sizes[end:])

    def memory_bytes(self) -> int:
        each = CHILD_BYTES if self.height else ITEM_BYTES
        return PAGE_BYTES + self.size + each * len(self.items)

    def copy(self) -> Page:
        return self.part(0, len(self.items))

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        packed = _HEADER.pack(len(self.items), self.height) + pack_items(self.items)
        if not self.height:
            return packed
        return packed + b"".join(self.children) + bytes(self.counts) + bytes(self.sizes)


def total_size(items: list[bytes]) -> int:
    """Return the summed lengths."""
    size = 0
    for item in items:
        size += len(item)
    return size


def _word_of(item: bytes) -> u64:
    return read_u64_be(item if len(item) >= WORD_BYTES else item + _PADDING, 0)


def _words_of(items: list[bytes]) -> vec[u64]:
    return vec[u64]([_word_of(item) for item in items])


def sum_of(numbers: vec[i64], end: i64) -> i64:
    """Return the sum of the first `counts` or `sizes` of a page."""
    total: i64 = 0
    for at in range(end):
        total += numbers[at]
    return total


def load_page(payload: bytes) -> Page:
    """Return the page that `Page.dump` described."""
    count, height = _HEADER.unpack_from(payload)
    page = Page(height, unpack_items(payload, _HEADER.size, count))
    if height:
        end = len(payload) - 16 * count
        starts = range(end - NAME_BYTES * count, end, NAME_BYTES)
        page.children = [payload[at : at + NAME_BYTES] for at in starts]
        numbers = vec[i64](array("q", payload[end:]))
        page.counts, page.sizes = numbers[:count], numbers[count:]
    return page
