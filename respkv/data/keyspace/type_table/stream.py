"""Declares streams."""

from collections.abc import Iterator
from typing import Any

from respkv.base.clock import shifted_ms
from respkv.data.keyspace.rdb import streams
from respkv.data.keyspace.rdb.back_lengths import AMBIGUOUS_LENGTHS
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.streams import NeutralStream
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_8_6, REDIS_8_8
from respkv.data.keyspace.type_table.base import Command, DataType, Dump, Text, mixed
from respkv.data.keyspace.type_table.basic import fields_as_json
from respkv.data.keyspace.types.streams.stream import EXTENDED_CODE, MAX_ID, Entry, Stream, loading


class StreamType(DataType):
    """The content is a `NeutralStream`."""

    name = Stream.type_name
    loaders = ((Stream.type_code, loading), (EXTENDED_CODE, loading))
    rdb_kinds = streams.STREAM_TYPES
    object_type = 6
    read_command = ("XRANGE", "-", "+")

    def read_rdb(self, reader: Reader, kind: int, version: int) -> NeutralStream:
        return streams.load_stream(reader, kind)

    def rdb_parts(self, content: NeutralStream, version: int) -> Iterator[bytes]:
        return streams.stream_parts(content, version)

    def value_of(self, content: NeutralStream) -> Stream:
        """Complete the stream that `read_rdb` has built, in place."""
        stream, by_ms = content.stream, content.shift_ms
        for group in stream.groups.values():
            if not content.has_entries_read:
                group.entries_read = stream.entries_up_to(group.last_id, strict=False)
            for consumer in group.consumers.values():
                consumer.seen_ms, consumer.active_ms = content.times_of(consumer)
            for delivery in group.deliveries.values() if by_ms else ():
                delivery.time_ms = content.delivered_ms(group, delivery)
        if by_ms and stream.producers is not None:
            records, stream.producers = stream.producers.records(), stream.producers.emptied()
            for record in records:
                stream.producers.store(record._replace(since_ms=shifted_ms(record.since_ms, by_ms)))
        return stream

    def content_of(self, stream: Stream, now_ms: int) -> NeutralStream:
        return NeutralStream(stream)

    def needed_version(self, content: NeutralStream) -> int:
        """The active times do not count; see `dump_trailer`."""
        if any(group.released.pending for group in content.stream.groups.values()):
            return REDIS_8_8
        return REDIS_7_0 if content.stream.producers is None else REDIS_8_6

    def shift_times(self, content: NeutralStream, by_ms: int) -> None:
        content.shift_ms += by_ms

    def digest(self, digest: int, value: Stream) -> int:
        for entry_id, items in entries_of(value):
            for item in (b"%d.%d" % divmod(entry_id, 1 << 64), *items):
                digest = mixed(digest, item)
        return digest

    def building_commands(
        self, key: bytes, content: NeutralStream, dump: Dump
    ) -> Iterator[Command]:
        """Restore the groups first: no command sets a consumer's times, or claims a deleted entry."""
        stream, groups = content.stream, Stream()
        groups.groups, groups.producers = stream.groups, stream.producers
        yield b"RESTORE", key, 0, dump(("stream", NeutralStream(groups, content.shift_ms)))
        for entry_id, items in entries_of(stream):
            yield b"XADD", key, _id_text(entry_id), *items
        counters = b"ENTRIESADDED", stream.entries_added, b"MAXDELETEDID"
        # An earlier XSETID may have gone below a deleted ID, but one call cannot set that state.
        max_deleted_id = min(stream.max_deleted_id, stream.last_id)
        yield b"XSETID", key, _id_text(stream.last_id), *counters, _id_text(max_deleted_id)

    def comparable(self, content: NeutralStream, now_ms: int) -> Any:
        """Leave out times, counters and idle consumers, in which Redis' own replicas differ too.

        So do pending IDs whose entry is deleted: a claim drops them, but not before Redis 7.0.
        """
        stream, groups = content.stream, content.stream.groups.values()
        entries = stream.range(0, MAX_ID, len(stream))
        owners = {
            (group.name, key): delivery.consumer.name
            for group in groups
            for key, delivery in group.pending_items()
            if stream.has_entry(int.from_bytes(key, "big"))
        }
        return entries, stream.last_id, {group.name: group.last_id for group in groups}, owners

    def as_json(self, items: list[Any], text: Text) -> Any:
        return [{"id": at.decode(), "fields": fields_as_json(fields, text)} for at, fields in items]


def has_ambiguous_item(content: NeutralStream) -> bool:
    """Return whether a field or a value has a size for which servers' listpacks differ."""
    return any(
        len(item) in AMBIGUOUS_LENGTHS for _, items in entries_of(content.stream) for item in items
    )


def entries_of(stream: Stream) -> Iterator[Entry]:
    """Yield all entries, reading a part at a time."""
    start = 0
    while some := stream.range(start, MAX_ID, stream.part_items()):
        yield from some
        start = some[-1][0] + 1


def _id_text(entry_id: int) -> bytes:
    return b"%d-%d" % divmod(entry_id, 1 << 64)
