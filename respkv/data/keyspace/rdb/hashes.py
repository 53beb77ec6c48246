"""RDB encodings of hashes with field deadlines. Redis and Valkey cannot read each other's.

    Valkey 22  count; then field, value, deadline (i64; -1: none) each
    Redis  24  earliest deadline (i64), count; then deadline - earliest + 1 (a length; 0: none),
               field, value each
    Redis  25  earliest deadline (i64); a listpack of field, value, deadline (0: none) each

Types 22 and 23 of Redis, from the release candidates of 7.4, are 24 and 25 with absolute deadlines
and without the earliest one.
"""  # fmt: skip

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.listpack import listpack_items
from respkv.data.keyspace.rdb.primitives import Reader, pack_length, pack_strings
from respkv.data.keyspace.rdb.versions import is_valkey
from respkv.data.keyspace.types.field_deadlines import NEVER

VALKEY_TABLE: Final = 22
EARLY_TABLE: Final = 22
EARLY_LISTPACK: Final = 23
REDIS_TABLE: Final = 24
REDIS_LISTPACK: Final = 25
EXPIRING_HASH_TYPES: Final = range(EARLY_TABLE, REDIS_LISTPACK + 1)

TIME_BYTES: Final = 8
_TIME_END_MS: Final = 1 << 63
_REDIS_TIME_MAX_MS: Final = (1 << 46) - 1  # in the year 4199; Redis accepts no later deadline


@dataclass
class ExpiringHash:
    """Alternating fields and values, and each field's deadline, which may be NEVER."""

    items: list[bytes]
    deadlines: list[int]

    def entries(self) -> Iterator[tuple[bytes, bytes, int]]:
        """Return each field with its value and deadline."""
        return zip(self.items[::2], self.items[1::2], self.deadlines, strict=True)

    def simplified(self) -> ExpiringHash | list[bytes]:
        """Return only the items if no field has a deadline."""
        return self.items if min(self.deadlines, default=NEVER) == NEVER else self


def load_expiring_hash(reader: Reader, kind: int, version: int) -> ExpiringHash:
    """Read a value of one of the `EXPIRING_HASH_TYPES`.

    Raises:
        BadDataFormat: the value is malformed or empty.
    """
    if is_valkey(version):
        if kind != VALKEY_TABLE:
            raise BadDataFormat
        hash_ = _valkey_table(reader)
    else:
        earliest_ms = _time(reader) if kind >= REDIS_TABLE else 1
        if kind in (EARLY_TABLE, REDIS_TABLE):
            hash_ = _redis_table(reader, earliest_ms)
        else:
            hash_ = _redis_listpack(listpack_items(reader.listpack()))
    if any([each >= _TIME_END_MS and each != NEVER for each in hash_.deadlines]):
        raise BadDataFormat
    return hash_


def dump_expiring_hash(
    parts: Iterable[ExpiringHash], count: int, earliest_ms: int, version: int
) -> Iterator[bytes]:
    """Yield the type byte and the value, for Valkey 9 or for Redis 7.4 and later."""
    earliest_ms, for_valkey = min(earliest_ms, _REDIS_TIME_MAX_MS), is_valkey(version)
    redis_head = b"%c%b" % (REDIS_TABLE, earliest_ms.to_bytes(TIME_BYTES, "little"))
    yield (b"%c" % VALKEY_TABLE if for_valkey else redis_head) + pack_length(count)
    for part in parts:
        packed: list[bytes] = []
        for field, value, at_ms in part.entries():
            if for_valkey:
                packed += (pack_strings([field, value]), at_ms.to_bytes(TIME_BYTES, "little"))
            else:
                delta = 0 if at_ms == NEVER else min(at_ms, _REDIS_TIME_MAX_MS) - earliest_ms + 1
                packed += (pack_length(delta), pack_strings([field, value]))
        yield b"".join(packed)


def _time(reader: Reader) -> int:
    """Read a time as unsigned, which makes -1 NEVER."""
    return int.from_bytes(reader.take(TIME_BYTES), "little")


def _valkey_table(reader: Reader) -> ExpiringHash:
    hash_ = ExpiringHash([], [])
    for _ in range(reader.count()):
        hash_.items += reader.strings(2)
        hash_.deadlines.append(_time(reader))
    return hash_


def _redis_table(reader: Reader, earliest_ms: int) -> ExpiringHash:
    hash_ = ExpiringHash([], [])
    for _ in range(reader.count()):
        delta = reader.length()
        hash_.deadlines.append(earliest_ms + delta - 1 if delta else NEVER)
        hash_.items += reader.strings(2)
    return hash_


def _redis_listpack(items: list[bytes]) -> ExpiringHash:
    times = items[2::3]
    if not items or len(items) % 3 or not all([len(at) < 20 and at.isdigit() for at in times]):
        raise BadDataFormat
    del items[2::3]
    return ExpiringHash(items, [int(at) or NEVER for at in times])
