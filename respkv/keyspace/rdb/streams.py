"""RDB encoding of streams: entries in listpacks, then counters, groups and pending entries.

Each type of the format adds to the one before it.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final, NamedTuple

from respkv.clock import shifted_ms
from respkv.errors import BadDataFormat
from respkv.keyspace.rdb.back_lengths import with_short_back_lengths
from respkv.keyspace.rdb.primitives import Reader, pack_length, pack_string
from respkv.keyspace.rdb.stream_entries import (
    ENTRIES_PER_LISTPACK,
    LISTPACK_BYTES_FULL,
    pack_entries,
    read_entries,
)
from respkv.keyspace.rdb.versions import REDIS_7_0, REDIS_7_2, REDIS_8_6, REDIS_8_8, is_valkey
from respkv.keyspace.types.streams.groups import NEVER, PIECE_ENTRIES, Group, hashed_id
from respkv.keyspace.types.streams.producers import (
    DURATION_MAX_S,
    MAXSIZE_MAX,
    Producers,
    Record,
    added_ms,
)
from respkv.keyspace.types.streams.stream import Stream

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


class Pending:
    """An entry that was delivered and not acknowledged; a released one has no consumer."""

    def __init__(
        self, entry_id: int, time_ms: int, deliveries: int, consumer: bytes | None = None
    ) -> None:
        self.entry_id = entry_id
        self.time_ms = time_ms
        self.deliveries = deliveries
        self.consumer = consumer


class StoredPending:
    """The pending entries of a group that does not change, which are read on demand."""

    def __init__(self, group: Group) -> None:
        self.group, self.shift_ms = group, 0

    def __len__(self) -> int:
        return len(self.group.pending)

    def __iter__(self) -> Iterator[Pending]:
        start = 0
        while ids := self.group.pending.not_below(start, PIECE_ENTRIES):
            yield from map(self.entry, ids)
            start = ids[-1] + 1

    def entry(self, entry_id: int) -> Pending:
        """Return one of them."""
        at = self.group.deliveries[hashed_id(entry_id)]
        if at.consumer is self.group.released:
            return Pending(entry_id, at.time_ms, at.count)
        return Pending(entry_id, shifted_ms(at.time_ms, self.shift_ms), at.count, at.consumer.name)


class NeutralConsumer(NamedTuple):
    """A consumer, with its last attempt and its last success."""

    name: bytes
    seen_ms: int
    active_ms: int


class NeutralGroup:
    """A consumer group; `entries_read` is None if the format lacks it, -1 if it is unknown."""

    def __init__(self, name: bytes, last_id: int, entries_read: int | None) -> None:
        self.name = name
        self.last_id = last_id
        self.entries_read = entries_read
        self.pending: list[Pending] | StoredPending = []
        self.consumers: list[NeutralConsumer] = []
        self.released: list[int] = []  # the pending ids without a consumer, in the order of release


class NeutralStream:
    """A stream. Only the live entries of `entries` count, not its counters and groups."""

    def __init__(self) -> None:
        self.entries: Stream = Stream()
        self.last_id: int = 0
        self.max_deleted_id: int = 0
        self.entries_added: int = 0
        self.groups: list[NeutralGroup] = []
        self.producers: Producers | None = None

    def needed_version(self) -> int:
        """Return the oldest RDB version that holds all state except the active times."""
        if any(group.released for group in self.groups):
            return REDIS_8_8
        return REDIS_7_0 if self.producers is None else REDIS_8_6

    def shift_times(self, by_ms: int) -> None:
        """Add to all timestamps."""
        for group in self.groups:
            for at, (name, seen_ms, active_ms) in enumerate(group.consumers):
                shifted = NEVER if active_ms == NEVER else shifted_ms(active_ms, by_ms)
                group.consumers[at] = NeutralConsumer(name, shifted_ms(seen_ms, by_ms), shifted)
            if isinstance(group.pending, StoredPending):
                group.pending.shift_ms += by_ms
            for pending in group.pending if isinstance(group.pending, list) else ():
                if pending.consumer is not None:
                    pending.time_ms = shifted_ms(pending.time_ms, by_ms)
        if self.producers is not None:  # may belong to a stream in a keyspace
            records, self.producers = self.producers.records(), self.producers.emptied()
            for record in records:
                self.producers.store(record._replace(since_ms=shifted_ms(record.since_ms, by_ms)))


def stream_type(version: int) -> int:
    """Return the newest stream type of an RDB version."""
    if version < REDIS_7_2:
        return WITH_COUNTERS
    if version < REDIS_8_6 or is_valkey(version):
        return WITH_ACTIVE_TIMES
    return WITH_PRODUCERS if version < REDIS_8_8 else WITH_RELEASED


def load_stream(reader: Reader, kind: int) -> NeutralStream:
    """Return a stream of one of the `STREAM_TYPES`.

    Raises:
        BadDataFormat: this is not a stream, or its parts contradict each other.
    """
    stream = NeutralStream()
    for _ in range(reader.count(least=0)):
        read_entries(_read_id(reader.string()), reader.listpack(), stream.entries)
    length = reader.length()
    stream.last_id = _length_id(reader)
    stream.entries_added = length
    if kind >= WITH_COUNTERS:
        _length_id(reader)  # of the first entry: known from the entries
        stream.max_deleted_id = _length_id(reader)
        stream.entries_added = reader.length()
    entries = stream.entries
    if (
        length != len(entries)
        or not length <= stream.entries_added < _I64_END
        or entries.last_id > stream.last_id
    ):
        raise BadDataFormat
    stream.groups = [_read_group(reader, kind) for _ in range(reader.count(least=0))]
    if len({group.name for group in stream.groups}) != len(stream.groups):
        raise BadDataFormat
    if kind >= WITH_PRODUCERS:
        stream.producers = _read_producers(reader)
    return stream


def dump_stream(stream: NeutralStream, version: int, short_back_lengths: bool = False) -> bytes:
    """Serialize a stream, type byte included, without the state that this RDB version lacks."""
    listpacks = list(pack_entries(stream.entries))
    return b"".join(_parts(stream, version, short_back_lengths, len(listpacks), listpacks))


def stream_parts(stream: NeutralStream, version: int, is_short: bool = False) -> Iterator[bytes]:
    """Like `dump_stream`, in parts. Only a huge stream takes a first pass to count its listpacks."""
    count = -(-len(stream.entries) // ENTRIES_PER_LISTPACK)
    if stream.entries.memory_bytes() > LISTPACK_BYTES_FULL >> 2:  # one may be full with fewer
        count = sum(1 for _ in pack_entries(stream.entries))
    return _parts(stream, version, is_short, count, pack_entries(stream.entries))


def _parts(
    stream: NeutralStream, version: int, is_short: bool, count: int, listpacks: Iterable[Listpack]
) -> Iterator[bytes]:
    kind, first_id = stream_type(version), 0
    yield b"%c%b" % (kind, pack_length(count))
    for number, (base, listpack) in enumerate(listpacks):
        first_id = first_id if number else base
        yield pack_string(base.to_bytes(16, "big"))
        yield pack_string(with_short_back_lengths(listpack) if is_short else listpack)
    parts = [pack_length(len(stream.entries))]
    for entry_id in (stream.last_id, first_id, stream.max_deleted_id):
        parts.append(_pack_length_id(entry_id))
    parts += (pack_length(stream.entries_added), pack_length(len(stream.groups)))
    for group in stream.groups:
        yield from _packing_group(group, kind, parts)
    if kind >= WITH_PRODUCERS:
        _pack_producers(stream.producers or Producers(), parts)
    yield from parts


def dump_trailer(stream: NeutralStream) -> bytes:
    """Return the active times, to follow a stream of Redis 7.0's type in a DUMP payload.

    Nearly every consumer has one, so a newer type would keep Redis 7.0 from restoring any stream in
    use. Redis and Valkey ignore the bytes after a payload's value.
    """
    consumers = [consumer for group in stream.groups for consumer in group.consumers]
    if all(consumer.active_ms == consumer.seen_ms for consumer in consumers):
        return b""
    return _TRAILER + b"".join([_pack_time(consumer.active_ms) for consumer in consumers])


def load_trailer(reader: Reader, stream: NeutralStream) -> None:
    """Apply the bytes after a payload's stream, if `dump_trailer` wrote them."""
    if reader.left() >= len(_TRAILER) and reader.take(len(_TRAILER)) == _TRAILER:
        for group in stream.groups:
            group.consumers = [
                consumer._replace(active_ms=_read_time(reader)) for consumer in group.consumers
            ]


