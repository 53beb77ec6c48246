"""A packed run of adjacent stream entries, corresponding to one listpack in Redis.

Approximate trimming drops entire nodes, so node boundaries are visible to clients. `listpack_bytes`
therefore tracks the size that the entries would have in Redis, with the default
stream-node-max-entries and stream-node-max-bytes. These are not configurable here, since all
replicas must agree.
"""

from abc import abstractmethod
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from struct import Struct
from typing import Any, Final

from respkv.base.buffers import concatenate
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.integers import NOT_INTEGER, integer_of
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer, pack_items
from respkv.data.keyspace.types.values import Container

NODE_ENTRIES_MAX: Final = 100
NODE_BYTES_MAX: Final = 4_096
NODE_BYTES: Final = 650  # measured: our own objects, whatever they hold
ENTRY_BYTES: Final = 21  # measured: an id, an offset, and a share of memory allocated ahead
SEQUENCE_MASK: Final = (1 << 64) - 1

SAME_FIELDS: Final = b"\0"
OWN_FIELDS: Final = b"\1"
LONG_ITEM: Final = 255  # means that a length of four bytes follows
_LENGTHS: Final = [bytes([length]) for length in range(LONG_ITEM)]
_HEADER: Final = Struct("<16s16sIIIQ")


class Node(Container):
    """Entries in ascending order; deleted ones keep their place until all are deleted.

    Entries with the same fields as the first one store only their values. `last` is the last id
    that was appended, even if deleted. It is a `Container` so that a cache can hold it as a page.
    """

    def __init__(self, first: int, fields: list[bytes]) -> None:
        super().__init__()
        self.first = first
        self.last = first
        self._first_ms: int = first >> 64
        self._first_sequence: int = first & SEQUENCE_MASK
        self.fields = fields
        self.ms: array[int] = array("Q")
        self.sequence: array[int] = array("Q")
        self.ends: array[int] = array("I")  # where each entry ends in `data`
        self.data: bytearray = bytearray()
        self.deleted: int = 0  # bitmap by position
        self.live: int = 0
        # The counts of entries, deleted entries and fields, and the zero that ends the header.
        self.listpack_bytes: int = 7 + 2 + 2 + integer_bytes(len(fields)) + 2
        for field in fields:
            self.listpack_bytes += string_bytes(field)

    def append(self, entry_id: int, items: list[bytes]) -> None:
        """Append an entry with the highest id so far; `items` alternates fields and values."""
        ms, sequence = entry_id >> 64, entry_id & SEQUENCE_MASK
        self.data += self._encode(ms, sequence, items)
        self.ms.append(ms)
        self.sequence.append(sequence)
        self.ends.append(len(self.data))
        self.last = entry_id
        self.live += 1

    def append_stored(
        self, data: bytearray, ms: bytearray, sequence: bytearray, ends: bytearray, size: int
    ) -> None:
        """Append entries, given as the bytes of the buffers; `size` is the new `listpack_bytes`."""
        self.data += data
        self.ms.frombytes(ms)
        self.sequence.frombytes(sequence)
        self.ends.frombytes(ends)
        self.last = self.id_at(-1)
        self.live += len(ends) // 4
        self.listpack_bytes = size

    def _encode(self, ms: int, sequence: int, items: list[bytes]) -> bytes:
        """Return an entry as `data` has it, and add its size to `listpack_bytes`."""
        parts: list[bytes] = []
        size = 2 + _difference_bytes(ms, self._first_ms)
        size += _difference_bytes(sequence, self._first_sequence)
        count = len(items) // 2
        if self._has_fields_of(items):
            parts.append(SAME_FIELDS)
            at, step = 1, 2
            size += integer_bytes(count + 3)
        else:
            parts.append(OWN_FIELDS)
            at, step = 0, 1
            size += integer_bytes(count) + integer_bytes(2 * count + 4)
        while at < len(items):
            item = items[at]
            head = _LENGTHS[len(item)] if len(item) < LONG_ITEM else _long_length(len(item))
            parts.append(head)
            parts.append(item)
            size += string_bytes(item)
            at += step
        self.listpack_bytes += size
        return concatenate(parts)

    def _has_fields_of(self, items: list[bytes]) -> bool:
        if len(items) != 2 * len(self.fields):
            return False
        for position, field in enumerate(self.fields):  # noqa: SIM110
            if items[2 * position] != field:
                return False
        return True

    def fits(self, items: list[bytes]) -> bool:
        """Return whether Redis would still add an entry with these items to the node."""
        size = self.listpack_bytes
        for item in items:
            size += len(item)
        return size < NODE_BYTES_MAX and len(self.ends) < NODE_ENTRIES_MAX

    def seal(self) -> None:
        """Release over-allocated memory: later entries go to other nodes."""
        self._copy_entries_of(self)

    def copy(self) -> Node:
        other = Node(self.first, self.fields)
        other._copy_entries_of(self)
        other.last, other.deleted, other.live = self.last, self.deleted, self.live
        other.listpack_bytes = self.listpack_bytes
        return other

    def _copy_entries_of(self, source: Node) -> None:
        self.data = source.data[:]
        self.ms = source.ms[:]
        self.sequence = source.sequence[:]
        self.ends = source.ends[:]

    def position(self, entry_id: int) -> int:
        """Return the position of the first entry not below `entry_id`, deleted or not."""
        ms = entry_id >> 64
        low = bisect_left(self.ms, ms)
        high = bisect_right(self.ms, ms, low)
        if low == high:
            return low
        return bisect_left(self.sequence, entry_id & SEQUENCE_MASK, low, high)

    def count_between(self, start: int, end: int) -> int:
        """Return how many live entries have ids from `start` to `end`."""
        first = self.position(start) if self.first < start else 0
        past = max(self.position(end + 1) if self.last > end else len(self.ends), first)
        return past - first - (self.deleted & (1 << past) - (1 << first)).bit_count()

    def id_at(self, position: int) -> int:
        """Return the id at a position."""
        return (self.ms[position] << 64) | self.sequence[position]

    def is_live(self, position: int) -> bool:
        """Return whether the entry at a position has not been deleted."""
        return not self.deleted or not (self.deleted >> position) & 1

    def first_live(self) -> int:
        """Return the position of the first entry that has not been deleted."""
        return (self.deleted + 1 & ~self.deleted).bit_length() - 1

    def skip_up(self, position: int) -> int:
        """Return the next live position above one that is not the last, or else the last."""
        above = self.deleted >> position + 1
        return min(position + (above + 1 & ~above).bit_length(), len(self.ends) - 1)

    def skip_down(self, position: int) -> int:
        """Return the next live position below one that is not the first, or else the first."""
        return max((~self.deleted & (1 << position) - 1).bit_length() - 1, 0)

    def delete(self, position: int) -> None:
        """Mark a live entry as deleted."""
        self.deleted |= 1 << position
        self.live -= 1

    def items_at(self, position: int) -> list[bytes]:
        """Return an entry's alternating fields and values."""
        start = self.ends[position - 1] if position else 0
        data = bytes(self.data[start : self.ends[position]])
        items: list[bytes] = []
        fields = None if data[0] else self.fields
        at, end = 1, len(data)
        while at < end:
            length = data[at]
            at += 1
            if length == LONG_ITEM:
                length = int.from_bytes(data[at : at + 4], "little")
                at += 4
            if fields is not None:
                items.append(fields[len(items) // 2])
            items.append(data[at : at + length])
            at += length
        return items

    def memory_bytes(self) -> int:
        return NODE_BYTES + len(self.data) + ENTRY_BYTES * len(self.ends)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        """Return the content in the form `load_node` reads."""
        header = _HEADER.pack(
            self.first.to_bytes(16, "big"),
            self.deleted.to_bytes(16, "big"),
            len(self.ends),
            len(self.fields),
            len(self.data),
            self.listpack_bytes,
        )
        arrays = (self.ms.tobytes(), self.sequence.tobytes(), self.ends.tobytes())
        return b"".join((header, pack_items(self.fields), *arrays, self.data))


class Nodes:
    """The nodes of a stream by index. Entries are appended to `last`, and deleted by `delete_entry`."""

    def __init__(self) -> None:
        self.count: int = 0
        self.last: Node | None = None
        self.sealed_bytes: int = 0  # the memory of all nodes but the last
        # Node-local, for what a reader has derived from `firsts`. It is dropped if ids may descend.
        self.before_removal: Callable[[Nodes, int, int], None] | None = None

    @abstractmethod
    def at(self, index: int, ahead: int = 0) -> Node:
        """Return a node. `ahead` is 1 or -1 if the caller will go on in that direction."""

    @abstractmethod
    def index_of(self, entry_id: int) -> int:
        """Return the index of the last node that begins at or below an id; -1 if there is none."""

    @abstractmethod
    def append(self, node: Node) -> None:
        """Add a last node."""

    @abstractmethod
    def delete_entry(self, index: int, position: int) -> None:
        """Mark a live entry as deleted. An earlier result of `at` need not show that."""

    def remove(self, start: int, stop: int) -> None:
        """Remove the nodes start <= index < stop."""
        if self.before_removal is not None:
            self.before_removal(self, start, stop)
        self._remove(start, stop)

    @abstractmethod
    def _remove(self, start: int, stop: int) -> None:
        """Like `remove`, without `before_removal`."""

    @abstractmethod
    def firsts(self, start: int, stop: int) -> list[int]:
        """Return the first id of each of the existing nodes start <= index < stop."""

    def live_at(self, index: int) -> int:
        """Return a node's `live`. This, `last_id_at` and `firsts` read no page with entries."""
        return self.at(index).live

    def last_id_at(self, index: int) -> int:
        """Return a node's `last`."""
        return self.at(index).last

    def memory_bytes(self) -> int:
        """Return the estimated memory of all nodes."""
        return self.sealed_bytes + (0 if self.last is None else self.last.memory_bytes())

    def all(self) -> Iterator[Node]:
        """Yield the nodes in order."""
        for index in range(self.count):
            yield self.at(index, 1)

    def subtables(self) -> list[Any]:
        """See `Container.subtables`."""
        return []


class MemoryNodes(Nodes):
    """Has all nodes in a list."""

    def __init__(self) -> None:
        super().__init__()
        self._nodes: list[Node] = []
        self._firsts: list[int] = []

    def at(self, index: int, ahead: int = 0) -> Node:
        return self._nodes[index]

    def index_of(self, entry_id: int) -> int:
        return bisect_right(self._firsts, entry_id) - 1

    def firsts(self, start: int, stop: int) -> list[int]:
        return self._firsts[start:stop]

    def append(self, node: Node) -> None:
        if self.last is not None:
            self.sealed_bytes += self.last.memory_bytes()
        self._nodes.append(node)
        self._firsts.append(node.first)
        self.count, self.last = self.count + 1, node

    def delete_entry(self, index: int, position: int) -> None:
        self._nodes[index].delete(position)

    def _remove(self, start: int, stop: int) -> None:
        self.sealed_bytes = self.memory_bytes() - sum(
            [node.memory_bytes() for node in self._nodes[start:stop]]
        )
        del self._nodes[start:stop]
        del self._firsts[start:stop]
        self.count, self.last = len(self._nodes), self._nodes[-1] if self._nodes else None
        if self.last is not None:
            self.sealed_bytes -= self.last.memory_bytes()


def load_node(dump: DumpReader) -> Node:
    """Return the node that `Node.dump` wrote."""
    first, deleted, entries, fields, data_bytes, listpack_bytes = dump.unpack(_HEADER)
    node = Node(int.from_bytes(first, "big"), dump.strings(fields))
    node.deleted = int.from_bytes(deleted, "big")
    node.ms.frombytes(dump.read(8 * entries))
    node.sequence.frombytes(dump.read(8 * entries))
    node.ends.frombytes(dump.read(4 * entries))
    node.data += dump.read(data_bytes)
    node.last = node.id_at(entries - 1)
    node.live = entries - node.deleted.bit_count()
    node.listpack_bytes = listpack_bytes
    return node


def integer_bytes(number: int) -> int:
    """Return the size of an integer in a listpack, with the length after it."""
    if 0 <= number <= 127:
        return 2
    if -4_096 <= number <= 4_095:
        return 3
    if -(1 << 15) <= number < 1 << 15:
        return 4
    if -(1 << 23) <= number < 1 << 23:
        return 5
    return 6 if -(1 << 31) <= number < 1 << 31 else 10


def string_bytes(item: bytes) -> int:
    """Return the size of a string in a listpack; strings that look like integers become such."""
    number = integer_of(item)
    if number != NOT_INTEGER:
        return integer_bytes(number)
    length = len(item)
    if length < 64:
        length += 1
    elif length < 4_096:
        length += 2
    else:
        length += 5
    return length + back_length_bytes(length)


def back_length_bytes(size: int) -> int:
    """Return the size of the back-length field that follows an element of `size` bytes."""
    if size < 128:
        return 1
    if size < 16_383:  # Redis' bounds are one below what seven bits a byte could hold
        return 2
    if size < 2_097_151:
        return 3
    return 4 if size < 268_435_455 else 5


def _difference_bytes(number: int, base: int) -> int:
    return integer_bytes(signed_difference(number, base))


def signed_difference(number: int, base: int) -> int:
    """Return the difference of two u64, which wraps into the signed range in C."""
    difference = number - base
    if -(1 << 31) <= difference < 1 << 31:  # compiled, the comparisons below need long integers
        return difference
    if difference >= 1 << 63:
        return difference - (1 << 64)
    return difference + (1 << 64) if difference < -(1 << 63) else difference


def _long_length(length: int) -> bytes:
    return b"\xff" + length.to_bytes(4, "little")
