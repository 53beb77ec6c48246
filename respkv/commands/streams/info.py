"""XINFO: introspection of a stream, its consumer groups and their consumers."""

from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.introspection.help import declare_help
from respkv.commands.streams.entries import ALL, format_entries
from respkv.commands.streams.ids import format_id, lookup_stream, radix_nodes
from respkv.commands.table import READONLY, VARIES, Argv, command, container
from respkv.errors import BadSubcommand, NoSuchGroupOfKey, NoSuchKey
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.stream import MAX_ID, Entry, Stream
from respkv.keyspace.types.stream_groups import UNKNOWN, Group, hashed_id
from respkv.wire.reply import Reply

FULL_COUNT: Final = 10

container("XINFO", group="stream")


@command(name="XINFO|STREAM", arity=-3, flags=READONLY, group="stream", keys=(2, 2, 1),
         access="RO access")  # fmt: skip
def xinfo_stream(keyspace: Keyspace, argv: Argv) -> Reply:
    stream = _stream(keyspace, argv[2])
    if len(argv) == 3:
        return _summary(stream) | {
            b"groups": len(stream.groups),
            b"first-entry": _edge(stream.range(0, MAX_ID, 1)),
            b"last-entry": _edge(stream.reverse_range(0, MAX_ID, 1)),
        }
    if len(argv) not in (4, 6) or argv[3].upper() != b"FULL":
        raise BadSubcommand(b"XINFO", argv[1])
    count = FULL_COUNT
    if len(argv) == 6:
        if argv[4].upper() != b"COUNT":
            raise BadSubcommand(b"XINFO", argv[1])
        count = parse_int64(argv[5])
        if count < 0:
            count = FULL_COUNT
    count = min(count, ALL) or ALL
    groups = [stream.groups[name] for name in sorted(stream.groups)]
    return _summary(stream) | {
        b"entries": format_entries(stream.range(0, MAX_ID, count)),
        b"groups": [_full_group(keyspace, stream, group, count) for group in groups],
    }


@command(
    name="XINFO|GROUPS", arity=3, flags=READONLY, group="stream", keys=(2, 2, 1), access="RO access"
)
def xinfo_groups(keyspace: Keyspace, argv: Argv) -> Reply:
    stream = _stream(keyspace, argv[2])
    return [
        {
            b"name": name,
            b"consumers": len(stream.groups[name].consumers),
            b"pending": len(stream.groups[name].deliveries),
            **_progress(stream, stream.groups[name]),
        }
        for name in sorted(stream.groups)
    ]


@command(name="XINFO|CONSUMERS", arity=4, flags=READONLY, group="stream", keys=(2, 2, 1),
         access="RO access", tips=VARIES)  # fmt: skip
def xinfo_consumers(keyspace: Keyspace, argv: Argv) -> Reply:
    stream = _stream(keyspace, argv[2])
    group = stream.groups.get(argv[3])
    if group is None:
        raise NoSuchGroupOfKey(argv[2], argv[3])
    return [
        {
            b"name": consumer.name,
            b"pending": len(consumer.pending),
            b"idle": max(keyspace.leader_ms - consumer.seen_ms, 0),
        }
        for consumer in group.in_order()
    ]


declare_help("XINFO", group="stream")


def _stream(keyspace: Keyspace, key: bytes) -> Stream:
    stream = lookup_stream(keyspace, key)
    if stream is None:
        raise NoSuchKey
    return stream


def _edge(entries: list[Entry]) -> Reply:
    return format_entries(entries)[0] if entries else None


def _summary(stream: Stream) -> dict[bytes, Reply]:
    return {
        b"length": len(stream),
        b"radix-tree-keys": len(stream.nodes),
        b"radix-tree-nodes": radix_nodes(stream.firsts),
        b"last-generated-id": format_id(stream.last_id),
        b"max-deleted-entry-id": format_id(stream.max_deleted_id),
        b"entries-added": stream.entries_added,
        b"recorded-first-entry-id": format_id(stream.first_id),
    }


def _progress(stream: Stream, group: Group) -> dict[bytes, Reply]:
    return {
        b"last-delivered-id": format_id(group.last_id),
        b"entries-read": None if group.entries_read == UNKNOWN else group.entries_read,
        b"lag": stream.lag(group),
    }


def _full_group(keyspace: Keyspace, stream: Stream, group: Group, count: int) -> dict[bytes, Reply]:
    pending: list[Reply] = []
    for entry_id in group.pending.not_below(0, count):
        delivery = group.deliveries[hashed_id(entry_id)]
        name = delivery.consumer.name
        pending.append(
            [format_id(entry_id), name, keyspace.to_unix_ms(delivery.time_ms), delivery.count]
        )
    consumers: list[Reply] = []
    for consumer in group.in_order():
        own: list[Reply] = []
        for entry_id in consumer.pending.not_below(0, count):
            delivery = group.deliveries[hashed_id(entry_id)]
            own.append([format_id(entry_id), keyspace.to_unix_ms(delivery.time_ms), delivery.count])
        consumers.append(
            {
                b"name": consumer.name,
                b"seen-time": keyspace.to_unix_ms(consumer.seen_ms),
                b"pel-count": len(consumer.pending),
                b"pending": own,
            }
        )
    return {
        b"name": group.name,
        **_progress(stream, group),
        b"pel-count": len(group.deliveries),
        b"pending": pending,
        b"consumers": consumers,
    }
