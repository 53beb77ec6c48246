"""RDB encoding of streams: entries in listpacks, then counters, groups and pending entries.

Each type of the format adds to the one before it.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import Final

from respkv.base.clock import shifted_ms
from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.back_lengths import with_short_back_lengths
from respkv.data.keyspace.rdb.primitives import Reader, pack_length, pack_string
from respkv.data.keyspace.rdb.stream_entries import (
    ENTRIES_PER_LISTPACK,
    LISTPACK_BYTES_FULL,
    pack_entries,
    read_entries,
)
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_7_2, REDIS_8_6, REDIS_8_8, is_valkey
from respkv.data.keyspace.types.streams.groups import (
    NEVER,
    PIECE_ENTRIES,
    UNKNOWN,
    Consumer,
    Delivery,
    Group,
    hashed_id,
)
from respkv.data.keyspace.types.streams.node import signed_difference
from respkv.data.keyspace.types.streams.producers import (
    DURATION_MAX_S,
    MAXSIZE_MAX,
    Producers,
    Record,
    added_ms,
)
from respkv.data.keyspace.types.streams.stream import Stream

PLAIN: Final = 15
WITH_COUNTERS: Final = 19
WITH_ACTIVE_TIMES: Final = 21
WITH_PRODUCERS: Final = 26
WITH_RELEASED: Final = 27
STREAM_TYPES: Final = (PLAIN, WITH_COUNTERS, WITH_ACTIVE_TIMES, WITH_PRODUCERS, WITH_RELEASED)

_TRAILER: Final = b"respkv:active-times"
_U64: Final = (1 << 64) - 1
_I64_END: Final = 1 << 63

Listpack = tuple[int, bytes]  # with its base id


@dataclass
class NeutralStream:
    """A stream from RDB, or that of a key, which must not change while this is in use."""

    stream: Stream
    shift_ms: int = 0  # still to be added to all its times
    has_entries_read: bool = True  # the oldest type lacks that counter of the groups

    def delivered_ms(self, group: Group, delivery: Delivery) -> int:
        """Return the shifted time of a pending entry; that of a released one is no timestamp."""
        is_released = delivery.consumer is group.released
        return delivery.time_ms if is_released else shifted_ms(delivery.time_ms, self.shift_ms)

    def times_of(self, consumer: Consumer) -> tuple[int, int]:
        """Return the shifted `seen_ms` and `active_ms`."""
        seen_ms, active_ms = shifted_ms(consumer.seen_ms, self.shift_ms), consumer.active_ms
        return seen_ms, NEVER if active_ms == NEVER else shifted_ms(active_ms, self.shift_ms)


def stream_type(version: int) -> int:
    """Return the newest stream type of an RDB version."""
    if version < REDIS_7_2:
        return PLAIN if version < REDIS_7_0 else WITH_COUNTERS
    if version < REDIS_8_6 or is_valkey(version):
        return WITH_ACTIVE_TIMES
    return WITH_PRODUCERS if version < REDIS_8_8 else WITH_RELEASED


def load_stream(reader: Reader, kind: int) -> NeutralStream:
    """Return a stream of one of the `STREAM_TYPES`.

    Raises:
        BadDataFormat: this is not a stream, or its parts contradict each other.
    """
    stream = Stream()
    for _ in range(reader.count(least=0)):
        read_entries(_read_id(reader.string()), reader.listpack(), stream)
    length = reader.length()
    highest_id, stream.last_id = stream.last_id, _length_id(reader)
    stream.entries_added = length
    if kind >= WITH_COUNTERS:
        _length_id(reader)  # of the first entry: known from the entries
        stream.max_deleted_id = _length_id(reader)
        stream.entries_added = reader.length()
    if not len(stream) == length <= stream.entries_added < _I64_END or highest_id > stream.last_id:
        raise BadDataFormat
    groups = [_read_group(reader, kind) for _ in range(reader.count(least=0))]
    stream.groups = {group.name: group for group in groups}
    if len(stream.groups) != len(groups):
        raise BadDataFormat
    if kind >= WITH_PRODUCERS:
        stream.producers = _read_producers(reader)
    return NeutralStream(stream, has_entries_read=kind >= WITH_COUNTERS)


def dump_stream(neutral: NeutralStream, version: int, short_back_lengths: bool = False) -> bytes:
    """Serialize a stream, type byte included, without the state that this RDB version lacks."""
    listpacks = list(pack_entries(neutral.stream))
    return b"".join(_parts(neutral, version, short_back_lengths, len(listpacks), listpacks))


def stream_parts(neutral: NeutralStream, version: int, is_short: bool = False) -> Iterator[bytes]:
    """Like `dump_stream`, in parts. Huge entries are packed twice, to count the listpacks."""
    stream, full = neutral.stream, LISTPACK_BYTES_FULL
    count = -(-len(stream) // ENTRIES_PER_LISTPACK)
    if any(2 * ENTRIES_PER_LISTPACK * node.listpack_bytes > full for node in stream.nodes.all()):
        count = sum(1 for _ in pack_entries(stream, full))
    return _parts(neutral, version, is_short, count, pack_entries(stream, full))


def _parts(
    neutral: NeutralStream, version: int, is_short: bool, count: int, listpacks: Iterable[Listpack]
) -> Iterator[bytes]:
    stream, kind, first_id = neutral.stream, stream_type(version), 0
    yield b"%c%b" % (kind, pack_length(count))
    for number, (base, listpack) in enumerate(listpacks):
        first_id = first_id if number else base
        yield pack_string(base.to_bytes(16, "big"))
        yield pack_string(with_short_back_lengths(listpack) if is_short else listpack)
    parts = [pack_length(len(stream)), _pack_length_id(stream.last_id)]
    if kind >= WITH_COUNTERS:
        parts += (_pack_length_id(first_id), _pack_length_id(stream.max_deleted_id))
        parts.append(pack_length(stream.entries_added))
    parts.append(pack_length(len(stream.groups)))
    for group in stream.groups.values():
        yield from _packing_group(neutral, group, kind, parts)
    if kind >= WITH_PRODUCERS:
        _pack_producers(stream.producers or Producers(), parts)
    yield from parts


def dump_trailer(neutral: NeutralStream) -> bytes:
    """Return the active times, to follow a stream of Redis 7.0's type in a DUMP payload.

    Nearly every consumer has one, so a newer type would keep Redis 7.0 from restoring any stream in
    use. Redis and Valkey ignore the bytes after a payload's value.
    """
    groups = neutral.stream.groups.values()
    times = [neutral.times_of(consumer) for group in groups for consumer in group.in_order()]
    if all(active_ms == seen_ms for seen_ms, active_ms in times):
        return b""
    return _TRAILER + b"".join([_pack_time(active_ms) for _, active_ms in times])


def load_trailer(reader: Reader, stream: Stream) -> None:
    """Apply the bytes after a payload's stream, if `dump_trailer` wrote them."""
    if reader.left() >= len(_TRAILER) and reader.take(len(_TRAILER)) == _TRAILER:
        for group in stream.groups.values():
            for consumer in group.consumers.values():
                consumer.active_ms = _read_time(reader)


