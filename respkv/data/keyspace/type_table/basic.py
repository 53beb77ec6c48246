"""Declares strings, lists, sets, sorted sets and hashes."""

from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, starmap
from math import isfinite
from typing import Any, Final

from respkv.base.clock import shifted_ms
from respkv.base.errors import BadDataFormat
from respkv.base.number_text import grisu_text
from respkv.data.keyspace.rdb import hashes
from respkv.data.keyspace.rdb import values as rdb
from respkv.data.keyspace.rdb.hashes import ExpiringHash
from respkv.data.keyspace.rdb.primitives import (
    Reader,
    alternating,
    pack_double,
    pack_length,
    pack_string,
    pack_strings,
)
from respkv.data.keyspace.rdb.templates import OWN_TEMPLATE_TYPES, load_with_own_template
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_7_4, VALKEY_9
from respkv.data.keyspace.type_table.base import (
    PIECE_BYTES,
    Command,
    DataType,
    Dump,
    Text,
    hashed,
    mixed,
)
from respkv.data.keyspace.types.collection import Collection
from respkv.data.keyspace.types.field_deadlines import NEVER
from respkv.data.keyspace.types.hash import (
    EXPIRING_CODE,
    Hash,
    MemoryHash,
    PackedHash,
    loading_expiring,
    loading_hash,
)
from respkv.data.keyspace.types.list import List, MemoryList, PackedList, loading_list
from respkv.data.keyspace.types.set import MemorySet, PackedSet, Set, loading_set
from respkv.data.keyspace.types.values import StringValue
from respkv.data.keyspace.types.zset import MemoryZSet, PackedZSet, ZSet, loading_zset

PIECE_ITEMS: Final = 4_000  # even, and far below what `refuse-huge-commands` allows

Scored = list[tuple[bytes, float]]
Fields = list[bytes] | ExpiringHash


@dataclass
class Parts:
    """The content of a paged collection. Each call of `read` returns the contents of its parts."""

    count: int  # of all elements
    read: Callable[[], Iterable[Any]]
    earliest_ms: int = NEVER  # of a hash's deadlines; with one, each part is an `ExpiringHash`


class StringType(DataType):
    """The content is bytes. Snapshots and REST have their own paths for strings."""

    name = "string"
    rdb_kinds = (rdb.STRING,)
    object_type = 0

    def read_rdb(self, reader: Reader, kind: int, version: int) -> bytes:
        return reader.string()

    def rdb_parts(self, content: bytes, version: int) -> Iterator[bytes]:
        yield b"\0" + pack_string(content)

    def value_of(self, content: bytes) -> bytes:
        return content

    def content_of(self, value: StringValue, now_ms: int) -> bytes:
        return bytes(value)

    def digest(self, digest: int, value: StringValue) -> int:
        return mixed(digest, bytes(value))

    def building_commands(self, key: bytes, content: bytes, dump: Dump) -> Iterator[Command]:
        for at in range(0, len(content), PIECE_BYTES):
            yield b"APPEND", key, content[at : at + PIECE_BYTES]


class _Collection(DataType):
    """A type whose elements one command adds.

    respkv writes the first of `rdb_kinds`, the plain encoding: every Redis version reads that, and
    compacts it according to its own limits.
    """

    add_command: bytes
    width = 1  # arguments for each element

    def arguments(self, content: list[Any]) -> list[bytes]:
        return content

    def content_of(self, value: Any, now_ms: int) -> Any:
        if not value.is_paged():
            return self.content_between(value, 0, len(value))
        return Parts(len(value), partial(self._read_parts, value))

    def _read_parts(self, value: Collection) -> Iterator[list[Any]]:
        return (self.content_between(value, start, end) for start, end in value.ranges())

    def _as_parts(self, content: Any) -> Parts:
        return content if isinstance(content, Parts) else Parts(len(content), lambda: [content])

    def rdb_parts(self, content: Any, version: int) -> Iterator[bytes]:
        parts = self._as_parts(content)
        yield b"%c%b" % (self.rdb_kinds[0], pack_length(parts.count))
        yield from map(self._rdb_elements, parts.read())

    def _rdb_elements(self, content: Any) -> bytes:
        return pack_strings(content.items if isinstance(content, ExpiringHash) else content)

    def adding_command(self, key: bytes, content: Any) -> Command | None:
        return (self.add_command, key, *self.arguments(content)) if type(content) is list else None

    def building_commands(self, key: bytes, content: Any, dump: Dump) -> Iterator[Command]:
        for part in self._as_parts(content).read():
            for piece in _pieces(self.arguments(part), self.width):
                yield self.add_command, key, *piece

    def content_between(self, value: Any, start: int, end: int, /) -> list[Any]:
        """Return the content of the elements at some positions."""
        raise NotImplementedError


