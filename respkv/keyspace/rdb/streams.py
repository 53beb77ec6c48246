"""RDB encoding of streams: entries in listpacks, then counters, groups and pending entries."""

from typing import Final

from respkv.errors import BadDataFormat
from respkv.keyspace.rdb.primitives import Reader, pack_length, pack_string
from respkv.keyspace.rdb.stream_entries import pack_entries, read_entries
from respkv.keyspace.types.stream import Stream

_U64: Final = (1 << 64) - 1
_I64_END: Final = 1 << 63


class Pending:
    """An entry that was delivered and not acknowledged."""

    def __init__(
        self, entry_id: int, time_ms: int, deliveries: int, consumer: bytes | None = None
    ) -> None:
        self.entry_id = entry_id
        self.time_ms = time_ms
        self.deliveries = deliveries
        self.consumer = consumer


class NeutralGroup:
    """A consumer group; `entries_read` is None if the format lacks it, -1 if it is unknown."""

    def __init__(self, name: bytes, last_id: int, entries_read: int | None) -> None:
        self.name = name
        self.last_id = last_id
        self.entries_read = entries_read
        self.pending: list[Pending] = []
        self.consumers: list[tuple[bytes, int]] = []  # name, when it was seen (Unix ms)


class NeutralStream:
    """A stream. Only the live entries of `entries` count, not its counters and groups."""

    def __init__(self) -> None:
        self.entries: Stream = Stream()
        self.last_id: int = 0
        self.max_deleted_id: int = 0
        self.entries_added: int = 0
        self.groups: list[NeutralGroup] = []


def load_stream(reader: Reader, is_v2: bool) -> NeutralStream:
    """Return a stream of the first or second version of the format.

    Raises:
        BadDataFormat: this is not a stream, or its parts contradict each other.
    """
    stream = NeutralStream()
    for _ in range(reader.count(least=0)):
        read_entries(_read_id(reader.string()), reader.string(), stream.entries)
    length = reader.length()
    stream.last_id = _length_id(reader)
    stream.entries_added = length
    if is_v2:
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
    names: dict[bytes, None] = {}
    for _ in range(reader.count(least=0)):
        group = _read_group(reader, is_v2)
        stream.groups.append(group)
        names[group.name] = None
    if len(names) != len(stream.groups):
        raise BadDataFormat
    return stream


def dump_stream(stream: NeutralStream) -> bytes:
    """Serialize a stream in the second version of the format."""
    entries = stream.entries
    listpacks = pack_entries(entries)
    parts = [pack_length(len(listpacks))]
    for base, listpack in listpacks:
        parts += (pack_string(base.to_bytes(16, "big")), pack_string(listpack))
    parts.append(pack_length(len(entries)))
    first_id = listpacks[0][0] if listpacks else 0
    for entry_id in (stream.last_id, first_id, stream.max_deleted_id):
        parts.append(_pack_length_id(entry_id))
    parts += (pack_length(stream.entries_added), pack_length(len(stream.groups)))
    for group in stream.groups:
        _pack_group(group, parts)
    return b"".join(parts)


def _signed(difference: int) -> int:
    """Return the difference of two u64 as C's i64 holds it."""
    return (difference + _I64_END & _U64) - _I64_END


# --- groups ---------------------------------------------------------------------------------------


def _read_group(reader: Reader, is_v2: bool) -> NeutralGroup:
    name = reader.string()
    last_id = _length_id(reader)
    entries_read = _signed(reader.length()) if is_v2 else None
    if entries_read is not None and entries_read < -1:
        raise BadDataFormat
    group = NeutralGroup(name, last_id, entries_read)
    by_id: dict[bytes, Pending] = {}  # not by number: see `hashed_id`
    previous = -1
    for _ in range(reader.count(least=0)):
        raw = reader.take(16)
        entry_id = _read_id(raw)
        time_ms = int.from_bytes(reader.take(8), "little", signed=True)
        pending = Pending(entry_id, time_ms, reader.length())
        if entry_id <= previous or pending.deliveries >= _I64_END:
            raise BadDataFormat
        previous = entry_id
        by_id[raw] = pending
        group.pending.append(pending)
    names: dict[bytes, None] = {}
    for _ in range(reader.count(least=0)):
        consumer = reader.string()
        names[consumer] = None
        group.consumers.append((consumer, int.from_bytes(reader.take(8), "little", signed=True)))
        for _ in range(reader.count(least=0)):
            owned = by_id.pop(reader.take(16), None)
            if owned is None:
                raise BadDataFormat
            owned.consumer = consumer
    if by_id or len(names) != len(group.consumers):  # unowned entries, or a duplicate name
        raise BadDataFormat
    return group


def _pack_group(group: NeutralGroup, parts: list[bytes]) -> None:
    entries_read = -1 if group.entries_read is None else group.entries_read
    parts += (pack_string(group.name), _pack_length_id(group.last_id))
    parts += (pack_length(entries_read & _U64), pack_length(len(group.pending)))
    owned: dict[bytes | None, list[bytes]] = {}
    for pending in group.pending:
        entry_id = pending.entry_id.to_bytes(16, "big")
        parts += (entry_id, pending.time_ms.to_bytes(8, "little", signed=True))
        parts.append(pack_length(pending.deliveries))
        owned.setdefault(pending.consumer, []).append(entry_id)
    parts.append(pack_length(len(group.consumers)))
    for name, seen_ms in group.consumers:
        ids = owned.get(name, [])
        parts += (pack_string(name), seen_ms.to_bytes(8, "little", signed=True))
        parts += (pack_length(len(ids)), *ids)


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
