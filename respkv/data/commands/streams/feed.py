"""RESPKV.FEED, which turns the change feed on and off. `lookup.py` has the rules for reading it.

In cluster mode, the stream's name routes a subcommand to its partition.
"""

import re
from collections.abc import Callable
from itertools import product
from typing import Final

from respkv.base.errors import CommandError, Unblocked
from respkv.base.semantics import (
    NEWER_COMMANDS_SEMANTICS,
    TAKEOVER_SEMANTICS,
    TRIM_SEMANTICS,
)
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.streams.ids import format_id
from respkv.data.commands.streams.lookup import TURNED_OFF
from respkv.data.commands.table import (
    ADMIN,
    FREES,
    INTERNAL,
    NO_MULTI,
    NOSCRIPT,
    READONLY,
    WRITE,
    Argv,
    Handler,
    command,
    container,
)
from respkv.data.keyspace.feed import DEFAULT_KEEP, FEED_NAME
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.keyspace.slots import Layout
from respkv.data.keyspace.snapshots.feed_streams import (
    RENAMED,
    fail_waiting_calls,
    is_former_name,
    own_names,
    stream_names,
)
from respkv.data.wire.reply import OK, Reply

PREFIXES_MAX: Final = 100  # each change is compared with all of them
_NAME: Final = re.compile(FEED_NAME + rb"(:\{\w{3}\})?")
_SPLIT_NAME: Final = re.compile(FEED_NAME + rb":\{\w{3}\}:(\d+)")
_FLAGS: Final = INTERNAL | NO_MULTI | NOSCRIPT
_NOT_A_NAME: Final = b"ERR not a name of the change feed; see RESPKV.FEED STREAMS"

container("RESPKV.FEED", group="server", flags=_FLAGS | ADMIN, since=NEWER_COMMANDS_SEMANTICS)


def _check_name(node: NodeEnvironment, argv: Argv) -> None:
    """Check the name before the call is logged: a replay may not know the number of partitions."""
    name, layout = argv[2], node.layout
    if layout is None:
        is_valid = bool(_NAME.fullmatch(name))
    elif _SPLIT_NAME.fullmatch(name):  # `_check_current` decides, as this node may lag
        is_valid = True
    else:
        is_valid = name in stream_names(Layout(layout.initial))
    if not is_valid:
        raise CommandError(_NOT_A_NAME)


def _check_current(keyspace: Keyspace, name: bytes) -> None:
    """Refuse a caller that has missed a split: it would leave the child's stream as it is."""
    names = own_names(keyspace)
    if name in names[:-1]:
        raise CommandError(RENAMED)
    if name != names[-1] if names else _SPLIT_NAME.fullmatch(name):
        raise CommandError(_NOT_A_NAME)


def _subcommand[HandlerT: Handler](
    name: str, arity: int, flags: int
) -> Callable[[HandlerT], HandlerT]:
    return command(
        name=f"RESPKV.FEED|{name}", arity=arity, flags=_FLAGS | flags, group="server",
        keys=(2, 2, 1), access="RO access" if flags & READONLY else "RW update",
        check=_check_name if flags & ADMIN else None,
    )  # fmt: skip


@command(name="RESPKV.FEED|STREAMS", arity=2, flags=_FLAGS | READONLY, group="server")
def streams(keyspace: Keyspace, argv: Argv) -> Reply:
    """STREAMS: return the stream's name for each partition, whether the feed is on or not."""
    return stream_names(keyspace.node.layout)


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
    feed, split = keyspace.feed, keyspace.split
    if not keyspace.is_feed(argv[2]):
        if keyspace.has_feed and is_former_name(keyspace, argv[2]):
            raise CommandError(RENAMED)
        return None
    reply: dict[bytes, Reply] = {
        b"keep": feed.keep,
        b"prefixes": feed.prefixes,
        b"length": feed.stream.length,
        b"bytes": feed.stream.memory_bytes(),
        b"horizon": format_id(feed.stream.horizon),
        b"last-id": format_id(feed.stream.last_id),
    }
    if split.partitions and split.partition >= split.initial:
        reply[b"parent"] = Layout(split.initial).parent_of(split.partition)
        reply[b"split-id"] = format_id(feed.split_id)
    return reply


