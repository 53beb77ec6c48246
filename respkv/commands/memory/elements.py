"""The sizes of particular elements, which may be far above the mean of their value.

Those of a paged value come from its index or its directory, so a large selection is not read.
"""

from respkv.keyspace.cache.cache import CachedKey
from respkv.keyspace.cache.subtables import Subtable
from respkv.keyspace.paged.stream import NODE_ITEM, PagedNodes, PagedStream
from respkv.keyspace.types.hash import Hash
from respkv.keyspace.types.values import Value
from respkv.storage.records import size_at


def fields_bytes(hash_: Hash, fields: list[bytes]) -> int:
    """Return the size of these fields. A repeated one counts each time."""
    if not hash_.is_paged():
        return sum([len(hash_.get(field) or b"") for field in fields])
    names: Subtable = hash_.subtables()[0]
    return sum([_row_bytes(names.by_key.get(at), names.table.likely_address(at)) for at in fields])


def rows_bytes(names: Subtable, start: int, end: int) -> int:
    """Return the size of the fields or members at some positions."""
    total = 0
    for position in range(start, end):
        total += _row_bytes(names.by_position.get(position), names.table.address(position))
    return total


def _row_bytes(cached: CachedKey | None, address: int) -> int:
    return int(size_at(address)) if cached is None else cached.size


def entry_bytes_max(value: Value | None) -> int:
    """Return a bound on the size of an entry of a paged stream; 0 for any other value."""
    if not isinstance(value, PagedStream) or value.paged.last is None:
        return 0
    return max(value.paged.pages.table.largest_bytes, value.paged.last.memory_bytes())


def _node_bytes(nodes: PagedNodes, index: int) -> int:
    if index == nodes.count - 1:
        return nodes.at(index).memory_bytes()
    _, _, _, size, _ = NODE_ITEM.unpack(nodes.directory.get(index))
    return int(size)


def entries_bytes(nodes: PagedNodes, entry_ids: list[int]) -> int:
    """Return the size of these entries. A large entry is alone in its node."""
    total = 0
    for entry_id in entry_ids:
        at = nodes.index_of(entry_id)
        if at >= 0 and entry_id <= nodes.last_id_at(at):
            total += _node_bytes(nodes, at) // max(nodes.live_at(at), 1)
    return total


def range_bytes(nodes: PagedNodes, start: int, end: int, count: int, is_reversed: bool) -> int:
    """Return the size of the nodes with the first or last `count` entries between two IDs."""
    first, last, total = max(nodes.index_of(start), 0), nodes.index_of(end), 0
    if first <= last and nodes.last_id_at(first) < start:
        first += 1
    for visited in range(last + 1 - first):
        if count <= 0:
            break
        at = last - visited if is_reversed else first + visited
        total += _node_bytes(nodes, at)
        count -= nodes.live_at(at) if visited else nodes.at(at).count_between(start, end)
    return total