class ListType(_Collection):
    """The content is a list of bytes."""

    name = List.type_name
    packed_form = PackedList
    loaders = ((List.type_code, loading_list),)
    rdb_kinds = (rdb.LIST, rdb.LIST_ZIPLIST, rdb.LIST_QUICKLIST, rdb.LIST_QUICKLIST_2)
    object_type = 1
    add_command = b"RPUSH"
    read_command = ("LRANGE", 0, -1)

    def read_rdb(self, reader: Reader, kind: int, version: int) -> list[bytes]:
        return _checked(rdb.list_items(kind, reader), 1)

    def value_of(self, items: list[bytes]) -> List:
        return MemoryList(items)

    def content_between(self, value: List, start: int, end: int) -> list[bytes]:
        return value.between(start, end)

    def digest(self, digest: int, value: List) -> int:
        for item in chain.from_iterable(value.parts()):
            digest = mixed(digest, item)
        return digest


class SetType(_Collection):
    """The content is a list of bytes."""

    name = Set.type_name
    packed_form = PackedSet
    loaders = ((Set.type_code, loading_set),)
    rdb_kinds = (rdb.SET, rdb.SET_INTSET, rdb.SET_LISTPACK)
    object_type = 2
    add_command = b"SADD"
    is_idempotent = True
    read_command = ("SMEMBERS",)

    def read_rdb(self, reader: Reader, kind: int, version: int) -> list[bytes]:
        return _checked(rdb.set_items(kind, reader), 1)

    def value_of(self, members: list[bytes]) -> Set:
        set_ = MemorySet()
        if set_.add_all(members) != len(members):
            raise BadDataFormat
        return set_

    def content_between(self, value: Set, start: int, end: int) -> list[bytes]:
        return value.rows(start, end)[0]

    def digest(self, digest: int, value: Set) -> int:
        for member in chain.from_iterable(self._read_parts(value)):
            digest ^= hashed(member)
        return digest

    def comparable(self, content: list[bytes], now_ms: int) -> Any:
        return set(content)


class ZSetType(_Collection):
    """The content is [(member, score), ...]."""

    name = ZSet.type_name
    packed_form = PackedZSet
    loaders = ((ZSet.type_code, loading_zset),)
    rdb_kinds = (rdb.ZSET_2, rdb.ZSET, rdb.ZSET_ZIPLIST, rdb.ZSET_LISTPACK)
    object_type = 3
    add_command = b"ZADD"
    width = 2
    is_idempotent = True
    read_command = ("ZRANGE", 0, -1, "WITHSCORES")

    def read_rdb(self, reader: Reader, kind: int, version: int) -> Scored:
        scored = rdb.scored_members(kind, reader)
        if not scored or any([score != score for _, score in scored]):
            raise BadDataFormat
        return scored

    def _rdb_elements(self, content: Scored) -> bytes:
        return b"".join([pack_string(member) + pack_double(score) for member, score in content])

    def value_of(self, scored: Scored) -> ZSet:
        zset = MemoryZSet()
        if not zset.add_new([member for member, _ in scored], [score for _, score in scored]):
            raise BadDataFormat
        return zset

    def content_between(self, value: ZSet, start: int, end: int) -> Scored:
        return list(zip(*value.rows(start, end), strict=True))

    def digest(self, digest: int, value: ZSet) -> int:
        for member, score in chain.from_iterable(self._read_parts(value)):
            digest ^= _pair_digest(member, _digest_text(score))
        return digest

    def arguments(self, content: Scored) -> list[bytes]:
        return [word for member, score in content for word in (b"%r" % score, member)]

    def comparable(self, content: Scored, now_ms: int) -> Any:
        return set(content)

    def as_json(self, items: list[bytes], text: Text) -> Any:
        return [{"member": text(member), "score": _score(score)} for member, score in _pairs(items)]


