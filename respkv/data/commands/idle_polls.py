"""Tells, without running it, whether a blocking command would find nothing and only wait.

Such a call changes nothing but the time at which its consumer was seen, so a standalone server
need not log it at once (`replica/core/deferred_calls.py`). In any doubt, a call is not idle.
"""

from typing import Final

from respkv.base.errors import CommandError, LogTimeBehind
from respkv.data.commands.common.blocking import check_timeout, parse_timeout
from respkv.data.commands.common.mpop import MultiPopOptions
from respkv.data.commands.lists import is_left
from respkv.data.commands.streams.ids import format_id, parse_id
from respkv.data.commands.streams.lookup import check_no_gap, lookup_stream
from respkv.data.commands.streams.reads import ReadOptions
from respkv.data.commands.streams.seen_times import consumer_id
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import ConsumerId
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.storage.damage import RecordDamaged, RecordLost

EXPIRY_MARGIN_MS: Final = 10_000  # a stream must outlive the call by this much


class IdlePoll:
    """A call that would block on `keys`; `argv` is as in `BlockedCall`."""

    def __init__(self, argv: Argv, keys: list[bytes], timeout_ms: int) -> None:
        self.argv = argv
        self.keys = keys
        self.timeout_ms = timeout_ms
        self.consumers: list[ConsumerId] = []  # of XREADGROUP


def idle_poll(keyspace: Keyspace, argv: Argv) -> IdlePoll | None:
    """Return how a command would block in the selected database, or None if it may do more."""
    name, stats = argv[0].upper(), keyspace.local.stats
    hits = stats.hits
    try:
        if name in (b"XREAD", b"XREADGROUP"):
            return _idle_read(keyspace, name, argv)
        poll = _parse_pop(keyspace, name, argv)
        if poll is not None:
            for key in poll.keys:
                if keyspace.database.contains(key):
                    return None
        return poll
    except CommandError, LogTimeBehind, RecordDamaged, RecordLost:
        return None
    finally:
        stats.hits = hits  # a logged call counts none either


def _parse_pop(keyspace: Keyspace, name: bytes, argv: Argv) -> IdlePoll | None:
    if name in (b"BLPOP", b"BRPOP", b"BZPOPMIN", b"BZPOPMAX"):
        return IdlePoll(argv, argv[1:-1], parse_timeout(keyspace, argv[-1]))
    if name in (b"BLMOVE", b"BRPOPLPUSH"):
        for side in argv[3:-1]:
            is_left(side)  # checks the syntax
        return IdlePoll(argv, argv[1:2], parse_timeout(keyspace, argv[-1]))
    if name in (b"BLMPOP", b"BZMPOP"):
        first, last = (b"LEFT", b"RIGHT") if name == b"BLMPOP" else (b"MIN", b"MAX")
        return IdlePoll(
            argv, MultiPopOptions(argv, 2, first, last).keys, parse_timeout(keyspace, argv[1])
        )
    return None


def _idle_read(keyspace: Keyspace, name: bytes, argv: Argv) -> IdlePoll | None:
    options = ReadOptions(argv, name == b"XREADGROUP")
    if options.timeout_ms < 0:
        return None
    check_timeout(keyspace, options.timeout_ms)
    kept_until_ms = keyspace.context.leader_ms + options.timeout_ms + EXPIRY_MARGIN_MS
    ids: list[bytes] = []
    for at, key in enumerate(options.keys):
        raw_id, deadline_ms = options.ids[at], keyspace.database.deadline(key)
        if deadline_ms is not None and deadline_ms <= kept_until_ms:
            return None
        exists = keyspace.database.contains(key) or keyspace.is_feed(key)
        stream = lookup_stream(keyspace, key) if exists else None  # a miss would publish an event
        after = _last_seen_id(stream, options, raw_id)
        if after < 0 or (stream is not None and stream.has_entry_after(after)):
            return None
        check_no_gap(keyspace, key, stream, after)
        ids.append(raw_id if options.has_group else format_id(after))
    poll = IdlePoll(options.blocked_argv(keyspace, name, ids), options.keys, options.timeout_ms)
    if options.has_group:
        poll.consumers = [
            consumer_id(keyspace, key, options.group, options.consumer) for key in options.keys
        ]
    return poll


def _last_seen_id(stream: Stream | None, options: ReadOptions, raw_id: bytes) -> int:
    """Return the ID after which a call reads, or -1 if it does more than wait for new entries."""
    if not options.has_group:
        if raw_id == b"$":
            return 0 if stream is None else stream.last_id
        return -1 if raw_id == b"+" else parse_id(raw_id)
    group = None if stream is None else stream.groups.get(options.group)
    if group is None or raw_id != b">" or options.consumer not in group.consumers:
        return -1
    return -1 if options.min_idle_ms >= 0 and len(group.pending) else group.last_id
