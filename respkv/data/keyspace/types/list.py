"""The list type: its abstract base, and its two forms in memory."""

from abc import abstractmethod
from collections.abc import Iterator
from itertools import islice
from struct import pack
from typing import ClassVar, Final

from respkv.base.buffers import concatenate
from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import SHARED_AT_ONCE, VERBATIM_PACKER, Packer, share_equal
from respkv.data.keyspace.strings.shared import SHORT_BYTES
from respkv.data.keyspace.types.collection import Collection
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.list_block import BLOCK_ITEMS, Block, dump_blocks
from respkv.data.keyspace.types.memory_estimate import SLOT_BYTES
from respkv.data.keyspace.types.packed import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_short,
    header,
    sizes_of,
    split,
    total_size,
)
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, Piece

# Measured: an empty list, a block without its items, a bytes object with its slot in a block.
LIST_BYTES: Final = 200
BLOCK_BYTES: Final = 170
LOOSE_ITEM_BYTES: Final = 48
# Of a listpack in Redis: an empty one, a short item without its bytes, and one limited by its count.
LISTPACK_BYTES: Final = 7
LISTPACK_ITEM_BYTES: Final = 2
LISTPACK_BYTES_MAX: Final = 8192
_HEADERS: Final[list[bytes]] = [header(count, 0, 0) for count in range(256)]  # of a packed list


class List(Collection):
    """Byte strings from left to right."""

    type_code: ClassVar[int] = 2
    type_name: ClassVar[str] = "list"

    def __init__(self, is_paged: bool) -> None:
        super().__init__(is_paged)
        self.count: int = 0

    def __len__(self) -> int:
        return self.count

    @abstractmethod
    def push(self, items: list[bytes], left: bool) -> None:
        """Add items at one end, one after the other."""

    @abstractmethod
    def pop(self, left: bool) -> bytes:
        """Remove and return the item at one end; the list must not be empty."""

    @abstractmethod
    def drop(self, count: int, left: bool) -> None:
        """Like `pop_some`, but discard the items; entire blocks are dropped without unpacking."""

    @abstractmethod
    def set(self, index: int, item: bytes) -> None:
        """Replace the item at an existing position, counted from the end if negative."""

    @abstractmethod
    def insert(self, index: int, item: bytes) -> None:
        """Add an item in front of position `index`, or at the end."""

    @abstractmethod
    def between(self, start: int, end: int) -> list[bytes]:
        """Return the items of the existing positions start <= position < end."""

    def find(self, item: bytes, left: bool, skip: int, limit: int, within: int) -> list[int]:
        """Return the positions of `item`, searching from one end and skipping `skip` matches.

        Returns at most `limit` positions (0: all), and examines at most `within` items.
        """
        positions = self._positions_of(item, left, min(within, self.count))
        end = min(skip + limit, self.count) if limit else None
        return list(islice(positions, min(skip, self.count), end))

    @abstractmethod
    def _positions_of(self, item: bytes, left: bool, within: int) -> Iterator[int]:
        """Yield the positions of `item` among the `within` items at one end."""

    @abstractmethod
    def remove(self, item: bytes, left: bool, limit: int) -> int:
        """Remove at most `limit` items (0: all) equal to `item`, beginning at one end."""

    def pop_some(self, count: int, left: bool) -> list[bytes]:
        """Remove and return at most `count` items of one end, the outermost first."""
        return [self.pop(left) for _ in range(min(count, self.count))]

    def get(self, index: int) -> bytes:
        """Return the item at an existing position, counted from the end if negative."""
        return self.between(index % self.count, index % self.count + 1)[0]

    def all(self) -> list[bytes]:
        """Return all items."""
        return self.between(0, self.count)

    def parts(self) -> Iterator[list[bytes]]:
        """Yield all items, a bounded number at a time; nothing may change the list meanwhile."""
        for start, end in self.ranges():
            yield self.between(start, end)

    def encoding(self, limits: Limits) -> bytes:
        """Go by the current size. Redis keeps a quicklist until it has shrunk to half the limit."""
        limit = limits.list_max_listpack_size  # of the items; if negative, of the bytes
        bytes_max = 2048 << min(-limit, 5) if limit < 0 else LISTPACK_BYTES_MAX
        size = LISTPACK_BYTES + self.payload_bytes + LISTPACK_ITEM_BYTES * self.count
        fits = size <= bytes_max and (limit < 0 or self.count <= max(limit, 1))
        return b"listpack" if fits else b"quicklist"

    def pieces(self) -> Iterator[Piece]:
        yield pack("<I", self.count)
        yield from self.parts()