class HashType(_Collection):
    """The content is [field, value, ...], or an `ExpiringHash` if a field has a deadline."""

    name = Hash.type_name
    packed_form = PackedHash
    loaders = ((Hash.type_code, loading_hash), (EXPIRING_CODE, loading_expiring))
    rdb_kinds = (
        *(rdb.HASH, rdb.HASH_ZIPMAP, rdb.HASH_ZIPLIST, rdb.HASH_LISTPACK),
        *hashes.EXPIRING_HASH_TYPES,
        *OWN_TEMPLATE_TYPES,
    )
    object_type = 4
    add_command = b"HSET"
    width = 2
    is_idempotent = True
    read_command = ("HGETALL",)

    def read_rdb(self, reader: Reader, kind: int, version: int) -> Fields:
        if kind in hashes.EXPIRING_HASH_TYPES:
            return hashes.load_expiring_hash(reader, kind, version).simplified()
        if kind in OWN_TEMPLATE_TYPES:
            return load_with_own_template(reader, kind)
        return _checked(rdb.hash_items(kind, reader), 2)

    def rdb_parts(self, content: Fields | Parts, version: int) -> Iterator[bytes]:
        parts = self._as_parts(content)
        if parts.earliest_ms == NEVER or version < REDIS_7_4:
            return super().rdb_parts(parts, version)
        return hashes.dump_expiring_hash(parts.read(), parts.count, parts.earliest_ms, version)

    def _as_parts(self, content: Fields | Parts) -> Parts:
        if isinstance(content, ExpiringHash):
            return Parts(len(content.deadlines), lambda: [content], min(content.deadlines))
        return Parts(len(content) // 2, lambda: [content]) if isinstance(content, list) else content

    def value_of(self, content: Fields) -> Hash:
        items = content.items if isinstance(content, ExpiringHash) else content
        hash_ = MemoryHash()
        if hash_.set_all(items) * 2 != len(items):
            raise BadDataFormat
        if isinstance(content, ExpiringHash):
            hash_.ensure_deadlines().set_all(array("Q", content.deadlines))
        return hash_

    def content_of(self, value: Hash, now_ms: int) -> Any:
        if value.deadlines is None:
            return super().content_of(value, now_ms)
        earliest_ms = value.deadlines.next_ms(now_ms)

        def live_between(start: int, end: int) -> Fields:
            live, (fields, values) = ExpiringHash([], []), value.rows(start, end)
            for at, deadline_ms in enumerate(value.deadlines_between(start, end)):
                if deadline_ms >= now_ms:
                    live.items += (fields[at], values[at])
                    live.deadlines.append(deadline_ms)
            return live.items if earliest_ms == NEVER else live

        if not value.is_paged():
            return live_between(0, len(value))
        count = len(value) - value.count_expired(now_ms)
        return Parts(count, lambda: starmap(live_between, value.ranges()), earliest_ms)

    def content_between(self, value: Hash, start: int, end: int) -> list[bytes]:
        return alternating(*value.rows(start, end))

    def needed_version(self, content: Fields) -> int:
        return REDIS_7_0 if self._as_parts(content).earliest_ms == NEVER else VALKEY_9

    def shift_times(self, content: Fields | Parts, by_ms: int) -> None:
        def shifted(times: list[int]) -> list[int]:
            return [at if at == NEVER else max(shifted_ms(at, by_ms), 0) for at in times]

        if isinstance(content, ExpiringHash):
            content.deadlines = shifted(content.deadlines)
        elif isinstance(content, Parts) and content.earliest_ms != NEVER:
            read, content.earliest_ms = content.read, shifted([content.earliest_ms])[0]
            content.read = lambda: (ExpiringHash(at.items, shifted(at.deadlines)) for at in read())

    def digest(self, digest: int, value: Hash) -> int:
        for field, content in chain.from_iterable(map(_pairs, self._read_parts(value))):
            digest ^= _pair_digest(field, content)
        return digest

    def building_commands(self, key: bytes, content: Fields, dump: Dump) -> Iterator[Command]:
        parts = self._as_parts(content)
        if parts.earliest_ms == NEVER:
            yield from super().building_commands(key, content, dump)
            return
        for part in parts.read():
            by_deadline: dict[int, list[bytes]] = {}
            for field, value, deadline_ms in part.entries():
                by_deadline.setdefault(deadline_ms, []).extend((field, value))
            for deadline_ms, items in by_deadline.items():
                expiry = () if deadline_ms == NEVER else (b"PXAT", deadline_ms)
                for piece in _pieces(items, 2):
                    yield b"HSETEX", key, *expiry, b"FIELDS", len(piece) // 2, *piece

    def comparable(self, content: Fields, now_ms: int) -> Any:
        if not isinstance(content, ExpiringHash):
            return dict(_pairs(content))
        return {
            field: value if deadline_ms == NEVER else (value, deadline_ms)
            for field, value, deadline_ms in content.entries()
            if deadline_ms > now_ms
        } or None

    def as_json(self, items: list[bytes], text: Text) -> Any:
        return fields_as_json(items, text)


def fields_as_json(items: list[bytes], text: Text) -> Any:
    """Return an object, or a list of pairs if a field name is binary or repeated."""
    pairs = [[text(name), text(value)] for name, value in _pairs(items)]
    names = {name for name, _ in pairs if isinstance(name, str)}
    return dict(pairs) if len(names) == len(pairs) else pairs


def _pairs(items: list[bytes]) -> Iterator[tuple[bytes, bytes]]:
    return zip(items[::2], items[1::2], strict=True)


def _score(score: bytes) -> float | int | str:
    number = float(score)
    if number in (float("inf"), float("-inf")):
        return score.decode()
    return int(number) if number.is_integer() and abs(number) < 1 << 53 else number


def _pair_digest(first: bytes, second: bytes) -> int:
    return hashed(mixed(mixed(0, first), second).to_bytes(20, "big"))


def _checked(items: list[bytes], width: int) -> list[bytes]:
    if not items or len(items) % width:
        raise BadDataFormat
    return items


def _pieces(items: Sequence[bytes], width: int) -> Iterator[Sequence[bytes]]:
    start = size = 0
    for end in range(width, len(items) + 1, width):
        size += sum(map(len, items[end - width : end]))
        if size >= PIECE_BYTES or end - start >= PIECE_ITEMS or end == len(items):
            yield items[start:end]
            start, size = end, 0


def _digest_text(score: float) -> bytes:
    """Unlike in a reply, a large whole number may have an exponent."""
    if score == 0 or not isfinite(score):
        return b"%g" % score
    return grisu_text(score) if score > 0 else b"-" + grisu_text(-score)
