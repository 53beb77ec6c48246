"""Holds a client's pub/sub messages until its earlier commands are answered; later ones go on.

A held message is published when its command's reply is due. So a subscriber sees the publisher's
earlier writes, and a client's messages keep their order. docs/limits.md has the exceptions.
"""

from collections.abc import Callable
from functools import partial

from respkv.data.commands.table import HOST_DEPENDENT, SCRIPT, Command, resolve_logged
from respkv.data.keyspace.slots import slot_of
from respkv.data.scripts.cache import is_evalsha, is_function
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.replica.execution.client_handlers import Publication
from respkv.replication.replica.execution.transaction import Transaction
from respkv.server.frontend.subscription_order import CHANGES_SUBSCRIPTIONS
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.pubsub.broker import PubSub

Publish = Callable[[Session, Argv], Reply]
Holds = Callable[[Callable[[], None]], bool]  # as `Client.holds_message`


def precedes_write(session: Session) -> bool:
    """Return whether a message waits for a write behind it, which its subscribers must see too."""
    pipeline = session.pipeline
    return pipeline is not None and pipeline.is_short and pipeline.publishes_before_write


def hold(node: Node, session: Session, command: Command, argv: Argv, run: Publish) -> None:
    """Submit PUBLISH or SPUBLISH of a message that must wait; `run` publishes it."""
    router = node.router
    if isinstance(router, ClusterRouter):
        if command.name == b"SPUBLISH":
            if router.replica_for(session, argv) is None:
                return
            run = partial(_publish_if_served, router, run)
        if precedes_write(session):
            router.answer_after_pipeline(session, run, argv)
        else:
            router.answer_in_order(session, run, argv)
    elif goes_with_scripts(node, session):
        command = command.with_handler(_publication(node, command))
        command.flags |= HOST_DEPENDENT
        router.submit_write(session, command, [argv], encode_command(argv))
    else:
        session.has_held_message = node.has_peers
        if precedes_write(session):
            router.answer_with_batch(session)
        if session.batch_serial > router.proposals.done_serial:  # its writes may outlive this node
            node.mode.expect_message(session)
        router.answer_in_order(session, run, argv)


def _publish_if_served(router: ClusterRouter, run: Publish, session: Session, argv: Argv) -> Reply:
    if router.serves_channel(argv[1]):
        return run(session, argv)
    return router.moved(session, slot_of(argv[1]))


def goes_with_scripts(node: Node, session: Session) -> bool:
    """Return whether the leader must publish a message, as it does those of the scripts near it."""
    pipeline = session.pipeline
    return (
        pipeline is not None
        and pipeline.scripts_may_publish
        and node.has_peers
        and not isinstance(node.router, ClusterRouter)
    )


def publish_with_scripts(node: Node, session: Session, transaction: Transaction) -> None:
    """Make the queued messages leave with those of the scripts, where the scripts run.

    That is before the transaction changes any subscription. So the connection keeps the messages
    behind such a change, unless a later script's messages would then overtake them.
    """
    calls = [argv for _, argv, _ in transaction.commands]
    changes = [at for at, argv in enumerate(calls) if argv[0].upper() in CHANGES_SUBSCRIPTIONS]
    end = len(calls)
    if changes and transaction.ticket is None:  # a repeat must have the same replies in the log
        while end > changes[0] and not _may_publish(node, calls[end - 1]):
            end -= 1
    for position, command, argv in transaction.queued_messages():
        if position < end:
            transaction.commands[position] = _publication(node, command), argv, False
        elif not isinstance(node.router, ClusterRouter):
            session.has_held_message = node.has_peers


def _may_publish(node: Node, argv: Argv) -> bool:
    """Return whether a call is a function, or a script whose source names PUBLISH or SPUBLISH."""
    command = resolve_logged(argv)
    if not command.flags & SCRIPT:
        return False
    source = node.scripts.source_of(argv[1]) if is_evalsha(command) else argv[1]
    return is_function(command) or source is None or b"publish" in source.lower()


def hold_queued(
    node: Node, router: ClusterRouter, session: Session, transaction: Transaction
) -> Callable[[], None] | None:
    """Keep a transaction's messages in log order, and behind the client's earlier commands.

    If it has no place in a log, return the call that publishes them, to follow the reply to EXEC.
    """
    source, is_idle = router.source_of(session, transaction), router.is_idle(session)
    messages: list[Callable[[], None]] = []
    holds: Holds
    if source is not None:
        holds = source.holds_message if is_idle else source.expect_messages().holds_message
    elif is_idle:
        return None
    else:
        holds = partial(_collect, messages)
    for position, _, argv in transaction.queued_messages():
        transaction.commands[position] = partial(_publish_or_hold, node.pubsub, holds), argv, True
    return partial(_publish_all, messages) if source is None else None


def _publish_or_hold(pubsub: PubSub, holds: Holds, _: object, argv: Argv) -> Reply:
    to_shard = argv[0].upper() == b"SPUBLISH"
    publish = partial(_publish, pubsub, argv[1], argv[2], to_shard)
    if not holds(publish):
        publish()
    return pubsub.receivers(argv[1], to_shard)


def _publish(pubsub: PubSub, channel: bytes, text: bytes, to_shard: bool) -> None:
    if to_shard:
        pubsub.publish_to_shard(channel, text)
    else:
        pubsub.publish(channel, text)


def _collect(messages: list[Callable[[], None]], publish: Callable[[], None]) -> bool:
    messages.append(publish)
    return True


def _publish_all(messages: list[Callable[[], None]]) -> None:
    for publish in messages:
        publish()


def _publication(node: Node, command: Command) -> Publication:
    return Publication(command.name == b"SPUBLISH", node.pubsub.receivers)
