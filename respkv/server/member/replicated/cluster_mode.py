"""Moves a node from replicated mode to cluster mode: its options, and its connected clients."""

from respkv.server.frontend.client_session import sessions_of
from respkv.server.frontend.multi import fits_one_slot
from respkv.server.node.mode import Mode
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter


def configure_cluster_mode(node: Node) -> None:
    """Override the options that the node was started with."""
    node.config.set("cluster-enabled", "yes", "the cluster")
    node.config.set("databases", "1", "cluster mode")
    node.environment.configure(node.config.__getitem__)
    node.environment.cross_slot = []


def route_clients(node: Node, mode: Mode) -> None:
    """Enter cluster mode with the clients. The replica must have answered or closed all of them."""
    router, connections = mode.router, sessions_of(node)
    assert isinstance(router, ClusterRouter)
    for each in connections:
        each.send_replies()  # a SELECT inside MULTI takes effect with its reply
        each.multi.settle(each)
        if each.db or any([db for db, _ in each.watched_keys()]):
            each.close_now()
    node.enter(mode)
    for each in connections:
        if each.id in node.clients:
            router.adopt(each, each.multi.watches.states)
        if each.transaction is not None:
            each.multi.is_broken |= not fits_one_slot(each.transaction, each.multi.watches.states)
    node.pubsub.end_shard_channels(lambda channel: not router.leads(channel))
