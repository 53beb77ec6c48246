"""A counted B+-tree of byte strings, whose pages are in a subtable."""

from struct import Struct
from typing import Final

from librt.vecs import append, vec
from mypy_extensions import i64

from respkv.data.keyspace.cache.cached_key import CachedKey
from respkv.data.keyspace.cache.page import Page, sum_of, total_size
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe

BYTES_PER_ITEM: Final = 64  # a page of a given size has room for at most this many items
UNSORTED_FACTOR: Final = 4  # such a tree is used at its ends, so larger leaves cost no more writes
READ_AHEAD_PAGES: Final = 16
WHOLE: Final = 0  # in place of the size of a key
UNSORTED: Final = -1  # likewise
_HEAD: Final = Struct("<8sQQ")

Siblings = list[tuple[bytes, Page]]  # new pages, each with its lowest item


class Tree:
    """Items by rank. Unless it is `UNSORTED`, they ascend by their first `key_bytes`, which differ.

    A full page splits, and neighbours merge when they fit into three quarters of a page. No page is
    empty. The shape is node-local: no reply, dump or digest depends on it.
    """

    def __init__(self, pages: Subtable, key_bytes: int) -> None:
        self.pages = pages
        self.count: int = 0
        self.size: int = 0  # of all items
        factor = UNSORTED_FACTOR if key_bytes == UNSORTED else 1
        self.leaf_bytes: int = factor * pages.budget.page_bytes
        self.leaf_items: int = max(self.leaf_bytes // BYTES_PER_ITEM, 2)
        self._children_max: int = max(pages.budget.page_bytes // BYTES_PER_ITEM, 3)
        self._key_bytes = key_bytes
        self._root = b""
        # The result of the last descent: the `_depth` inner pages from the root on, with the slot
        # that was taken in each, and the offset in the leaf. Clearing a list would free its memory.
        self._path: list[CachedKey] = []
        self._slots: vec[i64] = vec[i64]()
        self._depth: i64 = 0
        self._offset: int = 0

    def head(self) -> bytes:
        """Return the state outside the pages."""
        return _HEAD.pack(self._root, self.count, self.size)

    def load(self, head: DumpReader) -> Tree:
        """Adopt a result of `head`, and return this tree."""
        root, self.count, self.size = head.unpack(_HEAD)
        self._root = root if self.count else b""
        return self

    # --- reading -----------------------------------------------------------------------------

    def get(self, rank: int) -> bytes:
        """Return the item of an existing rank."""
        return _page(self._descend_to_rank(rank)).items[self._offset]

    def between(self, start: int, stop: int, ahead: int = 0) -> list[bytes]:
        """Return the items start <= rank < stop. `ahead`: 1 or -1 if later calls go on that way."""
        found: list[bytes] = []
        stop = min(stop, self.count)
        while start < stop:
            misses = self.pages.budget.misses
            items = _page(self._descend_to_rank(start)).items
            some = items[self._offset : self._offset + stop - start]
            found += some
            later = start + (ahead or 1) * READ_AHEAD_PAGES * len(items)
            if self.pages.budget.misses != misses and (ahead or later < stop):
                self.probe_rank(later, Probe())  # starts the read
            start += len(some)
        return found

    def rank(self, key: bytes) -> int:
        """Return how many items are below `key`."""
        if not self.count:
            return 0
        self._descend_to_key(key)
        rank: i64 = self._offset
        for level in range(self._depth):
            rank += sum_of(_page(self._path[level]).counts, self._slots[level])
        return rank

    def size_below(self, rank: int) -> int:
        """Return the size of the items below any rank."""
        if not 0 < rank < self.count:
            return self.size if rank > 0 else 0
        size = total_size(_page(self._descend_to_rank(rank)).items[: self._offset])
        for level in range(self._depth):
            size += sum_of(_page(self._path[level]).sizes, self._slots[level])
        return size

    def find(self, key: bytes) -> bytes | None:
        """Return the item with this key; None if there is none."""
        if not self.count:
            return None
        leaf = _page(self._descend_to_key(key))
        return leaf.items[self._offset] if self._is_at(leaf, key) else None

    def probe_rank(self, rank: int, probe: Probe) -> None:
        """Probe the pages that lead to a rank, up to the first cold one."""
        self._probe(rank, b"", probe)

    def probe_key(self, key: bytes, probe: Probe) -> None:
        """Like `probe_rank`."""
        self._probe(0, key, probe)

    def _probe(self, rank: int, key: bytes, probe: Probe) -> None:
        if not 0 <= rank < self.count or not self.pages.needs_probes():
            return
        cached = self.pages.warm_page(self._root, probe, True)
        while cached is not None and (page := _page(cached)).height:
            slot = _slot_of(page, key) if key else 0
            while rank >= page.counts[slot]:
                rank -= page.counts[slot]
                slot += 1
            cached = self.pages.warm_page(page.children[slot], probe, page.height > 1)

    def _begin_descent(self) -> CachedKey:
        self.pages.relieve()
        self._depth = 0
        return self.pages.page(self._root)

    def _descend(self, cached: CachedKey, page: Page, slot: i64) -> CachedKey:
        """Add an inner page to the path, and return one of its children."""
        depth = self._depth
        if depth < len(self._path):
            self._path[depth] = cached
            self._slots[depth] = slot
        else:
            self._path.append(cached)
            self._slots = append(self._slots, slot)
        self._depth = depth + 1
        return self.pages.page(page.children[slot])

    def _descend_to_rank(self, rank: i64) -> CachedKey:
        """Return the leaf with a rank; the last one for `count`."""
        cached = self._begin_descent()
        below: i64 = self.count
        while (page := _page(cached)).height:
            counts = page.counts
            slot: i64 = 0
            if 2 * rank < below:
                while rank >= counts[slot]:
                    rank -= counts[slot]
                    slot += 1
            else:
                slot = len(counts) - 1
                rank -= below - counts[slot]
                while rank < 0:
                    slot -= 1
                    rank += counts[slot]
            below = counts[slot]
            cached = self._descend(cached, page, slot)
        self._offset = rank
        return cached

    def _descend_to_key(self, key: bytes) -> CachedKey:
        cached = self._begin_descent()
        while (page := _page(cached)).height:
            cached = self._descend(cached, page, _slot_of(page, key))
        self._offset = page.count_below(key, 0)
        return cached

    def _is_at(self, leaf: Page, key: bytes) -> bool:
        return leaf.may_have(self._offset, key) and self._key_of(leaf.items[self._offset]) == key

    def _key_of(self, item: bytes) -> bytes:
        return item if self._key_bytes == WHOLE else item[: self._key_bytes]

    # --- changing ----------------------------------------------------------------------------

    def insert(self, rank: int, items: list[bytes]) -> None:
        """Add some thousands of items at most, before a rank or at the end."""
        if items:
            cached = self._descend_to_rank(rank) if self.count else self._new_root()
            leaf, offset = self._changing(cached), self._offset
            side = _side(offset, len(leaf.items))
            leaf.splice(offset, offset, items)
            self._settle(cached, len(items), total_size(items), side)

    def replace(self, rank: int, item: bytes) -> None:
        """Replace the item of an existing rank."""
        self._replace(self._descend_to_rank(rank), item)

    def put(self, item: bytes) -> None:
        """Add an item, in place of any other with its key."""
        key = self._key_of(item)
        cached = self._descend_to_key(key) if self.count else self._new_root()
        if self._is_at(_page(cached), key):
            self._replace(cached, item)
            return
        leaf = self._changing(cached)
        leaf.insert(self._offset, item)
        self._settle(cached, 1, len(item), _side(self._offset, len(leaf.items) - 1))

    def discard(self, key: bytes) -> bytes | None:
        """Remove and return the item with this key; None if there is none."""
        if not self.count:
            return None
        cached = self._descend_to_key(key)
        leaf = _page(cached)
        if not self._is_at(leaf, key):
            return None
        if len(leaf.items) > 1:
            return self._pop(cached)
        item, rank = leaf.items[0], self.rank(key)
        self.remove(rank, rank + 1)
        return item

    def pop(self, is_first: bool) -> bytes:
        """Remove and return the first or the last item; there must be one."""
        rank = 0 if is_first else self.count - 1
        cached = self._end_leaf(is_first)
        if len(_page(cached).items) > 1:
            return self._pop(cached)
        item = _page(cached).items[0]
        self.remove(rank, rank + 1)
        return item

    def pop_leaf(self, is_first: bool) -> list[bytes]:
        """Remove and return the items of the first or the last leaf; there must be one."""
        items = _page(self._end_leaf(is_first)).items.copy()
        start = 0 if is_first else self.count - len(items)
        self.remove(start, start + len(items))
        return items

    def _end_leaf(self, is_first: bool) -> CachedKey:
        """Descend to the first or the last item. After a miss, start to read a later leaf."""
        misses, rank = self.pages.budget.misses, 0 if is_first else self.count - 1
        cached = self._descend_to_rank(rank)
        if self.pages.budget.misses != misses:
            distance = READ_AHEAD_PAGES * len(_page(cached).items)
            self.probe_rank(distance if is_first else rank - distance, Probe())
        return cached

    def remove(self, start: int, stop: int) -> None:
        """Remove the existing ranks start <= rank < stop. Leaves that go as a whole are not read."""
        if start == stop:
            return
        cached = self._begin_descent()
        self.size -= self._remove_below(cached, start, stop)
        self.count -= stop - start
        self._lower_root(cached)

    def _lower_root(self, cached: CachedKey) -> None:
        """Free the root while it is empty or has only one child."""
        while not self.count or ((page := _page(cached)).height and len(page.children) == 1):
            self.pages.free_page(self._root)
            self._root = page.children[0] if self.count else b""
            self._path, self._slots = [], vec[i64]()
            if not self.count:
                break
            cached = self.pages.page(self._root)

    def _remove_below(self, cached: CachedKey, start: int, stop: int) -> int:
        """Return the size of the removed items."""
        page = _page(cached)
        self.pages.changing(cached)
        size = page.size
        if not page.height:
            page.remove(start, stop)
            self.pages.resize(cached)
            return size - page.size
        size = slot = 0
        shrunk: list[int] = []
        while stop > 0:
            count = int(page.counts[slot])
            low, high = max(start, 0), min(stop, count)
            start, stop = start - count, stop - count
            if high - low == count:
                size += page.sizes[slot]
                self._free(page.children[slot], page.height - 1)
                page.remove(slot, slot + 1)
                self.pages.resize(cached)
                continue
            if low < high:
                child = self.pages.page(page.children[slot])
                length = len(_page(child).items)
                removed = self._remove_below(child, low, high)
                if len(_page(child).items) < length:
                    shrunk.append(slot)
                page.counts[slot] -= high - low
                page.sizes[slot] -= removed
                size += removed
            slot += 1
        for slot in reversed(shrunk):
            if self._merge(page, slot):
                self.pages.resize(cached)
        return size

    def _merge(self, parent: Page, slot: int) -> bool:
        """Join a child with a neighbour if both are sparse; return whether `parent` has changed."""
        for right in range(max(slot, 1), min(slot + 2, len(parent.children))):
            try:
                if self._are_sparse(parent, slot, right):
                    self._join(parent, right)
                    return True
            except RecordDamaged:  # the read has reported it, and the command needs no neighbour
                break
        return False

    def _are_sparse(self, parent: Page, slot: int, right: int) -> bool:
        """Judge the children `right - 1` and `right`, one of which is `slot`. It reads no leaf."""
        if parent.height == 1:
            return (
                4 * (parent.counts[right - 1] + parent.counts[right]) <= 3 * self.leaf_items
                and 4 * (parent.sizes[right - 1] + parent.sizes[right]) <= 3 * self.leaf_bytes
            )
        if 2 * self._width(parent, slot) > self._children_max:
            return False
        width = self._width(parent, right - 1) + self._width(parent, right)
        return 4 * width <= 3 * self._children_max

    def _width(self, parent: Page, slot: int) -> int:
        return len(_page(self.pages.page(parent.children[slot])).items)

    def _join(self, parent: Page, right: int) -> None:
        pages = self.pages
        kept, freed = pages.page(parent.children[right - 1]), pages.page(parent.children[right])
        pages.changing(kept)
        page = _page(kept)
        seam = len(page.items)
        page.extend(_page(freed), parent.items[right])
        pages.free_page(freed.key)
        parent.counts[right - 1] += parent.counts[right]
        parent.sizes[right - 1] += parent.sizes[right]
        parent.remove(right, right + 1)
        if page.height:
            self._merge(page, seam)
        pages.resize(kept)

    def _free(self, name: bytes, height: int) -> None:
        if height:
            for child in _page(self.pages.page(name)).children:
                self._free(child, height - 1)
        self.pages.free_page(name)

    def _new_root(self) -> CachedKey:
        self._root, self._offset = self.pages.add_page(Page(0, [])), 0
        self._depth = 0
        return self.pages.page(self._root)

    def _changing(self, cached: CachedKey) -> Page:
        self.pages.changing(cached)
        return _page(cached)

    def _replace(self, cached: CachedKey, item: bytes) -> None:
        leaf = self._changing(cached)
        growth = len(item) - len(leaf.items[self._offset])
        leaf.splice(self._offset, self._offset + 1, [item])
        self._settle(cached, 0, growth, 0)

    def _pop(self, cached: CachedKey) -> bytes:
        """The leaf must keep an item."""
        item = self._changing(cached).pop(self._offset)
        self._settle(cached, -1, -len(item), 0)
        return item

    def _settle(self, cached: CachedKey, added: int, growth: int, side: int) -> None:
        """Update the path after the items of the last descent's leaf have changed."""
        pages, page = self.pages, _page(cached)
        self.count += added
        self.size += growth
        siblings = self._split(page, side)
        pages.resize(cached)
        # A leaf that was written with a larger page size splits even when it shrinks.
        has_shrunk = growth < 0 and siblings is None
        while self._depth:
            self._depth -= 1
            cached, slot = self._path[self._depth], self._slots[self._depth]
            if added or growth or siblings is not None:
                page = self._changing(cached)
                page.counts[slot] += added
                page.sizes[slot] += growth
            if siblings is not None:
                siblings = self._adopt(page, slot, siblings)
                pages.resize(cached)
            elif has_shrunk and self._merge(page, slot):
                pages.resize(cached)
            else:
                has_shrunk = False
        if has_shrunk:
            self._lower_root(cached)
        while siblings is not None:
            root = Page(page.height + 1, [])
            root.insert_child(0, b"", self._root, self.count, self.size)
            siblings, page = self._adopt(root, 0, siblings), root
            self._root = pages.add_page(root)

    def _adopt(self, parent: Page, slot: int, siblings: Siblings) -> Siblings | None:
        """Add the pages that were split off a child, and return those split off the parent."""
        side = _side(slot, len(parent.items) - 1)
        for at, (lowest, page) in enumerate(siblings, slot + 1):
            count: i64 = len(page.items)
            size: i64 = page.size
            if page.height:
                count, size = sum_of(page.counts, count), sum_of(page.sizes, count)
            parent.insert_child(at, lowest, self.pages.add_page(page), count, size)
            parent.counts[slot] -= count
            parent.sizes[slot] -= size
        # Insertions at the edge of a full page would otherwise split off a page for each item.
        self._merge(parent, slot + len(siblings))
        self._merge(parent, slot)
        return self._split(parent, side)

    def _split(self, page: Page, side: int) -> Siblings | None:
        """Cut new pages off the end of a page that is too large; return None for any other.

        A page that has grown at one `side` will probably go on so, and the others are left full.
        """
        items = page.items
        items_max = self._children_max if page.height else self.leaf_items
        if len(items) <= items_max and (page.height or page.size <= self.leaf_bytes):
            return None
        enough_bytes = self.leaf_bytes
        if not side:
            items_max, enough_bytes = min(items_max, len(items) * 5 // 9 + 1), page.size * 5 // 9
        cuts: list[int] = []
        count = size = 0
        for at in range(len(items)) if side >= 0 else range(len(items) - 1, -1, -1):
            length = 0 if page.height else len(items[at])
            if count and (
                count == items_max or size > enough_bytes or size + length > self.leaf_bytes
            ):
                cuts.append(at if side >= 0 else at + 1)
                count = size = 0
            count, size = count + 1, size + length
        siblings: Siblings = []
        for cut in sorted(cuts, reverse=True):
            lowest = items[cut] if page.height else self._separator(items[cut - 1], items[cut])
            siblings.append((lowest, page.part(cut, len(items))))
            page.remove(cut, len(items))
        return siblings[::-1] or None  # one item may be larger than a page

    def _separator(self, low: bytes, high: bytes) -> bytes:
        """Return the shortest start of `high` that is above `low`."""
        if self._key_bytes == UNSORTED:
            return b""
        at, end = 0, min(len(low), len(high))
        while at < end and low[at] == high[at]:
            at += 1
        return high[: at + 1]


def _page(cached: CachedKey) -> Page:
    page = cached.value
    assert isinstance(page, Page)
    return page


def _slot_of(page: Page, key: bytes) -> i64:
    """Return the child of an inner page in which a key belongs."""
    slot = page.count_below(key, 1)
    return slot if page.may_have(slot, key) and page.items[slot] == key else slot - 1


def _side(at: int, last: int) -> int:
    """Return 1 or -1 for an insertion at the end or at the start, and otherwise 0."""
    return 1 if at == last else 0 if at else -1
