"""The addresses under which the cluster view shows a member."""

from typing import Any

from respkv.cluster.initial_cluster import Member
from respkv.cluster.view import NodeInfo


def set_addresses(node: NodeInfo, member: Member, said: dict[str, Any], seen_at: str = "") -> None:
    """Set a node's addresses to those it has announced, or else to those it joined with.

    A node that formed a cluster alone may not have known its own: it is where it connects from.
    """
    node.host = said.get("host") or member.host or seen_at
    node.port = said.get("port") or member.port
    node.bus_port = said.get("bus_port") or member.bus_port
    node.hostname = said.get("hostname", "")
    node.tls_port = said.get("tls_port", 0)
    node.listeners = [(host, port) for host, port in said.get("listeners", ())]


def node_info(member: Member) -> NodeInfo:
    """Return a member with the addresses that it joined with."""
    return NodeInfo(member.node_id, member.host, member.port, member.bus_port, "", member.zone)
