"""The pending entries list (PEL) of a consumer group: XPENDING, XCLAIM and XAUTOCLAIM."""

from functools import partial
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, InvalidStreamId, NoSuchGroup, quoted
from respkv.base.steps import Steps, finish
from respkv.data.commands.arguments import INT64_MAX, int64_or_none, parse_int64
from respkv.data.commands.sizes.rules import (
    COUNTED,
    KEEPS_IDS,
    LOWER_COUNT,
    MEASURED,
    SMALLER_RANGE,
    STREAMED,
    Keys,
    SizeRule,
)
from respkv.data.commands.sizes.selections import option
from respkv.data.commands.sizes.values import ELEMENT_BYTES, Size, Sizes
from respkv.data.commands.streams.delivered import Delivered
from respkv.data.commands.streams.groups import consumer_of, has_newer_groups
from respkv.data.commands.streams.ids import format_id, parse_end, parse_id, parse_start
from respkv.data.commands.streams.lookup import check_pending_kept, lookup_stream
from respkv.data.commands.streams.sizes import entries_among, group_in
from respkv.data.commands.table import FAST, READONLY, VARIES, WRITE, Argv, command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.pending import PagedGroup
from respkv.data.keyspace.types.streams.groups import Delivery, Group, hashed_id
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.wire.reply import NULL_ARRAY, Reply, SteppedReply

ROW_BYTES: Final = 250  # in the reply of XPENDING
ATTEMPTS_PER_CLAIM: Final = 10  # pending entries that XAUTOCLAIM scans per unit of COUNT
AUTOCLAIM_MAX: Final = INT64_MAX // 16
BATCH_IDS: Final = 128
BATCHES_AT_ONCE: Final = 16  # XPENDING goes on in steps, if the entries are paged


def _pending_count(size: Size, argv: Argv, count: int) -> int:
    group = group_in(size, argv[2])
    return max(min(count, size.count if group is None else len(group.pending)), 0)


