"""Pub/sub commands, as in Redis 7.0: PUBLISH reaches every node, SPUBLISH belongs to a slot."""

from typing import Final

from respkv.base.errors import CommandError, SlotNotServed
from respkv.data.commands.common.glob import check_length
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import (
    AFTER_REPLIES,
    CONNECTION,
    FAST,
    IN_ORDER,
    LOADING,
    MAY_REPLICATE,
    NOSCRIPT,
    PUBSUB,
    STALE,
    command,
    container,
)
from respkv.data.keyspace.slots import slot_of
from respkv.data.wire.reply import Reply, Several
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.dispatch import NO_REPLY
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.pubsub.broker import CHANNEL, PATTERN, SHARD, Kind
from respkv.server.pubsub.pattern_index import channel_matcher

_ALWAYS: Final = CONNECTION | PUBSUB | LOADING | STALE
_SHARD_CHANNEL: Final = "not_key"  # a shard channel hashes to a slot, but is not a key


def _is_published(session: ClientSession, argv: Argv) -> bool:
    """Return whether a message went to the leader with the batch that is being applied."""
    sent = session.node.runtime.sent_messages
    return sent is not None and id(argv) in sent.commands


def _subscribe(session: ClientSession, kind: Kind, names: list[bytes]) -> Reply:
    pubsub = session.node.pubsub
    if session.id not in session.node.clients:
        return Several([])  # the client disconnected before EXEC ran
    session.hold_pushes()  # with RESP2, a message would be taken for the reply to EXEC
    confirmations = [pubsub.subscribe(session, kind, name) for name in names]
    session.node.mode.await_counts(session)
    return Several(confirmations)


def _unsubscribe(session: ClientSession, kind: Kind, names: list[bytes]) -> Reply:
    pubsub = session.node.pubsub
    if names:
        confirmations = pubsub.unsubscribe(session, kind, names)
    else:
        confirmations = pubsub.unsubscribe_all(session, kind)
    session.node.mode.await_counts(session)
    return Several(confirmations)


@command(arity=-2, flags=_ALWAYS | NOSCRIPT | AFTER_REPLIES, group="pubsub")
def subscribe(session: ClientSession, argv: Argv) -> Reply:
    """Subscribe to channels."""
    return _subscribe(session, CHANNEL, argv[1:])


@command(arity=-1, flags=_ALWAYS | NOSCRIPT | AFTER_REPLIES, group="pubsub")
def unsubscribe(session: ClientSession, argv: Argv) -> Reply:
    """Unsubscribe from the given channels, or from all."""
    return _unsubscribe(session, CHANNEL, argv[1:])


@command(arity=-2, flags=_ALWAYS | NOSCRIPT | AFTER_REPLIES, group="pubsub")
def psubscribe(session: ClientSession, argv: Argv) -> Reply:
    """Subscribe to channel patterns."""
    for pattern in argv[1:]:
        check_length(pattern)
    return _subscribe(session, PATTERN, argv[1:])


@command(arity=-1, flags=_ALWAYS | NOSCRIPT | AFTER_REPLIES, group="pubsub")
def punsubscribe(session: ClientSession, argv: Argv) -> Reply:
    """Unsubscribe from the given patterns, or from all."""
    return _unsubscribe(session, PATTERN, argv[1:])


@command(arity=3, flags=_ALWAYS | FAST | MAY_REPLICATE | IN_ORDER, group="pubsub")
def publish(session: ClientSession, argv: Argv) -> Reply:
    """Publish a message; return the number of receivers (in cluster mode, on this node only)."""
    if _is_published(session, argv):
        return session.node.pubsub.receivers(argv[1], False)
    session.hold_pushes()
    return session.node.pubsub.publish(argv[1], argv[2], session)


# --- shard channels ------------------------------------------------------------------------------
# EXEC runs only where the slot is led, so the handlers for transactions do not check that.


def _is_served(session: ClientSession, argv: Argv) -> bool:
    """Return whether this node leads the channels' slot; False: the command is held or rejected.

    Raises:
        SlotNotServed: the node is still loading.
    """
    router = session.node.router
    if isinstance(router, ClusterRouter):
        return router.replica_for(session, argv) is not None
    if session.node.in_cluster_mode:
        raise SlotNotServed()  # still loading
    return True


def _takes_subscribers(session: ClientSession, argv: Argv) -> bool:
    """Like `_is_served`, but a follower will do while it has a leader to send it the messages."""
    router = session.node.router
    if isinstance(router, ClusterRouter) and router.serves_channel(argv[1]):
        slots = set(map(slot_of, argv[1:]))
        if len(slots) == 1 and router.view.leader_of_slot(slots.pop()):
            return True
    return _is_served(session, argv)


