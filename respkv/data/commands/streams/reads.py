"""XREAD and XREADGROUP: read new stream entries, optionally blocking until they arrive."""

from functools import partial
from itertools import islice
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, NoSuchGroup
from respkv.data.commands.arguments import INT64_MAX, int64_or_none, parse_int64
from respkv.data.commands.common.blocking import (
    NOT_SERVED,
    block,
    check_timeout,
    parse_timeout_ms,
    serves,
)
from respkv.data.commands.common.semantics import accepts_newer_option, answers_as_redis_7
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.long_reads import serves_many
from respkv.data.commands.sizes.rules import (
    COUNTED,
    KEEPS_IDS,
    LOWER_COUNT,
    STREAMED,
    Keys,
    SizeRule,
    Work,
)
from respkv.data.commands.sizes.selections import option
from respkv.data.commands.sizes.values import Size, Sizes, total_of
from respkv.data.commands.streams.delivered import READ_BYTES, Delivered
from respkv.data.commands.streams.entries import ALL, format_entries
from respkv.data.commands.streams.groups import consumer_of, has_newer_groups
from respkv.data.commands.streams.ids import format_id, parse_id
from respkv.data.commands.streams.incremental import (
    RangeSnapshot,
    incremental_read,
    is_long_range,
)
from respkv.data.commands.streams.lookup import check_no_gap, check_pending_kept, lookup_stream
from respkv.data.commands.streams.sizes import (
    entries_among,
    entries_between,
    group_in,
    may_be_large,
)
from respkv.data.commands.table import BLOCKING, READONLY, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.pending import page_group
from respkv.data.keyspace.types.streams.groups import PIECE_ENTRIES, Consumer, Group, hashed_id
from respkv.data.keyspace.types.streams.stream import MAX_ID, Stream
from respkv.data.wire.reply import LARGE_BYTES, NULL_ARRAY, PairMap, Reply

AGE_INDEX_BYTES: Final = 150  # for a pending entry
BLOCKED_COUNT: Final = b"1000"  # default COUNT for a call that has blocked
NEW: Final = MAX_ID  # the ID ">": entries not yet delivered to any consumer of the group


class ReadOptions:
    """The arguments of XREAD and XREADGROUP.

    `timeout_ms` is negative without BLOCK, and `min_idle_ms` without CLAIM. With a `keyspace`,
    CLAIM is accepted only if its semantics allow it.
    """

    def __init__(self, argv: Argv, grouped: bool, keyspace: Keyspace | None = None) -> None:
        self.count: int = 0
        self.timeout_ms: int = -1
        self.min_idle_ms: int = -1
        self.has_group: bool = False
        self.group: bytes = b""
        self.consumer: bytes = b""
        self.noack: bool = False
        self.keys: list[bytes] = []
        self.ids: list[bytes] = []
        self._parse(argv, grouped, keyspace)
        if not self.keys:
            raise BadSyntax
        if self.has_group != grouped:
            raise CommandError(b"ERR Missing GROUP option for XREADGROUP")

    def _parse(self, argv: Argv, grouped: bool, keyspace: Keyspace | None) -> None:
        at = 1
        while at < len(argv):
            more = len(argv) - at - 1
            option = argv[at].upper()
            if option == b"BLOCK" and more:
                self.timeout_ms = parse_timeout_ms(argv[at + 1])
                if keyspace is not None:
                    check_timeout(keyspace, self.timeout_ms)
                at += 2
            elif option == b"COUNT" and more:
                self.count = max(parse_int64(argv[at + 1]), 0)
                at += 2
            elif option == b"STREAMS" and more:
                if more % 2:
                    raise _unbalanced(grouped, keyspace)
                middle = at + 1 + more // 2
                self.keys, self.ids = argv[at + 1 : middle], argv[middle:]
                return
            elif option == b"GROUP" and more >= 2:
                if not grouped:
                    raise _only_for_groups(option)
                self.has_group = True
                self.group, self.consumer = argv[at + 1], argv[at + 2]
                at += 3
            elif option == b"NOACK":
                if not grouped:
                    raise _only_for_groups(option)
                self.noack = True
                at += 1
            elif (
                option == b"CLAIM" and more and (keyspace is None or accepts_newer_option(keyspace))
            ):
                self._parse_claim(argv[at + 1], grouped)
                at += 2
            else:
                raise BadSyntax

    def _parse_claim(self, raw: bytes, grouped: bool) -> None:
        if not grouped:
            raise _only_for_groups(b"CLAIM")
        min_idle_ms = int64_or_none(raw)
        if min_idle_ms is None:
            raise CommandError(b"ERR min-idle-time is not an integer or out of range")
        if min_idle_ms < 0:
            raise CommandError(b"ERR min-idle-time must be a positive integer")
        self.min_idle_ms = min_idle_ms

    def blocked_argv(self, keyspace: Keyspace, name: bytes, ids: list[bytes]) -> Argv:
        """Return the argv to store with a blocked call; `ids` must already have "$" resolved."""
        is_limited = not self.count and answers_as_redis_7(keyspace)
        argv = [name, b"COUNT", BLOCKED_COUNT if is_limited else b"%d" % self.count]
        if self.min_idle_ms >= 0:  # first, where `BlockedCalls` looks for it
            argv[1:1] = [b"CLAIM", b"%d" % self.min_idle_ms]
        if self.has_group:
            argv += [b"GROUP", self.group, self.consumer]
        if self.noack:
            argv.append(b"NOACK")
        return [*argv, b"STREAMS", *self.keys, *ids]


