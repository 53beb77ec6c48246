"""What nodes and operators ask about a cluster's members: forming, replacing and upgrading them."""

import json
from collections.abc import Callable
from typing import Any, Final

from respkv.cluster.view import PORT_MAX, bus_port
from respkv.commands.table import (
    ADMIN,
    CONNECTION,
    INTERNAL,
    LOADING,
    NO_ASYNC_LOADING,
    NO_AUTH,
    NO_MULTI,
    STALE,
    Argv,
    command,
)
from respkv.config.tokenizer import to_bytes, to_text
from respkv.errors import ClusterDisabled, CommandError
from respkv.keyspace.slots import slot_of
from respkv.network.listener import refuse_taken
from respkv.node.cluster.coordinator import Cluster
from respkv.node.cluster.early_replacement import METADATA_SEMANTICS
from respkv.node.cluster.status import members_told, plan_of, replaced
from respkv.node.commands import cluster_replies as replies
from respkv.node.commands.cluster import cluster_of
from respkv.node.frontend.connection import Connection
from respkv.node.frontend.dispatch import LATER
from respkv.node.host.option_warnings import warn_of_empty_secret
from respkv.wire.reply import OK, Reply, Verbatim

_CHANGES: Final = CONNECTION | STALE | ADMIN | NO_ASYNC_LOADING

LEADER_SECONDS: Final = 0.1  # until it is looked again whether the metadata group has a leader
LEADER_ATTEMPTS: Final = 50
_NOT_FORMED: Final = b"ERR this node is not part of a cluster that has formed"


@command(name="RESPKV.FORM", arity=5, flags=CONNECTION | INTERNAL | NO_AUTH | LOADING | STALE,
         group="cluster")  # fmt: skip
def answer(session: Connection, argv: Argv) -> Reply:
    """What nodes ask each other while a cluster forms: only between nodes, and signed."""
    cluster = session.node.cluster
    if not isinstance(cluster, Cluster):
        raise CommandError(b"ERR it has cluster-enabled no")
    host = session.peer.rpartition(":")[0]
    fields: Reply = cluster.forming.answer(argv, session.node.runtime.monotonic_ms(), host)
    return fields or OK


@command(
    name="RESPKV.CLUSTER", arity=-2, flags=CONNECTION | INTERNAL | LOADING | STALE, group="cluster"
)
def members(session: Connection, argv: Argv) -> Reply:
    """CLUSTER INFO, NODES and KEYSLOT, also where the nodes look like one server to clients."""
    cluster = session.node.cluster
    if cluster is None:
        raise ClusterDisabled()
    what = [word.upper() for word in argv[1:2]]
    if what == [b"INFO"]:
        return Verbatim(replies.info_text(cluster).encode())
    if what == [b"NODES"]:
        return Verbatim(replies.nodes_text(cluster, session.entrance).encode())
    if what == [b"KEYSLOT"] and len(argv) == 3:
        return slot_of(argv[2])
    raise CommandError(b"ERR RESPKV.CLUSTER takes INFO, NODES or KEYSLOT key")


def _formed(session: Connection) -> Cluster:
    cluster = session.node.cluster
    if not isinstance(cluster, Cluster) or cluster.replacing is None:
        raise CommandError(_NOT_FORMED)
    return cluster


def order(session: Connection, argv: Argv, show: Callable[[Reply], Reply] | None = None) -> Any:
    """Have the metadata group carry out an order; the client waits, and gets what `show` returns."""
    cluster = _formed(session)
    if cluster.view.semantics < METADATA_SEMANTICS:
        raise CommandError(
            b"ERR nodes cannot be added, removed or moved yet: run respkv cluster upgrade first"
        )
    session.wait()

    def answered(reply: Reply) -> None:
        if show is not None and isinstance(reply, bytes):
            reply = show(reply)
        session.node.router.answer(session, reply)
        session.node.call_soon(session.go_on)

    def give(attempts: int) -> None:
        if cluster.partitions.metadata_leader or not attempts:
            cluster.metadata.order(argv, answered)
        else:  # the cluster has just formed, or the group elects
            session.node.call_later(LEADER_SECONDS, lambda: give(attempts - 1))

    give(LEADER_ATTEMPTS)
    return LATER


