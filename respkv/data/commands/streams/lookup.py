"""Finds the stream that a key names, and fails the reads that would skip lost entries.

Stream commands reach the change feed only through this module: to them it is a stream with a
`horizon`.
"""

from typing import Final

from respkv.base.errors import CommandError, NoSuchKey, WrongType
from respkv.data.commands.streams.ids import format_id
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.feed_streams import RENAMED, is_former_name
from respkv.data.keyspace.types.streams.sorted_ids import SortedIds
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Value

TURNED_OFF: Final = (
    b"FEEDGAP the change feed was turned off. Turn it on with 'respkv feed on', and read the keys "
    b"again"
)


def lookup_readable(keyspace: Keyspace, key: bytes) -> Value | None:
    """Like `Keyspace.lookup`, but also find the change feed."""
    return keyspace.feed.stream if keyspace.is_feed(key) else keyspace.lookup(key)


def peek_readable(keyspace: Keyspace, db: int, key: bytes) -> Value | None:
    """Like `lookup_readable`, but in any database, and without checking the key's deadline."""
    if keyspace.is_feed(key):
        return keyspace.feed.stream
    return keyspace.databases[db].get(key) if db < len(keyspace.databases) else None


def lookup_stream(keyspace: Keyspace, key: bytes) -> Stream | None:
    """Return the stream at `key`, which may be the change feed, or None if the key does not exist.

    Raises:
        WrongType: the key holds another type.
        CommandError: the change feed had this name before a split.
    """
    value = lookup_readable(keyspace, key)
    if value is None and keyspace.has_feed and is_former_name(keyspace, key):
        raise CommandError(RENAMED)
    if value is None or isinstance(value, Stream):
        return value
    raise WrongType


def existing_stream(keyspace: Keyspace, key: bytes) -> Stream:
    """Like `lookup_stream`, but raise NoSuchKey if the key does not exist."""
    stream = lookup_stream(keyspace, key)
    if stream is None:
        raise NoSuchKey
    return stream


def check_no_gap(keyspace: Keyspace, key: bytes, stream: Stream | None, after: int) -> None:
    """Raise FEEDGAP if the result of a lookup may lack entries after an ID.

    The ID 0 stands for the moment at which the feed was turned on.
    """
    if stream is None:
        feed = keyspace.feed
        if 0 < after < feed.stream.horizon and (key == feed.name or is_former_name(keyspace, key)):
            raise CommandError(TURNED_OFF)
    elif after < stream.horizon and (after or stream.entries_added > stream.length):
        raise CommandError(
            b"FEEDGAP the change feed no longer has all events after %b. Read the keys again, and "
            b"continue from %b or later" % (format_id(after), format_id(stream.horizon))
        )


def check_pending_kept(stream: Stream, pending: SortedIds, start: int = 0) -> None:
    """Raise FEEDGAP if a pending entry from `start` on is not above the stream's horizon."""
    if stream.horizon:
        oldest = pending.not_below(start, 1)
        if oldest and oldest[0] <= stream.horizon:
            raise CommandError(
                b"FEEDGAP the change feed no longer has the pending event %b. Recreate the "
                b"group, and read the keys again" % format_id(oldest[0])
            )