class MemoryList(List):
    """Blocks, as in Redis' quicklist. None is empty, and those between the two ends are packed."""

    def __init__(self, items: list[bytes] | None = None) -> None:
        super().__init__(is_paged=False)
        self._blocks: list[Block] = []
        self._packed_items: int = 0
        if items:
            self.push(items, left=False)

    # --- the ends ----------------------------------------------------------------------------

    def push(self, items: list[bytes], left: bool) -> None:
        blocks = self._blocks
        end = 0 if left else -1
        start = 0
        while start < len(items):
            if not blocks or blocks[end].count == BLOCK_ITEMS:
                if len(blocks) > 1:
                    self._pack(blocks[end])
                blocks.insert(0 if left else len(blocks), Block([]))
            block = blocks[end]
            loose = self._loose(block)
            if len(items) == 1:
                loose.insert(0 if left else len(loose), items[0])
            elif left:
                loose[:0] = items[start : start + BLOCK_ITEMS - block.count][::-1]
            else:
                loose += items[start : start + BLOCK_ITEMS - block.count]
            start += len(loose) - block.count
            block.count = len(loose)
        self.count += len(items)
        self.payload_bytes += len(items[0]) if len(items) == 1 else sum(map(len, items))

    def pop(self, left: bool) -> bytes:
        end = 0 if left else -1
        block = self._blocks[end]
        item = self._loose(block).pop(end)
        block.count -= 1
        if not block.count:
            self._blocks.pop(end)
        self.count -= 1
        self.payload_bytes -= len(item)
        return item

    def pop_some(self, count: int, left: bool) -> list[bytes]:
        end = 0 if left else -1
        popped: list[bytes] = []
        while len(popped) < count and self._blocks:
            block = self._blocks[end]
            loose = self._loose(block)
            taken = min(count - len(popped), block.count)
            if left:
                popped += loose[:taken]
                del loose[:taken]
            else:
                popped += loose[: -taken - 1 : -1]
                del loose[-taken:]
            block.count -= taken
            if not block.count:
                self._blocks.pop(end)
        self.count -= len(popped)
        self.payload_bytes -= sum(len(item) for item in popped)
        return popped

    def drop(self, count: int, left: bool) -> None:
        blocks = self._blocks
        whole = 0
        while whole < len(blocks) and blocks[whole if left else -1 - whole].count <= count:
            block = blocks[whole if left else -1 - whole]
            count -= block.count
            self._count_block(block, -1)
            whole += 1
        if left:
            del blocks[:whole]
        else:
            del blocks[len(blocks) - whole :]
        self.pop_some(count, left)

    # --- by position -------------------------------------------------------------------------

    def get(self, index: int) -> bytes:
        at, offset = self._locate(index % self.count)
        return self._blocks[at].item(offset)

    def set(self, index: int, item: bytes) -> None:
        at, offset = self._locate(index % self.count)
        loose = self._loose(self._blocks[at])
        self.payload_bytes += len(item) - len(loose[offset])
        loose[offset] = item
        self._compact(at, at + 1)

    def insert(self, index: int, item: bytes) -> None:
        if index == self.count:
            self.push([item], left=False)
            return
        at, offset = self._locate(index)
        loose = self._loose(self._blocks[at])
        loose.insert(offset, item)
        parts = [loose]
        if len(loose) > BLOCK_ITEMS:
            parts = [loose[: BLOCK_ITEMS // 2], loose[BLOCK_ITEMS // 2 :]]
        self._blocks[at : at + 1] = [Block(part) for part in parts]
        self.count += 1
        self.payload_bytes += len(item)
        self._compact(at, at + len(parts))

    def between(self, start: int, end: int) -> list[bytes]:
        if start == end:
            return []
        at, offset = self._locate(start)
        items = self._blocks[at].read()[offset : offset + end - start]
        while len(items) < end - start:
            at += 1
            block = self._blocks[at]
            missing = end - start - len(items)
            items += block.read() if block.count <= missing else block.read()[:missing]
        return items

    # --- by value ----------------------------------------------------------------------------

    def _positions_of(self, item: bytes, left: bool, within: int) -> Iterator[int]:
        passed = 0
        for at in range(len(self._blocks)):
            block = self._blocks[at if left else -1 - at]
            if passed >= within:
                break
            if block.may_hold(item) and item in (candidates := block.read()):
                for step in range(min(block.count, within - passed)):
                    if candidates[step if left else -1 - step] == item:
                        yield passed + step if left else self.count - 1 - passed - step
            passed += block.count

    def remove(self, item: bytes, left: bool, limit: int) -> int:
        blocks = self._blocks
        wanted = limit or self.count
        removed = 0
        changed: list[int] = []
        for step in range(len(blocks)):
            at = step if left else len(blocks) - 1 - step
            block = blocks[at]
            if not block.may_hold(item):
                continue
            block.items = without(self._loose(block), item, left, wanted - removed)
            removed += block.count - len(block.items)
            block.count = len(block.items)
            changed.append(at)
            if removed == wanted:
                break
        self.count -= removed
        self.payload_bytes -= len(item) * removed
        for at in sorted(changed, reverse=True):
            self._compact(at, at + 1)
        return removed

    # --- blocks ------------------------------------------------------------------------------

    def _locate(self, index: int) -> tuple[int, int]:
        """Return the block number of an existing position, and the offset in that block."""
        blocks = self._blocks
        first = blocks[0].count
        if index < first:
            return 0, index
        if self.count - first - blocks[-1].count == BLOCK_ITEMS * (len(blocks) - 2):  # all are full
            return 1 + (index - first) // BLOCK_ITEMS, (index - first) % BLOCK_ITEMS
        if 2 * index < self.count:
            at, start = 0, 0
            while start + blocks[at].count <= index:
                start += blocks[at].count
                at += 1
        else:
            at, start = len(blocks), self.count
            while start > index:
                at -= 1
                start -= blocks[at].count
        return at, index - start

    def _count_block(self, block: Block, sign: int) -> None:
        self.count += sign * block.count
        self.payload_bytes += sign * block.payload_bytes()
        if block.packed:
            self._packed_items += sign * block.count

    def _loose(self, block: Block) -> list[bytes]:
        """Unpack a block if necessary and return its mutable item list."""
        if block.packed:
            block.unpack()
            self._packed_items -= block.count
        return block.items

    def _pack(self, block: Block) -> None:
        if block.pack():
            self._packed_items += block.count

    def _compact(self, start: int, end: int) -> None:
        """Merge changed blocks with neighbours where they fit, drop empty ones, pack the rest."""
        blocks = self._blocks
        start = max(start - 1, 0)
        remaining: list[Block] = []
        for block in blocks[start : end + 1]:
            if not block.count:
                continue
            if remaining and remaining[-1].count + block.count <= BLOCK_ITEMS:
                self._loose(remaining[-1]).extend(self._loose(block))
                remaining[-1].count += block.count
            else:
                remaining.append(block)
        blocks[start : end + 1] = remaining
        for at in range(max(start, 1), min(start + len(remaining), len(blocks) - 1)):
            self._pack(blocks[at])

    # --- as a value --------------------------------------------------------------------------

    def is_small(self) -> bool:
        return self.count <= SMALL_ELEMENTS and self.payload_bytes < SHORT_BYTES * self.count

    def packed(self) -> Packed | None:
        return new_packed_list(self.all())

    def memory_bytes(self) -> int:
        are_shared = self.payload_bytes <= self.count  # by the interpreter, up to one byte
        loose_bytes = SLOT_BYTES if are_shared else LOOSE_ITEM_BYTES
        items = self._packed_items + loose_bytes * (self.count - self._packed_items)
        return LIST_BYTES + BLOCK_BYTES * len(self._blocks) + items + self.payload_bytes

    def unpacked_bytes(self) -> int:
        return self.memory_bytes() + LOOSE_ITEM_BYTES * self._packed_items

    def copy(self) -> MemoryList:
        other = MemoryList()
        for block in self._blocks:
            other._blocks.append(block.copy())
            other._count_block(block, 1)
        return other

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        head = pack("<I", self.count)
        if self._packed_items and packer is VERBATIM_PACKER:
            return head + dump_blocks(self._blocks)
        return head + packer.pack(self.all())

    def free_some(self, items: int) -> int:
        freed = min(items, self.count)
        self.drop(freed, left=False)
        return freed


def bounds(count: int, first: int, last: int) -> tuple[int, int]:
    """Return positions `first` to `last` (from the end if negative) as a half-open range.

    It is (0, 0) if a list of `count` items has none of them.
    """
    if first < 0:
        first = max(first + count, 0)
    if last < 0:
        last += count
    last = min(last, count - 1)
    return (0, 0) if first > last else (first, last + 1)


def without(items: list[bytes], item: bytes, left: bool, limit: int) -> list[bytes]:
    """Return the items without at most `limit` that equal `item`, beginning at one end."""
    remaining: list[bytes] = []
    for each in items if left else items[::-1]:
        if limit and each == item:
            limit -= 1
        else:
            remaining.append(each)
    return remaining if left else remaining[::-1]


def loading_list(dump: DumpReader, empty: List | None = None) -> Steps[List]:
    """Return the list that `List.dump` described; `empty` has the form that it should get."""
    count = int.from_bytes(dump.read(4), "little")
    list_ = MemoryList() if empty is None else empty
    if isinstance(list_, MemoryList) and count > BLOCK_ITEMS:
        sizes = dump.sizes_below(count, SHORT_BYTES)
        for start in range(0, len(sizes), BLOCK_ITEMS):
            block, own = Block([]), sizes[start : start + BLOCK_ITEMS]
            block.count, block.packed = len(own), own + dump.read(sum(own))
            list_._blocks.append(block)
            list_._count_block(block, 1)
            if size := dump.step():
                yield size
    for items in dump.parts(count - list_.count):
        if count >= SHARED_AT_ONCE:
            share_equal(items, 0)
        list_.push(items, left=False)
        if size := dump.step():
            yield size
    return list_


class PackedList(Packed):
    """The items from left to right; the header has only their count."""

    __slots__ = ()

    type_code: ClassVar[int] = 2
    type_name: ClassVar[str] = "list"

    def push(self, items: list[bytes], left: bool) -> None:
        for item in items:
            data = self.data
            first = HEADER_BYTES + data[0]
            head, size, sizes = _HEADERS[data[0] + 1], BYTE[len(item)], data[HEADER_BYTES:first]
            if left:
                self.data = concatenate([head, size, sizes, item, data[first:]])
            else:
                self.data = concatenate([head, sizes, size, data[first:], item])

    def pop(self, left: bool) -> bytes:
        data = self.data
        first = HEADER_BYTES + data[0]
        head = _HEADERS[data[0] - 1]
        if left:
            end = first + data[HEADER_BYTES]
            self.data = head + data[HEADER_BYTES + 1 : first] + data[end:]
            return data[first:end]
        start = len(data) - data[first - 1]
        self.data = head + data[HEADER_BYTES : first - 1] + data[first:start]
        return data[start:]

    def remove(self, item: bytes, left: bool, limit: int) -> int:
        count = self.data[0]
        items = without(self.between(0, count), item, left, limit or count)
        if len(items) < count:
            self.data = _HEADERS[len(items)] + sizes_of(items) + b"".join(items)
        return count - len(items)

    def between(self, start: int, end: int) -> list[bytes]:
        data = self.data
        return split(data, HEADER_BYTES + data[0] + total_size(data, start), start, end - start)

    def unpacked(self) -> MemoryList:
        return MemoryList(self.between(0, self.data[0]))

    def _header_for(self, dumped: bytes, longest: int) -> bytes:
        return _HEADERS[dumped[0]]


def new_packed_list(items: list[bytes]) -> PackedList | None:
    """Return a list of these items, from left to right; None if it is not small."""
    if len(items) > SMALL_ELEMENTS or not are_short(items):
        return None
    return PackedList(_HEADERS[len(items)] + sizes_of(items) + concatenate(items))
