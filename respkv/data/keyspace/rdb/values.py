"""The type bytes of RDB, and the encodings of lists, sets, hashes and sorted sets."""

from typing import Any, Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.listpack import listpack_items
from respkv.data.keyspace.rdb.old_packs import intset_items, ziplist_items, zipmap_items
from respkv.data.keyspace.rdb.primitives import Reader

Neutral = tuple[str, Any]  # a type's name, and the content as its declaration describes it

STRING: Final = 0
LIST: Final = 1
SET: Final = 2
ZSET: Final = 3
HASH: Final = 4
ZSET_2: Final = 5
MODULE: Final = 7
HASH_ZIPMAP: Final = 9
LIST_ZIPLIST: Final = 10
SET_INTSET: Final = 11
ZSET_ZIPLIST: Final = 12
HASH_ZIPLIST: Final = 13
LIST_QUICKLIST: Final = 14
HASH_LISTPACK: Final = 16
ZSET_LISTPACK: Final = 17
LIST_QUICKLIST_2: Final = 18
STREAM_2: Final = 19  # the last type of Redis 7.0
SET_LISTPACK: Final = 20

NODE_PLAIN: Final = 1  # a quicklist node that holds one long item
_NODE_PACKED: Final = 2


def list_items(kind: int, reader: Reader) -> list[bytes]:
    """Read the items of a list."""
    if kind == LIST_ZIPLIST:
        return ziplist_items(reader.string())
    if kind == LIST:
        return reader.strings(reader.count())
    items: list[bytes] = []
    for _ in range(reader.count()):
        if kind == LIST_QUICKLIST:
            items += ziplist_items(reader.string())
            continue
        node = reader.length()
        if node == NODE_PLAIN:
            items.append(reader.string())
        elif node == _NODE_PACKED:
            items += listpack_items(reader.listpack())
        else:
            raise BadDataFormat
    return items


def set_items(kind: int, reader: Reader) -> list[bytes]:
    """Read the members of a set."""
    if kind == SET_INTSET:
        return intset_items(reader.string())
    if kind == SET_LISTPACK:
        return listpack_items(reader.listpack())
    return reader.strings(reader.count())


def hash_items(kind: int, reader: Reader) -> list[bytes]:
    """Read the alternating fields and values of a hash without deadlines."""
    if kind == HASH_ZIPMAP:
        return zipmap_items(reader.string())
    if kind == HASH_ZIPLIST:
        return ziplist_items(reader.string())
    if kind == HASH_LISTPACK:
        return listpack_items(reader.listpack())
    return reader.strings(2 * reader.count())


def scored_members(kind: int, reader: Reader) -> list[tuple[bytes, float]]:
    """Read the members and scores of a sorted set."""
    if kind == ZSET_ZIPLIST:
        return _scores_parsed(ziplist_items(reader.string()))
    if kind == ZSET_LISTPACK:
        return _scores_parsed(listpack_items(reader.listpack()))
    scored: list[tuple[bytes, float]] = []
    for _ in range(reader.count()):
        member = reader.string()
        scored.append((member, reader.double() if kind == ZSET_2 else reader.text_double()))
    return scored


def _scores_parsed(items: list[bytes]) -> list[tuple[bytes, float]]:
    if len(items) % 2:
        raise BadDataFormat
    try:
        scores = list(map(float, items[1::2]))
    except ValueError:
        raise BadDataFormat from None
    return list(zip(items[::2], scores, strict=True))
