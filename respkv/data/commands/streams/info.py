"""XINFO: introspection of a stream, its consumer groups and their consumers."""

from typing import Final

from respkv.base.errors import BadSubcommand, NoSuchGroupOfKey
from respkv.base.semantics import LAG_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.semantics import semantics_in_use
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.sizes.rules import (
    COUNTED,
    LOWER_COUNT,
    MEASURED,
    UNPREDICTABLE,
    Keys,
    SizeRule,
)
from respkv.data.commands.sizes.selections import option
from respkv.data.commands.sizes.values import Size, Sizes
from respkv.data.commands.streams.entries import ALL, format_entries
from respkv.data.commands.streams.ids import format_id
from respkv.data.commands.streams.lookup import existing_stream
from respkv.data.commands.streams.radix_count import count_radix_nodes
from respkv.data.commands.streams.seen_times import seen_ms
from respkv.data.commands.streams.sizes import entries_between
from respkv.data.commands.table import READONLY, VARIES, Argv, command, container
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.groups import NEVER, UNKNOWN, Consumer, Group, hashed_id
from respkv.data.keyspace.types.streams.producers import Producers
from respkv.data.keyspace.types.streams.stream import MAX_ID, Entry, Stream
from respkv.data.wire.reply import Reply

FULL_COUNT: Final = 10

container("XINFO", group="stream")


def _described(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    count = option(argv, b"COUNT", FULL_COUNT) or ALL
    return entries_between(sizes.of(keys[0]), 0, MAX_ID, count)


@command(name="XINFO|STREAM", arity=-3, flags=READONLY, group="stream", keys=(2, 2, 1),
         access="RO access",
         size=SizeRule(_described, LOWER_COUNT, COUNTED | MEASURED, words_min=6, copies=2))  # fmt: skip
def xinfo_stream(keyspace: Keyspace, argv: Argv) -> Reply:
    stream = existing_stream(keyspace, argv[2])
    if len(argv) == 3:
        return _summary(keyspace, stream) | {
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
    return _summary(keyspace, stream) | {
        b"entries": format_entries(stream.range(0, MAX_ID, count)),
        b"groups": [_full_group(keyspace, argv[2], stream, group, count) for group in groups],
    }


@command(name="XINFO|GROUPS", arity=3, flags=READONLY, group="stream", keys=(2, 2, 1),
         access="RO access", size=UNPREDICTABLE)  # fmt: skip
def xinfo_groups(keyspace: Keyspace, argv: Argv) -> Reply:
    stream = existing_stream(keyspace, argv[2])
    return [
        {
            b"name": name,
            b"consumers": len(stream.groups[name].consumers),
            b"pending": len(stream.groups[name].deliveries),
            **_progress(keyspace, stream, stream.groups[name]),
        }
        for name in sorted(stream.groups)
    ]


@command(name="XINFO|CONSUMERS", arity=4, flags=READONLY, group="stream", keys=(2, 2, 1),
         access="RO access", tips=VARIES, size=UNPREDICTABLE)  # fmt: skip
def xinfo_consumers(keyspace: Keyspace, argv: Argv) -> Reply:
    stream = existing_stream(keyspace, argv[2])
    group = stream.groups.get(argv[3])
    if group is None:
        raise NoSuchGroupOfKey(argv[2], argv[3])
    now_ms = keyspace.context.leader_ms
    return [
        {
            b"name": consumer.name,
            b"pending": len(consumer.pending),
            b"idle": max(now_ms - seen_ms(keyspace, argv[2], group.name, consumer), 0),
            **_activity(keyspace, b"inactive", consumer, max(now_ms - consumer.active_ms, 0)),
        }
        for consumer in group.in_order()
    ]


declare_help("XINFO", group="stream")


def _activity(keyspace: Keyspace, field: bytes, consumer: Consumer, ms: int) -> dict[bytes, Reply]:
    if keyspace.context.in_legacy_script:  # it may store the reply
        return {}
    return {field: NEVER if consumer.active_ms == NEVER else ms}


def _idempotency(producers: Producers | None, now_ms: int) -> dict[bytes, Reply]:
    if producers is None:
        return {}
    live = producers.live_counts(now_ms)
    return {
        b"idmp-duration": producers.duration_s,
        b"idmp-maxsize": producers.maxsize,
        b"pids-tracked": len(live) - live.count(0),
        b"iids-tracked": sum(live),
        b"iids-added": producers.added,
        b"iids-duplicates": producers.duplicates,
    }


def _edge(entries: list[Entry]) -> Reply:
    return format_entries(entries)[0] if entries else None


def _summary(keyspace: Keyspace, stream: Stream) -> dict[bytes, Reply]:
    return {
        b"length": len(stream),
        b"radix-tree-keys": stream.nodes.count,
        b"radix-tree-nodes": count_radix_nodes(stream),
        b"last-generated-id": format_id(stream.last_id),
        b"max-deleted-entry-id": format_id(stream.max_deleted_id),
        b"entries-added": stream.entries_added,
        b"recorded-first-entry-id": format_id(stream.first_id),
        **_idempotency(stream.producers, keyspace.context.leader_ms),
    }


def _progress(keyspace: Keyspace, stream: Stream, group: Group) -> dict[bytes, Reply]:
    is_legacy = keyspace.context.in_legacy_script
    lag = stream.lag(group, strict=not is_legacy)
    if (
        stream.is_all_unread(group)
        and not is_legacy
        and semantics_in_use(keyspace) >= LAG_SEMANTICS
    ):
        lag = stream.length
    return {
        b"last-delivered-id": format_id(group.last_id),
        b"entries-read": None if group.entries_read == UNKNOWN else group.entries_read,
        b"lag": lag,
    }


def _full_group(
    keyspace: Keyspace, key: bytes, stream: Stream, group: Group, count: int
) -> dict[bytes, Reply]:
    pending: list[Reply] = []
    for entry_id in group.pending.not_below(0, count):
        delivery = group.deliveries[hashed_id(entry_id)]
        owner = delivery.consumer
        time_ms = 0 if owner is group.released else keyspace.to_unix_ms(delivery.time_ms)
        pending.append([format_id(entry_id), owner.name, time_ms, delivery.count])
    consumers: list[Reply] = []
    for consumer in group.in_order():
        own: list[Reply] = []
        for entry_id in consumer.pending.not_below(0, count):
            delivery = group.deliveries[hashed_id(entry_id)]
            own.append([format_id(entry_id), keyspace.to_unix_ms(delivery.time_ms), delivery.count])
        active_ms = keyspace.to_unix_ms(consumer.active_ms)
        consumers.append(
            {
                b"name": consumer.name,
                b"seen-time": keyspace.to_unix_ms(seen_ms(keyspace, key, group.name, consumer)),
                **_activity(keyspace, b"active-time", consumer, active_ms),
                b"pel-count": len(consumer.pending),
                b"pending": own,
            }
        )
    released = len(group.released.pending)
    return {
        b"name": group.name,
        **_progress(keyspace, stream, group),
        b"pel-count": len(group.deliveries),
        **({b"nacked-count": released} if released else {}),
        b"pending": pending,
        b"consumers": consumers,
    }
