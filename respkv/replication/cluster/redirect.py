"""Client redirection: the address to advertise for a node, and the MOVED error."""

from typing import NamedTuple

from respkv.base.config.parsers import shown_address
from respkv.base.errors import CommandError, Moved, SlotNotServed
from respkv.replication.cluster.view import ClusterView, NodeInfo


class ClientEndpoint(NamedTuple):
    """The local endpoint that a client connected to, which selects the addresses it is given."""

    host: str  # the local address of the client's connection
    listener: int = 0  # 1: this node's first client-listener; 0: its ordinary port
    has_tls: bool = False


class Address(NamedTuple):
    """A node's address as advertised to clients."""

    host: str
    port: int
    hostname: str = ""


def address_of(node: NodeInfo, endpoint: ClientEndpoint) -> Address:
    """Return the address of a node for this client. Every reply with an address uses this.

    Listeners are matched by position across nodes. A node without a matching listener is advertised
    with its ordinary port, or its TLS port for a TLS client. A node that announces no host is
    assumed to run on the same host as this one.
    """
    if 0 < endpoint.listener <= len(node.listeners):
        host, port = node.listeners[endpoint.listener - 1]
        return Address(host, port)
    port = (node.tls_port if endpoint.has_tls else 0) or node.port
    return Address(node.host or endpoint.host, port, node.hostname)


def listener_warning(own: NodeInfo, other: NodeInfo) -> str:
    """Return a warning if two nodes' `client-listener` settings conflict; else empty."""
    for address in own.listeners:
        if address in other.listeners:
            return (
                f"node {other.node_id} announces {shown_address(*address)} by client-listener, and "
                "so does this node: clients can reach only one of them at that address"
            )
    if len(other.listeners) < len(own.listeners):
        return (
            f"node {other.node_id} has fewer client-listeners than this node: its ordinary port is "
            "advertised for the missing ones"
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
    endpoint: ClientEndpoint,
    preferred: str = "ip",
    to_itself: bool = False,
) -> CommandError:
    """Return the error for a command whose slot this node cannot serve.

    `Moved` names the leader. `SlotNotServed` means that no leader is known, or that this node has
    just lost leadership and does not know its successor. The caller may hold the command for a
    while before it replies. With `to_itself` the error may name this node, which makes the client
    retry.
    """
    leader = view.leader_of_slot(slot)
    if leader == 0 or (leader == view.own_number and not to_itself):
        return SlotNotServed()
    return moved_to(view.nodes[leader], slot, endpoint, preferred)


def moved_to(node: NodeInfo, slot: int, endpoint: ClientEndpoint, preferred: str) -> Moved:
    """Return the error that sends a client to this node."""
    address = address_of(node, endpoint)
    return Moved(slot, endpoint_of(address, preferred).encode(), address.port)
