"""Handlers that act for a client's connection while a command runs on the keyspace.

A forwarded batch with scripts runs on the leader, which has none of the follower's connections. The
follower recognizes these handlers by their class, and repeats their effect when it has the results.
"""

from collections.abc import Callable
from functools import partial

from respkv.commands.table import Argv, Handler
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts.as_user import AsUser
from respkv.scripts.queued import CachingScript
from respkv.wire.reply import Reply

Track = Callable[[], None]


class TrackedRead:
    """Wraps a read or a script of a client with CLIENT TRACKING.

    `tracking_of` returns the call that tracks a command's keys. As in Redis, any read by a script
    tracks all its declared keys.
    """

    def __init__(
        self, handler: Handler, is_script: bool, tracking_of: Callable[[Argv], Track]
    ) -> None:
        self.tracking_of = tracking_of
        self._handler = handler
        self._is_script = is_script

    def __call__(self, keyspace: Keyspace, argv: Argv) -> Reply:
        if not self._is_script:
            _track_in_order(keyspace, self.tracking_of(argv))
            return self._handler(keyspace, argv)
        keyspace.context.on_script_read = partial(_track_in_order, keyspace, self.tracking_of(argv))
        try:
            return self._handler(keyspace, argv)
        finally:
            keyspace.context.on_script_read = None


def _track_in_order(keyspace: Keyspace, track: Track) -> None:
    """Track the keys only after all earlier changes have been turned into invalidations."""
    changes = keyspace.local.changed
    if changes is None or not (changes or keyspace.context.effects is not None):
        track()
    elif not changes or changes[-1] is not track:
        changes.append(track)


def tracking_of(handler: Handler, argv: Argv) -> Track | None:
    """Return the call that tracks a command's keys, or None if its client does not track it."""
    while isinstance(handler, (AsUser, CachingScript)):
        handler = handler.handler
    return handler.tracking_of(argv) if isinstance(handler, TrackedRead) else None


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
