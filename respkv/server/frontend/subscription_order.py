"""Replicated mode: decides which changes of subscriptions wait for the messages in flight."""

from functools import partial
from typing import Final

from respkv.data.wire.run import Argv
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons
from respkv.server.pubsub.broker import CHANNEL, PATTERN, SHARD, may_match_events

_SUBSCRIBES: Final = {b"SUBSCRIBE": CHANNEL, b"PSUBSCRIBE": PATTERN, b"SSUBSCRIBE": SHARD}
_UNSUBSCRIBES: Final = {b"UNSUBSCRIBE": CHANNEL, b"PUNSUBSCRIBE": PATTERN, b"SUNSUBSCRIBE": SHARD}
CHANGES_SUBSCRIPTIONS: Final = frozenset((*_SUBSCRIBES, *_UNSUBSCRIBES, b"RESET", b"QUIT"))


def awaits_messages(node: Node, session: Session, argv: Argv) -> bool:
    """Return whether a command must go back to the inbox; if so, a wait has begun.

    One wait covers all requests that have arrived together.
    """
    if session.barrier_input == session.input_serial and not session.has_forwarded_message:
        return False
    if not _needs_barrier(node, session, argv):
        return False
    session.barrier_input, session.has_forwarded_message = session.input_serial, False
    reason = reasons.MESSAGES if session.transaction is None else reasons.TRANSACTION
    if not node.mode.await_messages(partial(session.inbox.end_wait, reason)):
        return False
    wait, kind = session.inbox.begin_wait(reason), _UNSUBSCRIBES.get(argv[0].upper())
    if kind is not None and session.subscriptions is not None:
        names = argv[1:] or list(session.subscriptions.names[kind])
        node.pubsub.begin_leaving(session, kind, names)  # so the new counts share that round trip
        node.mode.await_counts(session)
        # By then, the command may have been paused or refused.
        wait.clean_up = partial(node.pubsub.cancel_leaving, session, kind, names)
    return True


def _needs_barrier(node: Node, session: Session, argv: Argv) -> bool:
    name = argv[0].upper()
    if name == b"EXEC" and session.transaction is not None:
        return any(_needs_barrier(node, session, each[1]) for each in session.transaction.commands)
    kind = _SUBSCRIBES.get(name)
    if kind is None:
        return name in CHANGES_SUBSCRIPTIONS and session.subscriptions is not None
    if session.has_forwarded_message:  # it must not hear what it has published before
        return True
    return node.notifications.classes != 0 and any(
        may_match_events(kind, each) for each in argv[1:]
    )
