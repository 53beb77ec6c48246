"""Fills in the addresses that the cluster view reports for a member."""

from typing import Any

from respkv.cluster.initial_cluster import Member
from respkv.cluster.view import NodeInfo


def set_addresses(
    node: NodeInfo, member: Member, announced: dict[str, Any], seen_at: str = ""
) -> None:
    """Set a node's addresses from its announcement, falling back to those it joined with.

    A node that bootstrapped alone may not know its own host. `seen_at`, the source address of its
    connection, is used then.
    """
    node.host = announced.get("host") or member.host or seen_at
    node.port = announced.get("port") or member.port
    node.bus_port = announced.get("bus_port") or member.bus_port
    node.hostname = announced.get("hostname", "")
    node.tls_port = announced.get("tls_port", 0)
    node.listeners = [(host, port) for host, port in announced.get("listeners", ())]


def node_info(member: Member) -> NodeInfo:
    """Return the `NodeInfo` of a member, with the addresses that it joined with."""
    return NodeInfo(member.node_id, member.host, member.port, member.bus_port, "", member.zone)
