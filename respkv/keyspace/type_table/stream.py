"""Declares streams."""

from collections.abc import Iterator
from typing import Any

from respkv.keyspace.rdb import streams
from respkv.keyspace.rdb.back_lengths import AMBIGUOUS_LENGTHS
from respkv.keyspace.rdb.primitives import Reader
from respkv.keyspace.rdb.streams import NeutralConsumer, NeutralGroup, NeutralStream, StoredPending
from respkv.keyspace.type_table.base import Command, DataType, Dump, Text, mixed
from respkv.keyspace.type_table.basic import fields_as_json
from respkv.keyspace.types.streams.groups import Delivery, Group, hashed_id
from respkv.keyspace.types.streams.stream import EXTENDED_CODE, MAX_ID, Entry, Stream, loading


class StreamType(DataType):
    """The content is a `NeutralStream`."""

    name = Stream.type_name
    loaders = ((Stream.type_code, loading), (EXTENDED_CODE, loading))
    rdb_kinds = streams.STREAM_TYPES
    object_type = 6
    read_command = ("XRANGE", "-", "+")

    def read_rdb(self, reader: Reader, kind: int, version: int) -> NeutralStream:
        return streams.load_stream(reader, kind)

    def dump_rdb(self, content: NeutralStream, version: int) -> bytes:
        return streams.dump_stream(content, version)

    def rdb_parts(self, content: NeutralStream, version: int) -> Iterator[bytes]:
        return streams.stream_parts(content, version)

    def value_of(self, neutral: NeutralStream) -> Stream:
        stream = neutral.entries
        stream.last_id = neutral.last_id
        stream.max_deleted_id = neutral.max_deleted_id
        stream.entries_added = neutral.entries_added
        stream.producers = neutral.producers
        for each in neutral.groups:
            entries_read = each.entries_read
            if entries_read is None:
                entries_read = stream.entries_up_to(each.last_id, strict=False)
            group = Group(each.name, each.last_id, entries_read)
            for name, seen_ms, active_ms in each.consumers:
                group.consumer(name, seen_ms).active_ms = active_ms
            for pending in each.pending:
                owner = (
                    group.released
                    if pending.consumer is None
                    else group.consumers[pending.consumer]
                )
                group.add(pending.entry_id, Delivery(owner, pending.time_ms, pending.deliveries))
            for entry_id in each.released:
                delivery = group.deliveries[hashed_id(entry_id)]
                group.release(entry_id, delivery, delivery.count)
            stream.groups[each.name] = group
        return stream

    def content_of(self, stream: Stream, now_ms: int) -> NeutralStream:
        neutral = NeutralStream()
        neutral.entries = stream
        neutral.last_id = stream.last_id
        neutral.max_deleted_id = stream.max_deleted_id
        neutral.entries_added = stream.entries_added
        neutral.producers = stream.producers
        for group in stream.groups.values():
            each = NeutralGroup(group.name, group.last_id, group.entries_read)
            each.consumers = [
                NeutralConsumer(one.name, one.seen_ms, one.active_ms) for one in group.in_order()
            ]
            each.pending = StoredPending(group) if group.subtables() else list(StoredPending(group))
            each.released = group.released_in_order()
            neutral.groups.append(each)
        return neutral

    def needed_version(self, content: NeutralStream) -> int:
        return content.needed_version()

    def shift_times(self, content: NeutralStream, by_ms: int) -> None:
        content.shift_times(by_ms)

    def digest(self, digest: int, value: Stream) -> int:
        for entry_id, items in entries_of(value):
            for item in (b"%d.%d" % divmod(entry_id, 1 << 64), *items):
                digest = mixed(digest, item)
        return digest

    def building_commands(self, key: bytes, stream: NeutralStream, dump: Dump) -> Iterator[Command]:
        """Restore the groups first: no command sets a consumer's times, or claims a deleted entry."""
        groups = NeutralStream()
        groups.groups, groups.producers = stream.groups, stream.producers
        yield b"RESTORE", key, 0, dump(("stream", groups))
        for entry_id, items in entries_of(stream.entries):
            yield b"XADD", key, _id_text(entry_id), *items
        counters = b"ENTRIESADDED", stream.entries_added, b"MAXDELETEDID"
        # An earlier XSETID may have gone below a deleted ID, but one call cannot set that state.
        max_deleted_id = min(stream.max_deleted_id, stream.last_id)
        yield b"XSETID", key, _id_text(stream.last_id), *counters, _id_text(max_deleted_id)

    def comparable(self, stream: NeutralStream, now_ms: int) -> Any:
        """Leave out times, counters and idle consumers, in which Redis' own replicas differ too.

        So do pending IDs whose entry is deleted: a claim drops them, but not before Redis 7.0.
        """
        entries = list(stream.entries.range(0, MAX_ID, len(stream.entries)))
        owners = {
            (group.name, each.entry_id): each.consumer or b""
            for group in stream.groups
            for each in group.pending
            if stream.entries.entry(each.entry_id) is not None
        }
        return entries, stream.last_id, {one.name: one.last_id for one in stream.groups}, owners

    def as_json(self, items: list[Any], text: Text) -> Any:
        return [{"id": at.decode(), "fields": fields_as_json(fields, text)} for at, fields in items]


def has_ambiguous_item(stream: NeutralStream) -> bool:
    """Return whether a field or a value has a size for which servers' listpacks differ."""
    return any(
        len(item) in AMBIGUOUS_LENGTHS for _, items in entries_of(stream.entries) for item in items
    )


def entries_of(stream: Stream) -> Iterator[Entry]:
    """Yield all entries, reading a part at a time."""
    start = 0
    while some := stream.range(start, MAX_ID, stream.part_items()):
        yield from some
        start = some[-1][0] + 1


def _id_text(entry_id: int) -> bytes:
    return b"%d-%d" % divmod(entry_id, 1 << 64)
