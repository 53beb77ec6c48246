"""RESPKV.FEED, and the rules by which the change feed differs from other streams.

In cluster mode, the stream's name routes a subcommand to its partition.
"""

import re
from collections.abc import Callable
from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.generic.cluster_scan import tag_of
from respkv.commands.streams.ids import format_id
from respkv.commands.table import (
    ADMIN,
    FREES,
    INTERNAL,
    NO_MULTI,
    NOSCRIPT,
    READONLY,
    WRITE,
    Argv,
    HandlerT,
    command,
    container,
)
from respkv.errors import CommandError, Unblocked
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.slots import SLOTS
from respkv.keyspace.types.feed import DEFAULT_KEEP, FEED_NAME
from respkv.keyspace.types.sorted_ids import SortedIds
from respkv.keyspace.types.stream import Stream
from respkv.semantics import NEWER_COMMANDS_SEMANTICS, TRIM_SEMANTICS
from respkv.wire.reply import OK, Reply

PREFIXES_MAX: Final = 100  # each change is compared with all of them
_TURNED_OFF: Final = (
    b"FEEDGAP the change feed was turned off. Turn it on with 'respkv feed on', and read the keys "
    b"again"
)
_NAME: Final = re.compile(FEED_NAME + rb"(:\{\w{3}\})?")
_FLAGS: Final = INTERNAL | NO_MULTI | NOSCRIPT
_MOVES: Final = (b"BLMOVE", b"BRPOPLPUSH")  # blocked calls that write to a second key

container("RESPKV.FEED", group="server", flags=_FLAGS | ADMIN, since=NEWER_COMMANDS_SEMANTICS)


def _subcommand(name: str, arity: int, flags: int) -> Callable[[HandlerT], HandlerT]:
    return command(
        name=f"RESPKV.FEED|{name}", arity=arity, flags=_FLAGS | flags, group="server",
        keys=(2, 2, 1), access="RO access" if flags & READONLY else "RW update",
    )  # fmt: skip


@command(name="RESPKV.FEED|STREAMS", arity=2, flags=_FLAGS | READONLY, group="server")
def streams(keyspace: Keyspace, argv: Argv) -> Reply:
    """STREAMS: return the stream's name for each partition, whether the feed is on or not."""
    return _names(keyspace.node.slots_per_partition)


def _names(slots_per_partition: int) -> list[bytes]:
    if not slots_per_partition:
        return [FEED_NAME]
    return [b"%b:{%b}" % (FEED_NAME, tag_of(slot)) for slot in range(0, SLOTS, slots_per_partition)]


def check_stream_name(name: bytes, slots_per_partition: int) -> None:
    """Raise CommandError unless ON and OFF accept a name.

    A node checks this before it logs the call: a replay may not know the number of partitions.
    """
    if not (name in _names(slots_per_partition) if slots_per_partition else _NAME.fullmatch(name)):
        raise CommandError(b"ERR not a name of the change feed; see RESPKV.FEED STREAMS")


@command(name="RESPKV.FEED|HELP", arity=2, flags=_FLAGS | READONLY, group="server")
def show_help(keyspace: Keyspace, argv: Argv) -> Reply:
    """HELP: list the subcommands."""
    return [
        "STREAMS: list the change feed's streams, one for each partition.",
        "STATUS <stream>: show its settings and its extent; null if it is off.",
        "ON <stream> <keep> [<prefix> ...]: start recording, or change the retention.",
        "OFF <stream>: stop recording, and discard the events and the groups.",
    ]


@_subcommand("STATUS", 3, READONLY)
def status(keyspace: Keyspace, argv: Argv) -> Reply:
    """STATUS stream: return its settings and its extent; null if it is off."""
    feed = keyspace.feed
    if not keyspace.is_feed(argv[2]):
        return None
    return {
        b"keep": feed.keep,
        b"prefixes": feed.prefixes,
        b"length": feed.stream.length,
        b"bytes": feed.stream.memory_bytes(),
        b"horizon": format_id(feed.horizon),
        b"last-id": format_id(feed.stream.last_id),
    }


@_subcommand("ON", -4, WRITE | ADMIN)
def turn_on(keyspace: Keyspace, argv: Argv) -> Reply:
    """ON stream keep [prefix ...]: start recording, or change the retention."""
    feed, name, keep = keyspace.feed, argv[2], parse_int64(argv[3])
    prefixes = [] if b"" in argv[4:] else sorted(set(argv[4:]))
    if keep < 1:
        raise CommandError(b"ERR the change feed must keep at least 1 event")
    if len(prefixes) > PREFIXES_MAX:
        raise CommandError(b"ERR the change feed takes at most %d prefixes" % PREFIXES_MAX)
    if not keyspace.has_feed:
        _start(keyspace, name, prefixes)
    elif (name, prefixes) != (feed.name, feed.prefixes):
        raise CommandError(
            b"ERR the change feed is already on, with other prefixes. Repeat those, or discard it "
            b"first with 'respkv feed off'"
        )
    feed.keep = keep
    feed.trim(keep)
    return OK