def no_such_group(key: bytes, options: ReadOptions) -> NoSuchGroup:
    """Return XREADGROUP's error for a missing stream or group."""
    return NoSuchGroup(key, options.group, b" in XREADGROUP with GROUP option")


def blocked_claim(argv: Argv) -> tuple[bytes, int]:
    """Return the group and the minimum idle time in a `blocked_argv` with CLAIM."""
    return argv[6], int(argv[2])


def _unbalanced(grouped: bool, keyspace: Keyspace | None) -> CommandError:
    words = (b"'xreadgroup'", b">") if grouped else (b"'xread'", b"$")
    if keyspace is not None and keyspace.context.in_legacy_script:  # it may store the text
        words = (b"XREAD", b"$")
    return CommandError(
        b"ERR Unbalanced %b list of streams: for each stream key an ID or '%b' must be specified."
        % words
    )


def _only_for_groups(option: bytes) -> CommandError:
    return CommandError(
        b"ERR The %b option is only supported by XREADGROUP. You called XREAD instead." % option
    )


def _selected(grouped: bool, sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    count = option(argv[: -2 * len(keys)], b"COUNT", 0) or INT64_MAX
    streams = [sizes.of(key) for key in keys]
    if not any([may_be_large(size, count) for size in streams]):
        return total_of([size.part(count) for size in streams])
    options = ReadOptions(argv, grouped)
    parts: list[Size] = []
    for at, key in enumerate(options.keys):
        size, after = sizes.loaded(key), options.ids[at]
        group = group_in(size, options.group)
        if not grouped:
            if after == b"+":
                parts.append(entries_between(size, 0, MAX_ID, 1, True))
            elif after != b"$":
                parts.append(entries_between(size, parse_id(after) + 1, MAX_ID, count))
        elif group is None:
            parts.append(size.part(count))
        elif after == b">":
            new = entries_between(size, group.last_id + 1, MAX_ID, count)
            idle = min(len(group.pending), count) if options.min_idle_ms >= 0 else 0
            both = total_of([new, entries_among(size, idle, partial(_idle_ids, group))])
            both.count = min(both.count, count)
            parts.append(both)
        elif options.consumer in group.consumers:
            own = group.consumers[options.consumer].pending
            later = partial(own.not_below, parse_id(after) + 1)
            parts.append(entries_among(size, min(len(own), count), later))
    return total_of(parts)


def _idle_ids(group: Group, count: int) -> list[int]:
    """Without the index by age, assume that the lowest IDs were delivered first."""
    if group.has_index():
        return list(islice(group.oldest_first(), count))
    return group.pending.not_below(0, count)


def _age_indexes(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    """CLAIM builds an index of each group's pending entries."""
    work = Work()
    work.advice = b"Use XAUTOCLAIM instead of the CLAIM option"
    for key in keys if option(argv, b"CLAIM", -1) >= 0 else ():
        group = group_in(sizes.of(key), ReadOptions(argv, True).group)
        if group is not None and not group.has_index():
            work.kept_bytes += AGE_INDEX_BYTES * len(group.pending)
    return work


def _delivered(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    options = ReadOptions(argv, True)
    return options.count * len(keys) or _selected(True, sizes, keys, argv).count


def _group_reads(flags: int) -> SizeRule:
    select, flags = partial(_selected, True), flags | COUNTED | STREAMED
    return SizeRule(select, LOWER_COUNT, flags, work=_age_indexes, elements=_delivered)


_NEW_ENTRIES: Final = _group_reads(0)
_HISTORY: Final = _group_reads(KEEPS_IDS)


@command(arity=-4, flags=READONLY | BLOCKING, group="stream",
         specs=(KeySpec("RO access", (1, -1, 1), keyword="STREAMS", limit=2),),
         size=SizeRule(partial(_selected, False), LOWER_COUNT, COUNTED))  # fmt: skip
def xread(keyspace: Keyspace, argv: Argv) -> Reply:
    options = ReadOptions(argv, grouped=False, keyspace=keyspace)
    new: list[tuple[bytes, Stream, int]] = []
    after: list[int] = []
    for at, key in enumerate(options.keys):
        stream, raw_id = lookup_stream(keyspace, key), options.ids[at]
        if raw_id == b"$":
            last = 0 if stream is None else stream.last_id
        elif raw_id == b"+" and accepts_newer_option(keyspace):
            last = _before_last(stream)
        elif raw_id == b">":
            raise CommandError(
                b"ERR The > ID can be specified only when calling XREADGROUP using the GROUP "
                b"<group> <consumer> option."
            )
        else:
            last = parse_id(raw_id)
            check_no_gap(keyspace, key, stream, last)
        after.append(last)
        if stream is not None and stream.has_entry_after(last):
            new.append((key, stream, last))
    if new:
        return _new_entries_reply(new, options.count or ALL)
    if options.timeout_ms < 0:
        return NULL_ARRAY
    ids = [b"+" if options.ids[at] == b"+" else format_id(last) for at, last in enumerate(after)]
    blocked = options.blocked_argv(keyspace, b"XREAD", ids)
    return block(keyspace, blocked, options.keys, options.timeout_ms)


def _before_last(stream: Stream | None) -> int:
    """Resolve the ID "+". As in Valkey, it finds nothing if the last entry added was deleted."""
    return 0 if stream is None else max(stream.last_id - 1, 0)


def _new_entries_reply(new: list[tuple[bytes, Stream, int]], count: int) -> Reply:
    """Return the XREAD reply for (key, stream, last ID already seen) triples."""
    ranges = {(id(stream), last): stream for _, stream, last in new}  # a key may be named twice
    if any(
        [is_long_range(stream, last + 1, MAX_ID, count) for (_, last), stream in ranges.items()]
    ):
        snapshots = {
            range_key: RangeSnapshot(stream, range_key[1] + 1, MAX_ID, count)
            for range_key, stream in ranges.items()
        }
        return incremental_read([(key, snapshots[id(stream), last]) for key, stream, last in new])
    replies = {
        range_key: format_entries(stream.range(range_key[1] + 1, MAX_ID, count))
        for range_key, stream in ranges.items()
    }
    return PairMap([(key, replies[id(stream), last]) for key, stream, last in new])


def _keys_of_group_read(argv: Argv) -> list[int]:
    """Find the keys after STREAMS, which may also be the name of the group or of the consumer."""
    at = 1
    while at < len(argv):
        option = argv[at].upper()
        if option == b"STREAMS" and at >= 4:
            return list(range(at + 1, at + 1 + (len(argv) - at - 1) // 2))
        at += 3 if option == b"GROUP" else 1
    return []


@command(arity=-7, flags=WRITE | BLOCKING, group="stream",
         specs=(KeySpec("RO access", (4, -1, 1), "STREAMS", 2, finder=_keys_of_group_read),),
         size=SizeRule(variant=lambda argv: _NEW_ENTRIES if argv[-1] == b">" else _HISTORY))  # fmt: skip
def xreadgroup(keyspace: Keyspace, argv: Argv) -> Reply:
    options = ReadOptions(argv, grouped=True, keyspace=keyspace)
    streams: list[Stream] = []
    after: list[int] = []
    for at, key in enumerate(options.keys):
        stream, raw_id = lookup_stream(keyspace, key), options.ids[at]
        group = None if stream is None else stream.groups.get(options.group)
        if stream is None or group is None:
            raise no_such_group(key, options)
        if raw_id == b"$" or (raw_id == b"+" and has_newer_groups(keyspace)):
            raise CommandError(
                b"ERR The %b ID is meaningless in the context of XREADGROUP: you want to read the "
                b"history of this consumer by specifying a proper ID, or use the > ID to get new "
                b"messages. The %b ID would just return an empty result set." % (raw_id, raw_id)
            )
        streams.append(stream)
        after.append(NEW if raw_id == b">" else parse_id(raw_id))
        if stream.horizon:
            _check_group_has_no_gap(keyspace, key, stream, options, after[-1])
    found: list[tuple[bytes, Reply]] = []
    for number, key in enumerate(options.keys):
        stream = streams[number]
        group = stream.groups[options.group]
        delivered = Delivered(keyspace, stream, options.min_idle_ms >= 0 and after[number] == NEW)
        if after[number] != NEW:
            consumer = consumer_of(keyspace, key, group, options.consumer)
            _history(keyspace, stream, group, consumer, after[number], options.count, delivered)
            found.append((key, delivered.reply()))
            if delivered.count:
                keyspace.record_change(b"xreadgroup", key)
        elif options.min_idle_ms >= 0:
            consumer_of(keyspace, key, group, options.consumer)
            _claim_and_read(keyspace, key, stream, options, delivered)
            if delivered.count:
                found.append((key, delivered.reply()))
        elif stream.last_entry_id() > group.last_id:
            _read_new(keyspace, key, stream, options, delivered)
            found.append((key, delivered.reply()))
        elif has_newer_groups(keyspace):
            consumer_of(keyspace, key, group, options.consumer)
    if found:
        return PairMap(found)
    if options.timeout_ms < 0:
        return NULL_ARRAY
    blocked = options.blocked_argv(keyspace, b"XREADGROUP", options.ids)
    return block(keyspace, blocked, options.keys, options.timeout_ms, bound=True)


@serves("XREAD", type_name="stream")
def _serve_read(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    options = ReadOptions(argv, grouped=False)
    stream = lookup_stream(keyspace, key)
    raw_id = options.ids[options.keys.index(key)]
    last = _before_last(stream) if raw_id == b"+" else parse_id(raw_id)
    if stream is None or (stream.last_entry_id() if raw_id == b"+" else stream.last_id) <= last:
        return NOT_SERVED
    check_no_gap(keyspace, key, stream, last)
    if stream.last_entry_id() <= last and not answers_as_redis_7(keyspace):
        return NOT_SERVED  # the new entries have been deleted again
    delivered, at = _for_blocked(keyspace, stream, options), -1
    while at < stream.nodes.count and (left := (options.count or ALL) - delivered.count):
        entries, at = stream.range_part(last + 1, MAX_ID, left, at, READ_BYTES)
        delivered.add_new(last + 1, entries)
    return PairMap([(key, delivered.reply())])


def _for_blocked(keyspace: Keyspace, stream: Stream, options: ReadOptions) -> Delivered:
    bytes_max = READ_BYTES if serves_many(keyspace) else LARGE_BYTES
    return Delivered(keyspace, stream, options.min_idle_ms >= 0, bytes_max)


@serves("XREADGROUP", type_name="stream")
def _serve_group_read(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    options = ReadOptions(argv, grouped=True)
    stream = lookup_stream(keyspace, key)
    if stream is None:
        return NOT_SERVED
    group = stream.groups.get(options.group)
    if group is None:
        raise no_such_group(key, options)
    if stream.horizon:
        _check_group_has_no_gap(keyspace, key, stream, options, NEW)
    if options.min_idle_ms >= 0:
        delivered = _for_blocked(keyspace, stream, options)
        _claim_and_read(keyspace, key, stream, options, delivered)
        return PairMap([(key, delivered.reply())]) if delivered.count else NOT_SERVED
    # XNACK and RESPKV.WAKE make a key ready without adding an entry.
    if (stream.last_entry_id() if has_newer_groups(keyspace) else stream.last_id) <= group.last_id:
        return NOT_SERVED
    delivered = _for_blocked(keyspace, stream, options)
    _read_new(keyspace, key, stream, options, delivered)
    return PairMap([(key, delivered.reply())])


def _check_group_has_no_gap(
    keyspace: Keyspace, key: bytes, stream: Stream, options: ReadOptions, after: int
) -> None:
    group = stream.groups[options.group]
    if after == NEW:
        check_no_gap(keyspace, key, stream, group.last_id)
        if options.min_idle_ms >= 0:
            check_pending_kept(stream, group.pending)
    elif consumer := group.consumers.get(options.consumer):
        check_pending_kept(stream, consumer.pending, after + 1)


def _claim_and_read(
    keyspace: Keyspace, key: bytes, stream: Stream, options: ReadOptions, delivered: Delivered
) -> None:
    """Deliver idle pending entries, then new ones; each with its idle time and past deliveries."""
    now_ms, count = keyspace.now_ms, options.count or ALL
    group = stream.groups[options.group]
    if idle := stream.idle_entries(group, now_ms - options.min_idle_ms, count):
        consumer = consumer_of(keyspace, key, group, options.consumer)
        consumer.active_ms = now_ms
        keyspace.record_change(b"xclaim", key)
        for entry_id in idle:
            delivery = group.deliveries[hashed_id(entry_id)]
            idle_ms = min(now_ms - delivery.time_ms, INT64_MAX)
            delivered.add(entry_id, delivered.items_of(entry_id), idle_ms, delivery.count)
            group.reassign(entry_id, delivery, consumer, now_ms, delivery.next_count(), True)
    if len(idle) < count and stream.last_entry_id() > group.last_id:
        _read_new(keyspace, key, stream, options, delivered)


def _read_new(
    keyspace: Keyspace, key: bytes, stream: Stream, options: ReadOptions, delivered: Delivered
) -> None:
    """Deliver the group's undelivered entries, up to COUNT. This may replace the group's object."""
    group = stream.groups[options.group]
    consumer = consumer_of(keyspace, key, group, options.consumer)
    start, count, at = group.last_id + 1, options.count or ALL, -1
    while True:
        entries, at = stream.range_part(start, MAX_ID, count - delivered.count, at, READ_BYTES)
        entry_ids = [entry_id for entry_id, _ in entries]
        stream.advance(group, entry_ids, strict=has_newer_groups(keyspace))
        if not options.noack:
            group.deliver(entry_ids, consumer, keyspace.now_ms)
            consumer.active_ms = keyspace.now_ms
        delivered.add_new(start, entries)
        if delivered.count == count or at == stream.nodes.count:
            break
        group = page_group(stream, group.name)
        consumer = group.consumers[consumer.name]
        keyspace.backing.budget.progress.note()
    keyspace.record_change(b"xreadgroup", key)


def _history(
    keyspace: Keyspace,
    stream: Stream,
    group: Group,
    consumer: Consumer,
    after: int,
    count: int,
    delivered: Delivered,
) -> None:
    """Redeliver the consumer's pending entries; deleted entries have a null body."""
    in_sequence, left = has_newer_groups(keyspace), count or ALL
    while left and (ids := consumer.pending.not_below(after + 1, min(left, PIECE_ENTRIES))):
        for entry_id in ids:
            items = delivered.items_of(entry_id)
            if items is not None or stream.has_entry(entry_id):
                delivery = group.deliveries[hashed_id(entry_id)]
                deliveries = delivery.next_count()
                group.reassign(
                    entry_id, delivery, consumer, keyspace.now_ms, deliveries, in_sequence
                )
            delivered.add(entry_id, items)
        after, left = ids[-1], left - len(ids)
