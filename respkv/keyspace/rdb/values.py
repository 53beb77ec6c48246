"""RDB encoding of one value: a type byte, then the content in that type's encoding.

A neutral value is (type name, content). The content is bytes for a string, a list of bytes for a
list or set, [field, value, ...] for a hash, [(member, score), ...] for a sorted set, and a
`NeutralStream` for a stream. A hash with field deadlines is an `ExpiringHash`.

respkv writes the plain encodings: every Redis version reads them and compacts them according to
its own limits.
"""

from typing import Any, Final

from respkv.errors import BadDataFormat
from respkv.keyspace.rdb.hashes import (
    EXPIRING_HASH_TYPES,
    ExpiringHash,
    dump_expiring_hash,
    load_expiring_hash,
)
from respkv.keyspace.rdb.listpack import listpack_items
from respkv.keyspace.rdb.old_packs import intset_items, ziplist_items, zipmap_items
from respkv.keyspace.rdb.payload import seal
from respkv.keyspace.rdb.primitives import (
    Reader,
    pack_double,
    pack_length,
    pack_string,
    pack_strings,
)
from respkv.keyspace.rdb.streams import (
    STREAM_TYPES,
    NeutralStream,
    dump_stream,
    dump_trailer,
    load_stream,
    load_trailer,
)
from respkv.keyspace.rdb.versions import REDIS_7_0, REDIS_7_4, VALKEY_9

Neutral = tuple[str, Any]

STRING: Final = 0
LIST: Final = 1
SET: Final = 2
ZSET: Final = 3
HASH: Final = 4
ZSET_2: Final = 5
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


def load_value(
    body: bytes, size: int = -1, version: int = REDIS_7_0, with_trailer: bool = True
) -> Neutral:
    """Return the value in the first `size` bytes; bytes after it are ignored, as in Redis.

    The exception is the trailer that `payload_of` gives a stream, if `with_trailer`.

    Raises:
        BadDataFormat: there is no value, or it is empty.
    """
    reader = Reader(body, size)
    value = read_value(reader, reader.byte(), version)
    if with_trailer and value[0] == "stream":
        load_trailer(reader, value[1])
    return value


def read_value(reader: Reader, kind: int, version: int) -> Neutral:
    """Read exactly one value of the type `kind`, as that RDB version defines it.

    Raises:
        BadDataFormat: the type is unknown, or the value is malformed or empty.
    """
    if kind == STRING:
        return "string", reader.string()
    if kind in (LIST, LIST_ZIPLIST, LIST_QUICKLIST, LIST_QUICKLIST_2):
        return "list", _checked(_list_items(kind, reader), 1)
    if kind in (SET, SET_INTSET, SET_LISTPACK):
        return "set", _checked(_set_items(kind, reader), 1)
    if kind in (HASH, HASH_ZIPMAP, HASH_ZIPLIST, HASH_LISTPACK):
        return "hash", _checked(_hash_items(kind, reader), 2)
    if kind in (ZSET, ZSET_2):
        return "zset", _scored(kind, reader)
    if kind in STREAM_TYPES:
        return "stream", load_stream(reader, kind)
    if kind == ZSET_ZIPLIST:
        return "zset", _scores_parsed(ziplist_items(reader.string()))
    if kind == ZSET_LISTPACK:
        return "zset", _scores_parsed(listpack_items(reader.string()))
    if kind in EXPIRING_HASH_TYPES:
        return "hash", load_expiring_hash(reader, kind, version).simplified()
    raise BadDataFormat


def needed_version(value: Neutral) -> int:
    """Return the RDB version that holds all of a value; Valkey's, where Redis has one too."""
    if isinstance(value[1], NeutralStream):
        return value[1].needed_version()
    return VALKEY_9 if isinstance(value[1], ExpiringHash) else REDIS_7_0


def payload_of(value: Neutral) -> bytes:
    """Return the payload for DUMP and RESTORE."""
    version = needed_version(value)
    body = dump_value(value, version)
    if value[0] == "stream" and version == REDIS_7_0:
        body += dump_trailer(value[1])
    return seal(body, version)


def dump_value(value: Neutral, version: int = REDIS_7_0) -> bytes:
    """Serialize a neutral value for `load_value`; state that the version lacks is dropped."""
    name, content = value
    if isinstance(content, ExpiringHash):
        if version >= REDIS_7_4:
            return dump_expiring_hash(content, version)
        content = content.items
    if name == "string":
        return b"\0" + pack_string(content)
    if name == "list":
        return b"\x01" + pack_length(len(content)) + pack_strings(content)
    if name == "set":
        return b"\x02" + pack_length(len(content)) + pack_strings(content)
    if name == "hash":
        return b"\x04" + pack_length(len(content) // 2) + pack_strings(content)
    if name == "stream":
        return dump_stream(content, version)
    parts = [b"\x05", pack_length(len(content))]
    for member, score in content:
        parts.append(pack_string(member))
        parts.append(pack_double(score))
    return b"".join(parts)


def _list_items(kind: int, reader: Reader) -> list[bytes]:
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
        data = reader.string()
        if node == NODE_PLAIN:
            items.append(data)
        elif node == _NODE_PACKED:
            items += listpack_items(data)
        else:
            raise BadDataFormat
    return items


def _set_items(kind: int, reader: Reader) -> list[bytes]:
    if kind == SET_INTSET:
        return intset_items(reader.string())
    if kind == SET_LISTPACK:
        return listpack_items(reader.string())
    return reader.strings(reader.count())


def _hash_items(kind: int, reader: Reader) -> list[bytes]:
    if kind == HASH_ZIPMAP:
        return zipmap_items(reader.string())
    if kind == HASH_ZIPLIST:
        return ziplist_items(reader.string())
    if kind == HASH_LISTPACK:
        return listpack_items(reader.string())
    return reader.strings(2 * reader.count())


def _scored(kind: int, reader: Reader) -> list[tuple[bytes, float]]:
    scored: list[tuple[bytes, float]] = []
    for _ in range(reader.count()):
        member = reader.string()
        scored.append((member, reader.double() if kind == ZSET_2 else reader.text_double()))
    return _checked_scores(scored)


def _scores_parsed(items: list[bytes]) -> list[tuple[bytes, float]]:
    if len(items) % 2:
        raise BadDataFormat
    try:
        scores = list(map(float, items[1::2]))
    except ValueError:
        raise BadDataFormat from None
    return _checked_scores(list(zip(items[::2], scores, strict=True)))


def _checked_scores(scored: list[tuple[bytes, float]]) -> list[tuple[bytes, float]]:
    if not scored or any([score != score for _, score in scored]):
        raise BadDataFormat
    return scored


def _checked(items: list[bytes], width: int) -> list[bytes]:
    if not items or len(items) % width:
        raise BadDataFormat
    return items