def _ssubscribe_in_transaction(session: ClientSession, argv: Argv) -> Reply:
    raise CommandError(b"ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")


@command(arity=-2, flags=_ALWAYS | NOSCRIPT | AFTER_REPLIES, group="pubsub", keys=(1, -1, 1), access=_SHARD_CHANNEL,
         in_transaction=_ssubscribe_in_transaction)  # fmt: skip
def ssubscribe(session: ClientSession, argv: Argv) -> Reply:
    """Subscribe to shard channels, for as long as this node has a replica of their slot."""
    if not _takes_subscribers(session, argv):
        return NO_REPLY
    return _subscribe(session, SHARD, argv[1:])


def _sunsubscribe_here(session: ClientSession, argv: Argv) -> Reply:
    return _unsubscribe(session, SHARD, argv[1:])


@command(arity=-1, flags=_ALWAYS | NOSCRIPT | AFTER_REPLIES, group="pubsub", keys=(1, -1, 1), access=_SHARD_CHANNEL,
         in_transaction=_sunsubscribe_here)  # fmt: skip
def sunsubscribe(session: ClientSession, argv: Argv) -> Reply:
    """Unsubscribe from the given shard channels, or from all."""
    if len(argv) > 1 and not _takes_subscribers(session, argv):
        return NO_REPLY
    return _unsubscribe(session, SHARD, argv[1:])


def _spublish_here(session: ClientSession, argv: Argv) -> Reply:
    if _is_published(session, argv):
        return session.node.pubsub.receivers(argv[1], True)
    session.hold_pushes()
    return session.node.pubsub.publish_to_shard(argv[1], argv[2], session)


@command(arity=3, flags=_ALWAYS | FAST | MAY_REPLICATE | IN_ORDER, group="pubsub", keys=(1, 1, 1),
         access=_SHARD_CHANNEL, in_transaction=_spublish_here)  # fmt: skip
def spublish(session: ClientSession, argv: Argv) -> Reply:
    """Publish a message to a shard channel; return the number of receivers."""
    return _spublish_here(session, argv) if _is_served(session, argv) else NO_REPLY


# --- PUBSUB --------------------------------------------------------------------------------------

container("PUBSUB", flags=CONNECTION, group="pubsub")


def _active(session: ClientSession, kind: Kind, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise CommandError(
            b"ERR unknown subcommand or wrong number of arguments for '%b'. Try PUBSUB HELP."
            % argv[1]
        )
    names = session.node.pubsub.names(kind)
    if len(argv) == 2:
        return names
    matches = channel_matcher(argv[2])
    return [name for name in names if matches(name)]


def _counts(session: ClientSession, kind: Kind, argv: Argv) -> Reply:
    reply: list[bytes | int] = []
    for name in argv[2:]:
        reply += (name, session.node.pubsub.count(kind, name))
    return reply


@command(name="PUBSUB|CHANNELS", arity=-2, flags=_ALWAYS | IN_ORDER, group="pubsub")
def pubsub_channels(session: ClientSession, argv: Argv) -> Reply:
    """List the channels that have subscribers; in cluster mode, on this node only."""
    return _active(session, CHANNEL, argv)


@command(name="PUBSUB|NUMSUB", arity=-2, flags=_ALWAYS | IN_ORDER, group="pubsub")
def pubsub_numsub(session: ClientSession, argv: Argv) -> Reply:
    """Count each channel's subscribers; in cluster mode, on this node only."""
    return _counts(session, CHANNEL, argv)


@command(name="PUBSUB|NUMPAT", arity=2, flags=_ALWAYS | IN_ORDER, group="pubsub")
def pubsub_numpat(session: ClientSession, argv: Argv) -> Reply:
    """Count the subscribed patterns; in cluster mode, on this node only."""
    return len(session.node.pubsub.names(PATTERN))


@command(name="PUBSUB|SHARDCHANNELS", arity=-2, flags=_ALWAYS | IN_ORDER, group="pubsub")
def pubsub_shardchannels(session: ClientSession, argv: Argv) -> Reply:
    """List the shard channels that have subscribers; in cluster mode, on this node only."""
    return _active(session, SHARD, argv)


@command(name="PUBSUB|SHARDNUMSUB", arity=-2, flags=_ALWAYS | IN_ORDER, group="pubsub")
def pubsub_shardnumsub(session: ClientSession, argv: Argv) -> Reply:
    """Count each shard channel's subscribers; in cluster mode, on this node only."""
    return _counts(session, SHARD, argv)


declare_help("PUBSUB", flags=CONNECTION, group="pubsub", categories=("-pubsub",))
