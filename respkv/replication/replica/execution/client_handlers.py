"""Handlers that act for a client's connection while a command runs on the keyspace.

A forwarded batch with scripts runs on the leader, which has none of the follower's connections. The
follower recognizes these handlers by their class, and repeats their effect when it has the results.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.data.commands.table import Argv, Handler
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.as_user import AsUser
from respkv.data.scripts.queued import CachingScript
from respkv.data.wire.reply import Reply

Track = Callable[[], None]

READ_BYTES_MAX: Final = 16 << 20  # of memory, for the keys that one script reads
_KEY_OVERHEAD_BYTES: Final = 256


class TrackedRead:
    """Wraps a read or a script of a client with CLIENT TRACKING.

    `tracking_of` returns the call that tracks one key for a command, or for None its declared keys.
    For a script that call tracks nothing, and only tells a follower whose reads come next.
    """

    def __init__(
        self, handler: Handler, is_script: bool, tracking_of: Callable[[Argv, bytes | None], Track]
    ) -> None:
        self.tracking_of = tracking_of
        self.handler = handler
        self._is_script = is_script

    def __call__(self, keyspace: Keyspace, argv: Argv) -> Reply:
        if not self._is_script:
            track_in_order(keyspace, self.tracking_of(argv, None))
            return self.handler(keyspace, argv)
        keyspace.context.on_script_read = _ScriptReads(keyspace, partial(self.tracking_of, argv))
        try:
            return self.handler(keyspace, argv)
        finally:
            keyspace.context.on_script_read = None


class _ScriptReads:
    """Tracks the keys that a script reads, whichever it declares."""

    def __init__(self, keyspace: Keyspace, tracking_of: Callable[[bytes | None], Track]) -> None:
        self._keyspace = keyspace
        self._tracking_of = tracking_of
        self._mark_reader = tracking_of(None)
        self._tracked: set[bytes] = set()  # since the script's last write
        self._changes_seen = -1
        self._bytes = 0

    def __call__(self, keys: list[bytes]) -> None:
        changes = self._keyspace.local.changed
        if changes is None or self._bytes > READ_BYTES_MAX:
            return
        if len(changes) != self._changes_seen:
            self._tracked.clear()
            track_in_order(self._keyspace, self._mark_reader)
        for key in keys:
            if key not in self._tracked:
                self._tracked.add(key)
                self._bytes += len(key) + _KEY_OVERHEAD_BYTES
                if self._bytes > READ_BYTES_MAX:
                    changes.append(None)  # invalidates every key, behind the script's reply
                    return
                track_in_order(self._keyspace, self._tracking_of(key))
        self._changes_seen = len(changes)


class KnownReply:
    """Replaces the handler of a connection command that has run already, for later commands' sake.

    `apply` is the part of its effect that must follow the changes of the earlier commands.
    """

    def __init__(self, reply: Reply, apply: Track = lambda: None) -> None:
        self.apply = apply
        self.reply = reply

    def __call__(self, client: object, argv: Argv) -> Reply:
        self.apply()
        return self.reply


def track_in_order(keyspace: Keyspace, track: Track) -> None:
    """Call `track` only after all earlier changes have been turned into invalidations."""
    changes = keyspace.local.changed
    if changes is None or not (changes or keyspace.context.effects is not None):
        track()
    else:
        changes.append(track)


def tracking_of(handler: Handler, argv: Argv, key: bytes | None = None) -> Track | None:
    """Return the call that tracks a command's keys, or only `key`; None if it is not tracked."""
    while isinstance(handler, (AsUser, CachingScript)):
        handler = handler.handler
    return handler.tracking_of(argv, key) if isinstance(handler, TrackedRead) else None


class Publication:
    """PUBLISH or SPUBLISH in a transaction or a pipeline with scripts.

    It publishes as a script does, so that all messages of the client keep their order.
    `receivers` counts the subscribers of a channel.
    """

    def __init__(self, to_shard: bool, receivers: Callable[[bytes, bool], int]) -> None:
        self._to_shard = to_shard
        self._receivers = receivers

    def __call__(self, keyspace: Keyspace, argv: Argv) -> Reply:
        if keyspace.context.publish is not None:
            keyspace.context.publish(argv[1], argv[2], self._to_shard)
        return self.reply(argv)

    def reply(self, argv: Argv) -> int:
        """Return the number of receivers."""
        return self._receivers(argv[1], self._to_shard)
