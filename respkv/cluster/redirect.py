"""Where clients are sent: a node's address as a client can use it, and the error that names it."""

from typing import NamedTuple

from respkv.cluster.view import ClusterView, NodeInfo
from respkv.config.parsers import shown_address
from respkv.errors import CommandError, Moved, SlotNotServed


class Entrance(NamedTuple):
    """Where a client has come in. It is told addresses that can be used from there."""

    host: str  # this node's address, as the client has reached it
    listener: int = 0  # 1: this node's first client-listener; 0: its ordinary port
    has_tls: bool = False


class Address(NamedTuple):
    """Where a node is reached."""

    host: str
    port: int
    hostname: str = ""


def address_of(node: NodeInfo, entrance: Entrance) -> Address:
    """Return where a client reaches a node: all that tells clients of addresses asks this.

    The first client-listeners of all nodes are for the same clients, and so are the second ones. A
    node without one is reached at what it announces for its ordinary port. If it announces no host,
    it is taken to run where this one does. Who comes by TLS is told the port for that.
    """
    if 0 < entrance.listener <= len(node.listeners):
        host, port = node.listeners[entrance.listener - 1]
        return Address(host, port)
    port = (node.tls_port if entrance.has_tls else 0) or node.port
    return Address(node.host or entrance.host, port, node.hostname)


def listeners_doubt(own: NodeInfo, other: NodeInfo) -> str:
    """Return what is probably wrong with the client-listeners of two nodes, empty for nothing."""
    for address in own.listeners:
        if address in other.listeners:
            return (
                f"node {other.node_id} announces {shown_address(*address)} by client-listener, and "
                "so does this node: clients reach only one of them there"
            )
    if len(other.listeners) < len(own.listeners):
        return (
            f"node {other.node_id} has fewer client-listeners than this node: where it has none, "
            "clients are told the address of its ordinary port"
        )
    return ""


def endpoint_of(address: Address, preferred: str) -> str:
    """Return the host that cluster-preferred-endpoint-type asks for, empty for unknown-endpoint.

    Redis shows "?" for a node without a hostname. No client can use that, so we give the address.
    """
    if preferred == "unknown-endpoint":
        return ""
    if preferred == "hostname" and address.hostname:
        return address.hostname
    return address.host


def redirect(
    view: ClusterView,
    slot: int,
    entrance: Entrance,
    preferred: str = "ip",
    to_itself: bool = False,
) -> CommandError:
    """Return the error for a client whose command this node cannot serve.

    `Moved` names the leader. `SlotNotServed` means that no leader is known, or that this node has
    just lost the leadership and does not know to which node. The caller may hold the command
    for a while before it sends this. With `to_itself` the error may name this node: the client is
    to send the command again.
    """
    leader = view.leader_of_slot(slot)
    if leader == 0 or (leader == view.own_number and not to_itself):
        return SlotNotServed()
    address = address_of(view.nodes[leader], entrance)
    return Moved(slot, endpoint_of(address, preferred).encode(), address.port)