# --- groups ---------------------------------------------------------------------------------------


def _read_group(reader: Reader, kind: int) -> Group:
    group = Group(reader.string(), _length_id(reader), UNKNOWN)
    if kind >= WITH_COUNTERS:
        group.entries_read = signed_difference(reader.length(), 0)
    pending: dict[bytes, Delivery] = {}  # not by number: see `hashed_id`
    previous = b""
    for _ in range(reader.count(least=0)):
        key = reader.take(16)
        delivery = pending[key] = Delivery(group.released, _read_time(reader), reader.length())
        if key <= previous or delivery.count >= _I64_END:
            raise BadDataFormat
        previous = key
    unowned, consumers = set(pending), reader.count(least=0)
    for _ in range(consumers):
        consumer = group.consumer(reader.string(), _read_time(reader))
        consumer.active_ms = _read_time(reader) if kind >= WITH_ACTIVE_TIMES else consumer.seen_ms
        for key in _take_ids(reader, unowned):
            pending[key].consumer = consumer
    released = _take_ids(reader, unowned) if kind >= WITH_RELEASED else []
    if unowned or len(group.consumers) != consumers or group.entries_read < UNKNOWN:
        raise BadDataFormat
    for key, delivery in pending.items():
        group.add(_read_id(key), delivery)
    for key in released:
        group.release(_read_id(key), pending[key], pending[key].count)
    return group