def _signed(difference: int) -> int:
    """Return the difference of two u64 as C's i64 holds it."""
    return (difference + _I64_END & _U64) - _I64_END


# --- groups ---------------------------------------------------------------------------------------


def _read_group(reader: Reader, kind: int) -> NeutralGroup:
    name = reader.string()
    last_id = _length_id(reader)
    entries_read = _signed(reader.length()) if kind >= WITH_COUNTERS else None
    if entries_read is not None and entries_read < -1:
        raise BadDataFormat
    group = NeutralGroup(name, last_id, entries_read)
    by_id: dict[bytes, Pending] = {}  # not by number: see `hashed_id`
    previous = -1
    for _ in range(reader.count(least=0)):
        raw = reader.take(16)
        entry_id = _read_id(raw)
        pending = Pending(entry_id, _read_time(reader), reader.length())
        if entry_id <= previous or pending.deliveries >= _I64_END:
            raise BadDataFormat
        previous = entry_id
        by_id[raw] = pending
    group.pending = list(by_id.values())
    names: dict[bytes, None] = {}
    for _ in range(reader.count(least=0)):
        consumer = reader.string()
        names[consumer] = None
        seen_ms = _read_time(reader)
        active_ms = _read_time(reader) if kind >= WITH_ACTIVE_TIMES else seen_ms
        group.consumers.append(NeutralConsumer(consumer, seen_ms, active_ms))
        for owned in _take_pending(reader, by_id):
            owned.consumer = consumer
    if kind >= WITH_RELEASED:
        group.released = [pending.entry_id for pending in _take_pending(reader, by_id)]
    if by_id or len(names) != len(group.consumers):  # unowned entries, or a duplicate name
        raise BadDataFormat
    return group


