"""Estimates how much memory a payload will take as a value, without unpacking it."""

from typing import Final

from respkv.data.keyspace.rdb import hashes, templates, values
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.streams import STREAM_TYPES

ITEM_BYTES: Final = 100  # overhead per member
PACKED_TIMES: Final = 8  # items of a few bytes take this many times more as objects
NODES_MAX: Final = 1_000  # nodes that are sampled; the rest is extrapolated

_PLAIN: Final = frozenset((values.LIST, values.SET, values.ZSET, values.HASH, values.ZSET_2))
_IN_NODES: Final = frozenset((values.LIST_QUICKLIST, values.LIST_QUICKLIST_2, *STREAM_TYPES))


def estimate_memory(reader: Reader, kind: int) -> int:
    """Return the estimated bytes of a value in one of Redis' encodings, or raise BadDataFormat."""
    if kind in (hashes.REDIS_TABLE, hashes.REDIS_LISTPACK):
        reader.take(hashes.TIME_BYTES)
    if kind in _PLAIN or kind in (hashes.VALKEY_TABLE, hashes.REDIS_TABLE):
        return len(reader.data) + ITEM_BYTES * reader.count()
    if kind in templates.OWN_TEMPLATE_TYPES:
        return _with_own_template(reader, kind)
    if kind not in _IN_NODES:
        return reader.skip_string() * (PACKED_TIMES if kind != values.STRING else 1)
    count = reader.count(least=0)
    sampled = min(count, NODES_MAX)
    estimate = 0
    for _ in range(sampled):
        times = PACKED_TIMES
        if kind == values.LIST_QUICKLIST_2:
            if reader.length() == values.NODE_PLAIN:
                times = 1
        elif kind != values.LIST_QUICKLIST:
            reader.skip_string()  # the node's first id
        estimate += reader.skip_string() * times
    return estimate * count // max(sampled, 1)


def _with_own_template(reader: Reader, kind: int) -> int:
    if reader.length() == templates.PACKED_FIELDS:
        estimate = reader.skip_string() * PACKED_TIMES
    else:
        count = reader.count()
        estimate = ITEM_BYTES * count
        if count > NODES_MAX:
            return estimate + len(reader.data)
        estimate += sum([reader.skip_string() for _ in range(count)])
    if kind == templates.OWN_LISTPACK:
        return estimate + reader.skip_string() * PACKED_TIMES
    return estimate + len(reader.data)
