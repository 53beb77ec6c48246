"""A node of a `Tree`, as the cache holds it and as its record stores it.

The payload is n u32 and the height u8, then n packed items. In an inner page those are followed by
the names of its n children, 8 bytes each, and by their counts and then their sizes, i64 each.
"""

from array import array
from struct import Struct
from typing import Final

from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer, pack_items, unpack_items
from respkv.data.keyspace.types.values import Container

NAME_BYTES: Final = 8
PAGE_BYTES: Final = 350  # measured: an empty one, an item, and a child
ITEM_BYTES: Final = 50
CHILD_BYTES: Final = 150
_HEADER: Final = Struct("<IB")


class Page(Container):
    """A leaf has items. An inner page has, for each child, the lowest item that it may hold."""

    def __init__(self, height: int, items: list[bytes]) -> None:
        super().__init__()
        self.height = height  # 0: a leaf
        self.items = items
        self.size: int = total_size(items)
        self.children: list[bytes] = []
        self.counts: list[int] = []  # of the items in the leaves below each child
        self.sizes: list[int] = []  # likewise

    def __len__(self) -> int:
        return len(self.items)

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
        self.items += items
        self.size += total_size(items)
        self.children += right.children
        self.counts += right.counts
        self.sizes += right.sizes

    def remove(self, start: int, end: int) -> None:
        """Remove some of the items or children."""
        self.size -= total_size(self.items[start:end])
        del self.items[start:end]
        if self.height:
            del self.children[start:end], self.counts[start:end], self.sizes[start:end]

    def memory_bytes(self) -> int:
        each = CHILD_BYTES if self.height else ITEM_BYTES
        return PAGE_BYTES + self.size + each * len(self.items)

    def copy(self) -> Page:
        return self.part(0, len(self.items))

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        packed = _HEADER.pack(len(self.items), self.height) + pack_items(self.items)
        if not self.height:
            return packed
        return packed + b"".join(self.children) + array("q", self.counts + self.sizes).tobytes()


def total_size(items: list[bytes]) -> int:
    """Return the summed lengths."""
    size = 0
    for item in items:
        size += len(item)
    return size


def load_page(payload: bytes) -> Page:
    """Return the page that `Page.dump` described."""
    count, height = _HEADER.unpack_from(payload)
    page = Page(height, unpack_items(payload, _HEADER.size, count))
    if height:
        end = len(payload) - 16 * count
        starts = range(end - NAME_BYTES * count, end, NAME_BYTES)
        page.children = [payload[at : at + NAME_BYTES] for at in starts]
        numbers: list[int] = array("q", payload[end:]).tolist()
        page.counts, page.sizes = numbers[:count], numbers[count:]
    return page