def _take_ids(reader: Reader, unowned: set[bytes]) -> list[bytes]:
    """Read a list of distinct ids, and remove them from `unowned`, which must have them."""
    keys = [reader.take(16) for _ in range(reader.count(least=0))]
    if len(unowned.intersection(keys)) != len(keys):
        raise BadDataFormat
    unowned.difference_update(keys)
    return keys


def _packing_group(
    neutral: NeutralStream, group: Group, kind: int, parts: list[bytes]
) -> Iterator[bytes]:
    parts += (pack_string(group.name), _pack_length_id(group.last_id))
    if kind >= WITH_COUNTERS:
        parts.append(pack_length(group.entries_read & _U64))
    parts.append(pack_length(len(group.pending)))
    owned: dict[bytes | None, bytearray] = {}
    # In a type without released entries, they stay pending under a consumer with an empty name.
    nobody = None if kind >= WITH_RELEASED else b""
    for key, delivery in group.pending_items():
        time_ms = neutral.delivered_ms(group, delivery)
        parts += (key, _pack_time(time_ms), pack_length(delivery.count))
        owner = nobody if delivery.consumer is group.released else delivery.consumer.name
        owned.setdefault(owner, bytearray()).extend(key)
        if len(parts) > PIECE_ENTRIES:
            yield b"".join(parts)
            parts.clear()
    consumers = [(each.name, *neutral.times_of(each)) for each in group.in_order()]
    if b"" in owned and b"" not in group.consumers:
        consumers.insert(0, (b"", 0, NEVER))
    parts.append(pack_length(len(consumers)))
    for name, seen_ms, active_ms in consumers:
        parts += (pack_string(name), _pack_time(seen_ms))
        if kind >= WITH_ACTIVE_TIMES:
            parts.append(_pack_time(active_ms))
        ids = bytes(owned.pop(name, b""))
        parts += (pack_length(len(ids) // 16), ids)
    if kind >= WITH_RELEASED:
        parts.append(pack_length(len(group.released.pending)))
        parts += map(hashed_id, group.released_in_order())


def _read_time(reader: Reader) -> int:
    return int.from_bytes(reader.take(8), "little", signed=True)


def _pack_time(time_ms: int) -> bytes:
    return time_ms.to_bytes(8, "little", signed=True)


# --- idempotency records --------------------------------------------------------------------------


def _read_producers(reader: Reader) -> Producers | None:
    """Return None for a stream that has never used idempotency."""
    producers = Producers(reader.length(), reader.length())
    if not (1 <= producers.duration_s <= DURATION_MAX_S and 1 <= producers.maxsize <= MAXSIZE_MAX):
        raise BadDataFormat
    for _ in range(reader.count(least=0)):
        producer = reader.string()
        for _ in range(reader.count(least=0)):
            message, entry_id = reader.string(), _length_id(reader)
            producers.store(Record(producer, message, entry_id, added_ms(entry_id)))
    producers.added, producers.duplicates = reader.length(), reader.length()
    if max(producers.added, producers.duplicates) >= _I64_END:
        raise BadDataFormat
    return producers if producers.count or producers.dump() != Producers().dump() else None


def _pack_producers(producers: Producers, parts: list[bytes]) -> None:
    grouped = [list(own) for _, own in groupby(producers.records(), lambda each: each.producer)]
    parts += map(pack_length, (producers.duration_s, producers.maxsize, len(grouped)))
    for records in grouped:
        parts += (pack_string(records[0].producer), pack_length(len(records)))
        for record in records:
            parts += (pack_string(record.message), _pack_length_id(record.entry_id))
    parts += (pack_length(producers.added), pack_length(producers.duplicates))


# --- ids ------------------------------------------------------------------------------------------


def _read_id(packed: bytes) -> int:
    if len(packed) != 16:
        raise BadDataFormat
    return int.from_bytes(packed, "big")


def _length_id(reader: Reader) -> int:
    ms = reader.length()
    return ms << 64 | reader.length()


def _pack_length_id(entry_id: int) -> bytes:
    return pack_length(entry_id >> 64) + pack_length(entry_id & _U64)