@_subcommand("ON", -4, WRITE | ADMIN)
def turn_on(keyspace: Keyspace, argv: Argv) -> Reply:
    """ON stream keep [prefix ...]: start recording, or change the retention."""
    feed, name, keep = keyspace.feed, argv[2], parse_int64(argv[3])
    prefixes = [] if b"" in argv[4:] else sorted(set(argv[4:]))
    _check_current(keyspace, name)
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
    _check_current(keyspace, argv[2])
    if keyspace.has_feed:
        keyspace.has_feed, keyspace.feed.keep = False, 0
        _restart(keyspace, TURNED_OFF)
    return OK


def is_trimmed_for_memory(keyspace: Keyspace) -> bool:
    """Return whether the feed is on with the default retention, which maxmemory may shorten."""
    if not keyspace.has_feed:
        return False
    layout, match = keyspace.node.layout, _SPLIT_NAME.fullmatch(keyspace.feed.name)
    shares = int(match[1]) if match else layout.initial if layout else 1
    return keyspace.feed.keep == DEFAULT_KEEP // shares


@command(name="RESPKV.TRIMFEED", arity=2, flags=WRITE | INTERNAL, group="internal",
         since=TRIM_SEMANTICS)  # fmt: skip
def trim_feed(keyspace: Keyspace, argv: Argv) -> Reply:
    """Free memory by keeping only the given number of events. The retention stays as it is."""
    keyspace.feed.trim(int(argv[1]))
    if keyspace.local.changed is not None:
        keyspace.local.changed.append(keyspace.feed.name)
    return OK


@command(name="RESPKV.FEEDGAP", arity=2, flags=WRITE | INTERNAL | FREES, group="internal",
         since=TAKEOVER_SEMANTICS)  # fmt: skip
def mark_gap(keyspace: Keyspace, argv: Argv) -> Reply:
    """Tell all readers of a gap, because they may have seen writes that a takeover has lost.

    The argument is the stream's name, as one of those writes may have turned the feed on.
    """
    feed = keyspace.feed
    feed.name = feed.name or argv[1]
    feed.mark_gap(keyspace.to_unix_ms(keyspace.now_ms))
    error = (
        b"FEEDGAP a takeover may have lost writes. Read the keys again, and continue from %b or "
        b"later" % format_id(feed.stream.horizon)
    )
    fail_waiting_calls(keyspace, error if keyspace.has_feed else TURNED_OFF)
    return OK


def _start(keyspace: Keyspace, name: bytes, prefixes: list[bytes]) -> None:
    for (db, _), key in product(keyspace.databases.items(), own_names(keyspace) or [name]):
        if keyspace.contains_in(db, key):
            raise CommandError(
                b"ERR database %d has a key named %b, and the change feed needs that name: RENAME "
                b"the key first" % (db, key)
            )
    keyspace.has_feed, keyspace.feed.name, keyspace.feed.prefixes = True, name, prefixes
    _restart(keyspace, b"UNBLOCKED the change feed was turned on; send the command again")


def _restart(keyspace: Keyspace, error: bytes) -> None:
    keyspace.drop(keyspace.feed.restart(keyspace.to_unix_ms(keyspace.now_ms)))
    fail_waiting_calls(keyspace, error)


def recheck_waiting_readers(keyspace: Keyspace) -> None:
    """Drop the blocked reads of the feed. Their nodes submit them again, which checks the ACL."""
    for call in list(keyspace.blocked.by_id.values()):
        if keyspace.feed.name in call.keys:
            keyspace.blocked.answer(call, Unblocked())
