"""Moves a node from replicated mode to cluster mode: its options, and its connected clients."""

from respkv.commands.routing import is_routed, slot_of_command
from respkv.commands.table import resolve_logged
from respkv.errors import CommandError
from respkv.node.frontend.connection import Connection
from respkv.node.node import Node
from respkv.node.routing.fan_out import FAN_OUT_COMMANDS
from respkv.node.routing.router import ClusterRouter
from respkv.wire.run import Argv


def configure_cluster_mode(node: Node) -> None:
    """Override the options that the node was started with."""
    node.config.set("cluster-enabled", "yes", "the cluster")
    node.config.set("databases", "1", "cluster mode")
    node.environment.configure(node.config.__getitem__)


def route_clients(node: Node, router: ClusterRouter) -> None:
    """Hand the clients to the router. The replica must have answered or closed all of them."""
    connections = [each for each in node.clients.values() if isinstance(each, Connection)]
    for each in connections:
        each.send_replies()  # a SELECT inside MULTI takes effect with its reply
        if each.db or any([db for db, _ in each.watched_keys()]):
            each.close_now()
    node.router = router
    for each in connections:
        if each.id in node.clients:
            router.adopt(each, each.multi.watches)
        if each.transaction is not None:
            queued = [argv for _, argv, _ in each.transaction.commands]
            each.multi.is_broken |= not all(map(may_be_queued, queued))
    node.pubsub.end_shard_channels(lambda channel: not router.leads(channel))


def may_be_queued(argv: Argv) -> bool:
    """Return whether a command inside MULTI would do the same in cluster mode."""
    command = resolve_logged(argv)
    if command.name == b"SELECT":
        return argv[1] == b"0"
    try:
        if is_routed(command):
            slot_of_command(command, argv)
    except CommandError:
        return False
    return command.name not in FAN_OUT_COMMANDS
