"""Selects entries of a stream, for the sizes of commands.

The entries of a paged stream may be far from its mean size. Their sizes come from its directory, so
a large selection is not read.
"""

from collections.abc import Callable
from typing import Final

from respkv.data.commands.sizes.values import ENTRY_BYTES, EXACT_BYTES, Size
from respkv.data.keyspace.paged.stream import NODE_ITEM, PagedNodes, PagedStream
from respkv.data.keyspace.types.streams.groups import Group
from respkv.data.keyspace.types.streams.stream import MAX_ID, Stream
from respkv.data.wire.streamed_reply import LONG_ITEMS

DIRECTORY_BYTES_MIN: Final = 32 << 10  # a smaller selection may share its nodes with many entries


def group_in(size: Size, name: bytes) -> Group | None:
    """Return a stream's group, if it is at hand."""
    stream = size.value
    return stream.groups.get(name) if isinstance(stream, Stream) else None


def may_be_large(size: Size, count: int) -> bool:
    """Return whether it is worth finding out which `count` entries a call takes."""
    return size.part(count).total_bytes >= EXACT_BYTES or _needs_directory(size, count)


def entries_between(size: Size, start: int, end: int, count: int, is_last: bool = False) -> Size:
    """Select the first or last `count` entries between two IDs."""
    found, stream, start = size.part(count), size.value, min(start, MAX_ID)
    if found.total_bytes >= EXACT_BYTES and isinstance(stream, Stream):
        found = size.part(stream.count_between(start, end, found.count))
    if isinstance(stream, PagedStream) and _needs_directory(size, found.count):
        stored_bytes = _range_bytes(stream.paged, start, end, found.count, is_last)
        return found.corrected(stored_bytes, ENTRY_BYTES)
    return found


def entries_among(size: Size, count: int, candidates: Callable[[int], list[int]]) -> Size:
    """Select `count` entries. `candidates` returns the IDs from which so many would be taken."""
    mean, stream = size.part(count), size.value
    if not isinstance(stream, PagedStream) or not _needs_directory(size, count):
        return mean
    measured, largest = min(count, LONG_ITEMS), _entry_bytes_max(stream)
    total = min(_entries_bytes(stream.paged, candidates(measured)), measured * largest)
    rest = min((count - measured) * largest, max(size.total_bytes - total, 0))
    return mean.corrected(total + rest, ENTRY_BYTES)


def _needs_directory(size: Size, count: int) -> bool:
    stream = size.value
    if not isinstance(stream, PagedStream):
        return False
    return min(count, size.count) * _entry_bytes_max(stream) > DIRECTORY_BYTES_MIN


def _entry_bytes_max(stream: PagedStream) -> int:
    last = stream.paged.last
    return 0 if last is None else max(stream.paged.pages.table.largest_bytes, last.memory_bytes())


def _node_bytes(nodes: PagedNodes, index: int) -> int:
    if index == nodes.count - 1:
        return nodes.at(index).memory_bytes()
    _, _, _, size, _ = NODE_ITEM.unpack(nodes.directory.get(index))
    return int(size)


def _entries_bytes(nodes: PagedNodes, entry_ids: list[int]) -> int:
    """Return the size of these entries. A large entry is alone in its node."""
    total = mean_bytes = 0
    first, last = 0, -1  # the IDs between them are in the node that was found last
    for entry_id in entry_ids:
        if not first <= entry_id <= last:
            at = nodes.index_of(entry_id)
            if at < 0 or entry_id > nodes.last_id_at(at):
                continue
            first, last = entry_id, nodes.last_id_at(at)
            mean_bytes = _node_bytes(nodes, at) // max(nodes.live_at(at), 1)
        total += mean_bytes
    return total


def _range_bytes(nodes: PagedNodes, start: int, end: int, count: int, is_last: bool) -> int:
    """Return the size of the nodes with the first or last `count` entries between two IDs."""
    first, last, total = max(nodes.index_of(start), 0), nodes.index_of(end), 0
    if first <= last and nodes.last_id_at(first) < start:
        first += 1
    for visited in range(last + 1 - first):
        if count <= 0:
            break
        at = last - visited if is_last else first + visited
        total += _node_bytes(nodes, at)
        count -= nodes.live_at(at) if visited else nodes.at(at).count_between(start, end)
    return total