@command(
    name="RESPKV.MEMBERS", arity=-1, flags=CONNECTION | INTERNAL | ADMIN | STALE, group="cluster"
)
def orders(session: Connection, argv: Argv) -> Any:
    """The members, who waits to join, and what moves, as JSON; or an order that changes them.

    Orders: ADD node, REMOVE node, DRAIN node, COPIES number, MOVE partition node, REBALANCE, CANCEL.
    PLAN tells what REBALANCE would do.
    """
    if [word.upper() for word in argv[1:]] == [b"PLAN"]:
        return json.dumps(plan_of(_formed(session).register)).encode()
    if len(argv) > 1:
        return order(session, [argv[1].upper(), *argv[2:]])
    told = members_told(_formed(session), session.entrance)
    return json.dumps({**told, "has_secret": bool(session.node.config["cluster-secret"])}).encode()


@command(
    name="RESPKV.REPLACE", arity=3, flags=CONNECTION | INTERNAL | ADMIN | STALE, group="cluster"
)
def replace(session: Connection, argv: Argv) -> Any:
    """Give a node's place to another one, for good.

    `respkv cluster replace` asks the leader of partition 0; the reply is JSON.
    """
    cluster = _formed(session)
    if cluster.register.version or cluster.replacing is None:
        return order(session, [b"REPLACE", *argv[1:]])
    found = cluster.replacing.decide(to_text(argv[1]), to_text(argv[2]), session.entrance)
    return json.dumps(found).encode()


@command(
    name="RESPKV.REPLACEMENT", arity=2, flags=CONNECTION | INTERNAL | ADMIN | STALE, group="cluster"
)
def replacement(session: Connection, argv: Argv) -> Reply:
    """How far a replacement is in the partitions led here.

    `respkv cluster replace` asks every node; the reply is JSON.
    """
    return json.dumps(replaced(_formed(session), to_text(argv[1]))).encode()


@command(
    name="RESPKV.SEMANTICS", arity=1, flags=CONNECTION | INTERNAL | ADMIN | STALE, group="cluster"
)
def semantics(session: Connection, argv: Argv) -> Reply:
    """Which semantics the cluster uses, and what each node runs.

    `respkv cluster status` asks any node; the reply is JSON.
    """
    return json.dumps(_formed(session).upgrading.facts()).encode()


@command(
    name="RESPKV.UPGRADE", arity=1, flags=CONNECTION | INTERNAL | ADMIN | STALE, group="cluster"
)
def upgrade(session: Connection, argv: Argv) -> Reply:
    """Use the newest semantics, for good.

    `respkv cluster upgrade` asks any node; the reply is that to RESPKV.SEMANTICS.
    """
    return json.dumps(_formed(session).upgrading.switch_on()).encode()


@command(name="CLUSTER|MEET", arity=-4, flags=_CHANGES, group="cluster")
def meet(session: Connection, argv: Argv) -> Any:
    """Take in the node that waits to join at this address, as `respkv cluster add` does."""
    cluster_of(session)
    return order(session, [b"ADD", argv[2] + b":" + argv[3]], lambda _: OK)


@command(name="CLUSTER|FORGET", arity=3, flags=_CHANGES, group="cluster")
def forget(session: Connection, argv: Argv) -> Any:
    """Take a node out for good, as `respkv cluster remove` does."""
    cluster_of(session)
    return order(session, [b"REMOVE", argv[2]], lambda _: OK)


@command(name="RESPKV.GROW", arity=1, flags=_CHANGES | INTERNAL | NO_MULTI, group="cluster")
def grow(session: Connection, argv: Argv) -> str:
    """Make this server the first of several that still look like one; data and clients stay."""
    node = session.node
    if node.cluster is not None:
        raise CommandError(b"ERR this server is one of several nodes already")
    port = bus_port(node.config)
    if port > PORT_MAX or not node.config["bind"]:
        raise CommandError(b"ERR other nodes need a port: start this server with --cluster-port")
    try:
        refuse_taken(node.config["bind"].split()[0], port, "--cluster-port or --bind")
    except OSError as error:
        raise CommandError(to_bytes(f"ERR {error}")) from None
    node.grow()
    warn_of_empty_secret(node.config, node.users.asks_password)
    return OK
