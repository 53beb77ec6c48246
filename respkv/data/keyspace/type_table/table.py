"""The table of data types, and the operations that take a value of any type."""

from io import SEEK_END, BytesIO
from typing import Final

from respkv.base.errors import BadDataFormat
from respkv.base.module_list import MODULES, load
from respkv.base.semantics import SEMANTICS
from respkv.data.keyspace.rdb.back_lengths import may_be_ambiguous
from respkv.data.keyspace.rdb.payload import FOOTER_BYTES, body_bytes, seal, version_of
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.streams import (
    STREAM_TYPES,
    dump_stream,
    dump_trailer,
    load_trailer,
)
from respkv.data.keyspace.rdb.values import MODULE, Neutral
from respkv.data.keyspace.rdb.versions import (
    REDIS_7_0,
    REDIS_8_8,
    VALKEY_TYPE_MAX,
    is_known,
    is_valkey,
)
from respkv.data.keyspace.type_table.base import DataType, Loader
from respkv.data.keyspace.type_table.basic import HashType, ListType, SetType, StringType, ZSetType
from respkv.data.keyspace.type_table.module import ModuleType
from respkv.data.keyspace.type_table.stream import StreamType, has_ambiguous_item
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.values import Container, Value, type_name

TYPES: Final[dict[str, DataType]] = {}  # by name
LOADERS: Final[dict[int, Loader]] = {}  # by the code of a dump
TYPE_NAMES: Final[dict[int, str]] = {}  # likewise
PACKED_FORMS: Final[dict[int, type[Packed]]] = {}  # likewise
RDB_TYPES: Final[dict[int, DataType]] = {}  # by the result of `value_kind`
MODULE_TYPES: Final[dict[str, ModuleType]] = {  # by the name of the folder
    group: declaration.TYPE(MODULES[group].since)
    for group, declaration in load("declaration").items()
}
DUMP_CODES: Final = range(1, 64)  # a record's other kinds are in `cache/value_records.py`


def declare(*types: DataType) -> None:
    """Add types to the table. It is filled here, so that nodes and tools all have the same.

    Raises:
        ValueError: a type's values could not be stored, or would be loaded as another type.
    """
    for each in types:
        _check(each)
        TYPES[each.name] = each
        LOADERS.update(each.loaders)
        TYPE_NAMES.update(dict.fromkeys(dict(each.loaders), each.name))
        RDB_TYPES.update(dict.fromkeys(each.rdb_kinds, each))
        if each.packed_form is not None:
            PACKED_FORMS[each.packed_form.type_code] = each.packed_form


def _check(new: DataType) -> None:
    if new.name in TYPES or not RDB_TYPES.keys().isdisjoint(new.rdb_kinds):
        raise ValueError(f"the name or an RDB kind of the type {new.name} is taken: choose another")
    if new.since > SEMANTICS:
        raise ValueError(f"the type {new.name} needs semantics {new.since}: raise SEMANTICS")
    for code, _ in new.loaders:
        if code not in DUMP_CODES or code in LOADERS:
            raise ValueError(
                f"the type {new.name} has the code {code}, which is taken or not from 1 to 63: "
                f"use {min(DUMP_CODES - LOADERS.keys())}"
            )


declare(StringType(), HashType(), ListType(), SetType(), ZSetType(), StreamType())
declare(*MODULE_TYPES.values())


def value_kind(reader: Reader, type_byte: int) -> int:
    """Return the type byte; or, if the ID of a declared module type follows, read and return it."""
    if type_byte == MODULE:
        start, module_id = reader.at, reader.length()
        if module_id > 255 and module_id in RDB_TYPES:
            return module_id
        reader.at = start
    return type_byte


def is_readable(kind: int, version: int) -> bool:
    """Return whether respkv knows what a result of `value_kind` means in this RDB version."""
    return kind in RDB_TYPES and not (is_valkey(version) and VALKEY_TYPE_MAX < kind <= 255)


