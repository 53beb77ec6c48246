"""Replicated mode: decides which changes of subscriptions wait for the messages in flight."""

from typing import Final

from respkv.node.clients.session import Session
from respkv.node.node import Node
from respkv.node.pubsub.broker import CHANNEL, PATTERN, SHARD, may_match_events
from respkv.wire.run import Argv

_SUBSCRIBES: Final = {b"SUBSCRIBE": CHANNEL, b"PSUBSCRIBE": PATTERN, b"SSUBSCRIBE": SHARD}
_UNSUBSCRIBES: Final = frozenset(b"UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE RESET QUIT".split())
CHANGES_SUBSCRIPTIONS: Final = _UNSUBSCRIBES | frozenset(_SUBSCRIBES)


def awaits_messages(node: Node, session: Session, argv: Argv) -> bool:
    """Return whether a command must be deferred; if so, the session is resumed later.

    One wait covers all requests that have arrived together.
    """
    if session.barrier_input == session.input_serial and not session.has_forwarded_message:
        return False
    if not _needs_barrier(node, session, argv):
        return False
    session.barrier_input, session.has_forwarded_message = session.input_serial, False
    return node.mode.await_messages(session.resume)


def _needs_barrier(node: Node, session: Session, argv: Argv) -> bool:
    name = argv[0].upper()
    if name == b"EXEC" and session.transaction is not None:
        return any(_needs_barrier(node, session, each[1]) for each in session.transaction.commands)
    kind = _SUBSCRIBES.get(name)
    if kind is None:
        return name in _UNSUBSCRIBES and session.subscriptions is not None
    if session.has_forwarded_message:  # it must not hear what it has published before
        return True
    return node.notifications.classes != 0 and any(
        may_match_events(kind, each) for each in argv[1:]
    )