@_subcommand("OFF", 3, WRITE | ADMIN | FREES)
def turn_off(keyspace: Keyspace, argv: Argv) -> Reply:
    """OFF stream: stop recording, and discard the events and the groups."""
    if keyspace.has_feed:
        keyspace.has_feed, keyspace.feed.keep = False, 0
        _restart(keyspace, _TURNED_OFF)
    return OK


def is_trimmed_for_memory(keyspace: Keyspace) -> bool:
    """Return whether the feed is on with the default retention, which maxmemory may shorten."""
    if not keyspace.has_feed or keyspace.node.semantics < TRIM_SEMANTICS:
        return False
    partitions = SLOTS // (keyspace.node.slots_per_partition or SLOTS)
    return keyspace.feed.keep == DEFAULT_KEEP // partitions


@command(name="RESPKV.TRIMFEED", arity=2, flags=WRITE | INTERNAL, group="internal",
         since=TRIM_SEMANTICS)  # fmt: skip
def trim_feed(keyspace: Keyspace, argv: Argv) -> Reply:
    """Free memory by keeping only the given number of events. The retention stays as it is."""
    keyspace.feed.trim(int(argv[1]))
    if keyspace.local.changed is not None:
        keyspace.local.changed.append(keyspace.feed.name)
    return OK


def _start(keyspace: Keyspace, name: bytes, prefixes: list[bytes]) -> None:
    for db in range(len(keyspace.databases)):
        if keyspace.contains_in(db, name):
            raise CommandError(
                b"ERR database %d has a key named %b, and the change feed needs that name: RENAME "
                b"the key first" % (db, name)
            )
    keyspace.has_feed, keyspace.feed.name, keyspace.feed.prefixes = True, name, prefixes
    _restart(keyspace, b"UNBLOCKED the change feed was turned on; send the command again")


def _restart(keyspace: Keyspace, error: bytes) -> None:
    """Empty the feed, and fail the calls that were admitted while its name meant something else."""
    name = keyspace.feed.name
    keyspace.drop(keyspace.feed.restart(keyspace.to_unix_ms(keyspace.now_ms)))
    for call in list(keyspace.blocked.by_id.values()):
        if name in call.keys or (call.argv[0].upper() in _MOVES and call.argv[2] == name):
            keyspace.blocked.answer(call, CommandError(error))
    if keyspace.local.changed is not None:
        keyspace.local.changed.append(name)


def recheck_waiting_readers(keyspace: Keyspace) -> None:
    """Drop the blocked reads of the feed. Their nodes submit them again, which checks the ACL."""
    for call in list(keyspace.blocked.by_id.values()):
        if keyspace.feed.name in call.keys:
            keyspace.blocked.answer(call, Unblocked())


def check_no_gap(keyspace: Keyspace, key: bytes, stream: Stream | None, after: int) -> None:
    """Raise FEEDGAP if `key` is the change feed, and it may lack events after an ID.

    The ID 0 stands for the moment at which the feed was turned on.
    """
    feed = keyspace.feed
    if after >= feed.horizon or key != feed.name:
        return
    if stream is None and after:
        raise CommandError(_TURNED_OFF)
    if stream is feed.stream and (after or feed.stream.entries_added > feed.stream.length):
        raise CommandError(
            b"FEEDGAP the change feed no longer has all events after %b. Read the keys again, and "
            b"continue from %b or later" % (format_id(after), format_id(feed.horizon))
        )


def check_pending_kept(
    keyspace: Keyspace, stream: Stream, pending: SortedIds, start: int = 0
) -> None:
    """Raise FEEDGAP if this is the change feed, and a pending event from `start` on is trimmed."""
    if stream is keyspace.feed.stream:
        oldest = pending.not_below(start, 1)
        if oldest and oldest[0] <= keyspace.feed.horizon:
            raise CommandError(
                b"FEEDGAP the change feed no longer has the pending event %b. Recreate the "
                b"group, and read the keys again" % format_id(oldest[0])
            )


def group_start(keyspace: Keyspace, stream: Stream, last_id: int) -> int:
    """Resolve the ID that XGROUP gives a group: in the change feed, 0 is the oldest kept event."""
    return keyspace.feed.horizon if stream is keyspace.feed.stream and not last_id else last_id