def _rows(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    asked = parse_int64(argv[5 if len(argv) < 8 else 7])
    count = _pending_count(sizes.loaded(keys[0]), argv, asked)
    return Size(count, count * ROW_BYTES)


@command(arity=-3, flags=READONLY, group="stream", keys=(1, 1, 1), access="RO access", tips=VARIES,
         size=SizeRule(_rows, LOWER_COUNT, COUNTED | MEASURED, words_min=6))  # fmt: skip
def xpending(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) == 3:
        return _summary(stream_and_group(keyspace, argv)[1])
    if not 6 <= len(argv) <= 9:
        raise BadSyntax
    at, min_idle_ms = 3, 0
    if argv[3].upper() == b"IDLE":
        min_idle_ms = parse_int64(argv[4])
        if len(argv) < 8:
            raise BadSyntax
        at = 5
    count = parse_int64(argv[at + 2])
    start, end = parse_start(argv[at]), parse_end(argv[at + 1])
    group = stream_and_group(keyspace, argv)[1]
    name = argv[at + 3] if at + 3 < len(argv) else None
    if name is not None and name not in group.consumers:
        return []
    scan = _PendingScan(name, start, end, count, keyspace.context.leader_ms, min_idle_ms)
    for _ in range(BATCHES_AT_ONCE):
        if not scan.advance(group):
            return scan.found
    if not isinstance(group, PagedGroup):
        return finish(scan.steps(group))
    return SteppedReply(scan.steps(group.view()), [])


class _PendingScan:
    """The extended form of XPENDING. With IDLE, it may pass any number of entries."""

    def __init__(
        self, name: bytes | None, start: int, end: int, count: int, now_ms: int, min_idle_ms: int
    ) -> None:
        self.found: list[Reply] = []
        self._name, self._start, self._end, self._count = name, start, end, count
        self._batch_ids = min(count, end - start + 1, BATCH_IDS)  # doubles with each batch
        self._now_ms = now_ms
        self._latest_ms = min(now_ms - min_idle_ms, INT64_MAX) if min_idle_ms else INT64_MAX

    def steps(self, group: Group) -> Steps[Reply]:
        while self.advance(group):
            yield 0
        return self.found

    def advance(self, group: Group) -> bool:
        """Examine the next entries; return False if the reply is complete."""
        if len(self.found) >= self._count or not 0 <= self._start <= self._end:
            return False
        pending = group.pending if self._name is None else group.consumers[self._name].pending
        ids, self._start = group.idle_among(pending, self._start, self._batch_ids, self._latest_ms)
        self._batch_ids = min(2 * self._batch_ids, BATCH_IDS)
        for entry_id in ids:
            if entry_id > self._end or len(self.found) == self._count:
                return False
            delivery = group.deliveries[hashed_id(entry_id)]
            owner, idle_ms = delivery.consumer, max(self._now_ms - delivery.time_ms, 0)
            if owner is group.released:
                self.found.append([format_id(entry_id), b"", -1, delivery.count])
            else:
                self.found.append([format_id(entry_id), owner.name, idle_ms, delivery.count])
        return True


def _named(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    options = ClaimOptions(argv, 0)
    count = len(options.ids)
    if options.just_id:
        return Size(count, count * ELEMENT_BYTES)
    return entries_among(sizes.of(keys[0]), count, lambda first: options.ids[:first])


@command(arity=-6, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW update",
         tips=VARIES, size=SizeRule(_named, SMALLER_RANGE, STREAMED | KEEPS_IDS, words_min=16))  # fmt: skip
def xclaim(keyspace: Keyspace, argv: Argv) -> Reply:
    stream, group = stream_and_group(keyspace, argv)
    options = ClaimOptions(argv, keyspace.to_unix_ms(keyspace.now_ms))
    time_ms = keyspace.to_log_ms(options.time_ms)
    if stream.horizon and options.ids:
        check_pending_kept(stream, group.pending, min(options.ids))
    before = group.last_id, len(group.deliveries)
    group.last_id = max(group.last_id, options.last_id)
    claimant = Claimant(keyspace, argv, group, options.min_idle_ms)
    claimed = Delivered(keyspace, stream)
    for entry_id in options.ids:
        items = None if options.just_id or options.min_idle_ms else claimed.items_of(entry_id)
        if items is None and not stream.has_entry(entry_id):
            group.acknowledge(entry_id)
            continue
        delivery = group.delivery(entry_id)
        if delivery is None and not options.force:
            continue
        if delivery is None:
            delivery = Delivery(group.released, time_ms, 1)
            group.add(entry_id, delivery)
        count = delivery.count if options.just_id else delivery.next_count()
        if options.retry_count >= 0:
            count = options.retry_count
        if not claimant.claim(entry_id, delivery, time_ms, count):
            continue
        if options.just_id:
            claimed.add_id(entry_id)
        else:
            claimed.add(entry_id, items or claimed.items_of(entry_id))
    if claimed.count or before != (group.last_id, len(group.deliveries)):
        keyspace.record_change(b"xclaim", argv[1])
    return claimed.reply()


def _asked(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return option(argv, b"COUNT", 1)


def _claimed(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    size = sizes.loaded(keys[0])
    count = _pending_count(size, argv, option(argv, b"COUNT", 100))
    if b"JUSTID" in [word.upper() for word in argv[6:]]:
        return Size(count, count * ELEMENT_BYTES)
    entries = entries_among(size, count, partial(_claimable_ids, group_in(size, argv[2]), argv))
    entries.total_bytes += count * ELEMENT_BYTES
    return entries


def _claimable_ids(group: Group | None, argv: Argv, count: int) -> list[int]:
    attempts = count * (ATTEMPTS_PER_CLAIM if parse_int64(argv[4]) > 0 else 1)
    return [] if group is None else group.pending.not_below(parse_start(argv[5]), attempts)


@command(arity=-6, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW delete",
         tips=VARIES,
         size=SizeRule(_claimed, LOWER_COUNT, COUNTED | STREAMED | KEEPS_IDS, elements=_asked))  # fmt: skip
def xautoclaim(keyspace: Keyspace, argv: Argv) -> Reply:
    min_idle_ms = _parse_ms(argv[4], b"min-idle-time argument for XAUTOCLAIM")
    start = parse_start(argv[5])
    count, just_id = _autoclaim_options(argv)
    stream, group = stream_and_group(keyspace, argv)
    check_pending_kept(stream, group.pending, start)
    claimant = Claimant(keyspace, argv, group, min_idle_ms)
    claimed = Delivered(keyspace, stream)
    deleted: list[bytes] = []
    attempts = count * ATTEMPTS_PER_CLAIM
    while True:
        ids = group.pending.not_below(start, min(count + 1, BATCH_IDS))
        for entry_id in ids:
            if attempts == 0 or claimed.count + len(deleted) == count:
                return _autoclaimed(keyspace, argv[1], entry_id, claimed, deleted)
            attempts -= 1
            items = None if just_id or min_idle_ms else claimed.items_of(entry_id)
            if items is None and not stream.has_entry(entry_id):
                group.acknowledge(entry_id)
                deleted.append(format_id(entry_id))
                continue
            delivery = group.deliveries[hashed_id(entry_id)]
            deliveries = delivery.count if just_id else delivery.next_count()
            if not claimant.claim(entry_id, delivery, keyspace.now_ms, deliveries):
                continue
            if just_id:
                claimed.add_id(entry_id)
            else:
                claimed.add(entry_id, items or claimed.items_of(entry_id))
        if not ids:
            return _autoclaimed(keyspace, argv[1], 0, claimed, deleted)
        start = ids[-1] + 1


def _autoclaimed(
    keyspace: Keyspace, key: bytes, cursor: int, claimed: Delivered, deleted: list[bytes]
) -> Reply:
    if claimed.count or deleted:
        keyspace.record_change(b"xclaim", key)
    return [format_id(cursor), claimed.reply(), deleted]


class Claimant:
    """The consumer argv[3], to which one call of XCLAIM or XAUTOCLAIM gives entries."""

    def __init__(self, keyspace: Keyspace, argv: Argv, group: Group, min_idle_ms: int) -> None:
        self._group = group
        self._now_ms = keyspace.now_ms
        self._min_idle_ms = min_idle_ms
        self._is_newer = has_newer_groups(keyspace)
        self._get_consumer = partial(consumer_of, keyspace, argv[1], group, argv[3])
        self._consumer = self._get_consumer() if self._is_newer else None

    def claim(self, entry_id: int, delivery: Delivery, time_ms: int, count: int) -> bool:
        """Take an entry that has no consumer or has been idle for long enough; return if it did."""
        is_owned = delivery.consumer is not self._group.released
        if is_owned and self._now_ms - delivery.time_ms < self._min_idle_ms:
            return False
        consumer = self._consumer or self._get_consumer()
        consumer.active_ms = self._now_ms
        self._group.reassign(entry_id, delivery, consumer, time_ms, count, self._is_newer)
        return True


class ClaimOptions:
    """The IDs and options of XCLAIM; `time_ms` is the delivery time to record, in Unix time."""

    def __init__(self, argv: Argv, now_ms: int) -> None:
        self.min_idle_ms: int = _parse_ms(argv[4], b"min-idle-time argument for XCLAIM")
        self.ids: list[int] = []
        self.time_ms: int = now_ms
        self.retry_count: int = -1
        self.last_id: int = 0
        self.force: bool = False
        self.just_id: bool = False
        at = 5
        try:
            while at < len(argv):
                self.ids.append(parse_id(argv[at]))
                at += 1
        except InvalidStreamId:
            self._parse(argv, at, now_ms)
        if not 0 <= self.time_ms <= now_ms:
            self.time_ms = now_ms

    def _parse(self, argv: Argv, at: int, now_ms: int) -> None:
        while at < len(argv):
            option = argv[at].upper()
            at += 1
            if option == b"FORCE":
                self.force = True
                continue
            if option == b"JUSTID":
                self.just_id = True
                continue
            if at == len(argv) or option not in (b"IDLE", b"TIME", b"RETRYCOUNT", b"LASTID"):
                raise CommandError(b"ERR Unrecognized XCLAIM option '%b'" % quoted(argv[at - 1]))
            if option == b"LASTID":
                self.last_id = parse_id(argv[at])
            else:
                number = int64_or_none(argv[at])
                if number is None:
                    raise CommandError(b"ERR Invalid %b option argument for XCLAIM" % option)
                if option == b"RETRYCOUNT":
                    self.retry_count = number
                else:
                    self.time_ms = number if option == b"TIME" else now_ms - number
            at += 1


def _autoclaim_options(argv: Argv) -> tuple[int, bool]:
    count, just_id = 100, False
    at = 6
    while at < len(argv):
        option = argv[at].upper()
        if option == b"COUNT" and at + 1 < len(argv):
            number = int64_or_none(argv[at + 1])
            if number is None or not 1 <= number <= AUTOCLAIM_MAX:
                raise CommandError(b"ERR COUNT must be > 0")
            count = number
            at += 2
        elif option == b"JUSTID":
            just_id = True
            at += 1
        else:
            raise BadSyntax
    return count, just_id


def _parse_ms(raw: bytes, description: bytes) -> int:
    number = int64_or_none(raw)
    if number is None:
        raise CommandError(b"ERR Invalid %b" % description)
    return max(number, 0)


def _summary(group: Group) -> Reply:
    pending = group.pending
    if not len(pending):
        return [0, None, None, NULL_ARRAY]
    consumers = [
        [consumer.name, b"%d" % len(consumer.pending)]
        for consumer in group.in_order()
        if len(consumer.pending)
    ]
    return [len(pending), format_id(pending.first()), format_id(pending.last()), consumers]


def stream_and_group(keyspace: Keyspace, argv: Argv) -> tuple[Stream, Group]:
    """Return the stream argv[1] and its group argv[2], or raise NoSuchGroup."""
    stream = lookup_stream(keyspace, argv[1])
    group = None if stream is None else stream.groups.get(argv[2])
    if stream is None or group is None:
        raise NoSuchGroup(argv[1], argv[2])
    return stream, group
