"""Holds a client's pub/sub messages until its earlier commands are answered; later ones go on.

A held message is published when its command's reply is due. So a subscriber sees the publisher's
earlier writes, and a client's messages keep their order. `node/DESIGN.md` has the special cases.
"""

from collections.abc import Callable
from functools import partial

from respkv.commands.table import HOST_DEPENDENT, Command
from respkv.keyspace.slots import slot_of
from respkv.node.clients.session import Session
from respkv.node.node import Node
from respkv.node.pubsub.broker import PubSub
from respkv.node.routing.router import ClusterRouter
from respkv.replica.apply.client_handlers import Publication
from respkv.replica.apply.transaction import Transaction
from respkv.semantics import SESSION_SEMANTICS
from respkv.wire.reply import Reply
from respkv.wire.run import Argv, encode_command

Publish = Callable[[Session, Argv], Reply]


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
        session.has_held_message = node.cluster is not None
        if precedes_write(session):
            router.answer_with_batch(session)
            if session.barriers:  # it joins a later batch
                node.mode.expect_message(session)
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
        and node.cluster is not None
        and not isinstance(node.router, ClusterRouter)
        and node.semantics_in_use() >= SESSION_SEMANTICS
    )


def publish_with_scripts(node: Node, transaction: Transaction) -> None:
    """Make the queued messages leave with those of the scripts, where the scripts run."""
    if node.semantics_in_use() >= SESSION_SEMANTICS:
        for position, command, argv in transaction.queued_messages():
            transaction.commands[position] = _publication(node, command), argv, False


def hold_queued(
    node: Node, router: ClusterRouter, session: Session, transaction: Transaction
) -> Callable[[], None]:
    """Keep a transaction's messages behind the client's commands in other partitions.

    Return the call that publishes them, which must follow the reply to EXEC.
    """
    messages: list[Argv] = []
    if not router.is_idle(session):
        router.call_in_order(session, lambda: None)  # the messages of its scripts wait for this
        for position, _, argv in transaction.queued_messages():
            transaction.commands[position] = partial(_collect, node.pubsub, messages), argv, True
    return partial(_publish_all, node.pubsub, messages)


def _collect(pubsub: PubSub, messages: list[Argv], _: object, argv: Argv) -> Reply:
    messages.append(argv)
    return pubsub.receivers(argv[1], argv[0].upper() == b"SPUBLISH")


def _publish_all(pubsub: PubSub, messages: list[Argv]) -> None:
    for name, channel, text in messages:
        if name.upper() == b"SPUBLISH":
            pubsub.publish_to_shard(channel, text)
        else:
            pubsub.publish(channel, text)


def _publication(node: Node, command: Command) -> Publication:
    return Publication(command.name == b"SPUBLISH", node.pubsub.receivers)