def load_value(
    body: bytes,
    size: int = -1,
    version: int = REDIS_7_0,
    with_trailer: bool = True,
    converts_listpacks: bool = True,
) -> Neutral:
    """Return the value in the first `size` bytes; bytes after it are ignored, as in Redis.

    The exceptions are the trailer that `payload_of` gives a stream, if `with_trailer`, and any bytes
    of an unknown version, which may be a part of the value.

    Raises:
        BadDataFormat: there is no value, or it is empty.
    """
    reader = Reader(body, size)
    reader.converts_listpacks = converts_listpacks
    value = read_value(reader, value_kind(reader, reader.byte()), version)
    if with_trailer and value[0] == "stream":
        load_trailer(reader, value[1].stream)
    if reader.left() and not is_known(version):
        raise BadDataFormat
    return value


def read_value(reader: Reader, kind: int, version: int) -> Neutral:
    """Read exactly one value of the type `kind`, as that RDB version defines it.

    Raises:
        BadDataFormat: the type is unknown, or the value is malformed or empty.
    """
    declared = RDB_TYPES.get(kind)
    if declared is None:
        raise BadDataFormat
    return declared.name, declared.read_rdb(reader, kind, version)


def payload_of(value: Neutral) -> bytes:
    """Return a payload for RESTORE on respkv. Other servers need `safe_payload_of`."""
    version = TYPES[value[0]].needed_version(value[1])
    body = dump_value(value, version)
    if value[0] == "stream" and version == REDIS_7_0:
        body += dump_trailer(value[1])
    return seal(body, version)


def safe_payload_of(value: Neutral) -> bytes:
    """Return a payload that any server either reads correctly or refuses.

    Of all RDB versions, only those from Redis 8.8 on determine the form of back-lengths. So an
    ambiguous stream gets that version, and its newest type, which Valkey refuses even with
    `rdb-version-check relaxed`.
    """
    payload = payload_of(value)
    if not is_ambiguous(value, payload):
        return payload
    del payload
    return seal(dump_stream(value[1], REDIS_8_8, short_back_lengths=True), REDIS_8_8)


def is_ambiguous(value: Neutral, dumped: bytes) -> bool:
    """Return whether a value, which respkv has serialized, differs with the form of back-lengths.

    Only a stream can: respkv writes no other type as listpacks (see `rdb/back_lengths.py`).
    """
    return value[0] == "stream" and may_be_ambiguous(dumped) and has_ambiguous_item(value[1])


def ambiguous_value_in(payload: bytes) -> Neutral | None:
    """Return the value in a payload of respkv if `is_ambiguous`; others are seldom decoded."""
    if payload[0] not in STREAM_TYPES or not may_be_ambiguous(payload):
        return None
    value = load_value(payload, body_bytes(payload), version_of(payload))
    return value if has_ambiguous_item(value[1]) else None


def dump_value(value: Neutral, version: int = REDIS_7_0) -> bytes:
    """Serialize a neutral value for `load_value`; state that the version lacks is dropped."""
    if value[0] == "stream":  # this needs no pass to count the listpacks
        return dump_stream(value[1], version)
    parts = TYPES[value[0]].rdb_parts(value[1], version)
    dump = BytesIO(next(parts))  # a sole part is not copied
    dump.seek(0, SEEK_END)
    dump.writelines(parts)  # `join` would hold all of them, and leave the heap that much larger
    return dump.getvalue()


def estimate_payload_memory(payload: bytes) -> int:
    """Return the value's estimated memory in bytes; 0 if RESTORE will refuse the payload."""
    reader = Reader(payload, len(payload) - FOOTER_BYTES)
    try:
        kind = value_kind(reader, reader.byte())
        return RDB_TYPES[kind].rdb_memory(reader, kind) if kind in RDB_TYPES else 0
    except BadDataFormat:
        return 0


def value_of(neutral: Neutral) -> Value:
    """Return the value to store in the keyspace; raise BadDataFormat if an element is repeated."""
    return TYPES[neutral[0]].value_of(neutral[1])


def neutral_of(value: Value, now_ms: int = 0) -> Neutral:
    """Return the neutral form of a value, without the hash fields that have expired by `now_ms`."""
    name, unpacked = type_name(value), value.unpacked() if isinstance(value, Container) else value
    return name, TYPES[name].content_of(unpacked, now_ms)


def shift_times(neutral: Neutral, by_ms: int) -> Neutral:
    """Shift a value's timestamps in place: payloads use Unix time, the keyspace log time."""
    if by_ms:
        TYPES[neutral[0]].shift_times(neutral[1], by_ms)
    return neutral