def _take_pending(reader: Reader, by_id: dict[bytes, Pending]) -> list[Pending]:
    """Read a list of ids, and remove their entries from `by_id`."""
    try:
        return [by_id.pop(reader.take(16)) for _ in range(reader.count(least=0))]
    except KeyError:
        raise BadDataFormat from None


def _packing_group(group: NeutralGroup, kind: int, parts: list[bytes]) -> Iterator[bytes]:
    entries_read = -1 if group.entries_read is None else group.entries_read
    parts += (pack_string(group.name), _pack_length_id(group.last_id))
    parts += (pack_length(entries_read & _U64), pack_length(len(group.pending)))
    owned: dict[bytes | None, bytearray] = {}
    # In a type without released entries, they stay pending under a consumer with an empty name.
    nobody = None if kind >= WITH_RELEASED else b""
    for pending in group.pending:
        entry_id = pending.entry_id.to_bytes(16, "big")
        parts += (entry_id, _pack_time(pending.time_ms), pack_length(pending.deliveries))
        owner = nobody if pending.consumer is None else pending.consumer
        owned.setdefault(owner, bytearray()).extend(entry_id)
        if len(parts) > PIECE_ENTRIES:
            yield b"".join(parts)
            parts.clear()
    consumers = group.consumers
    if b"" in owned and all(consumer.name for consumer in consumers):
        consumers = [NeutralConsumer(b"", 0, NEVER), *consumers]
    parts.append(pack_length(len(consumers)))
    for name, seen_ms, active_ms in consumers:
        parts += (pack_string(name), _pack_time(seen_ms))
        if kind >= WITH_ACTIVE_TIMES:
            parts.append(_pack_time(active_ms))
        ids = bytes(owned.pop(name, b""))
        parts += (pack_length(len(ids) // 16), ids)
    if kind >= WITH_RELEASED:
        parts.append(pack_length(len(group.released)))
        parts += [released.to_bytes(16, "big") for released in group.released]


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
