"""The addresses of a member: where it listens, and what the cluster view reports for it."""

from ipaddress import ip_address
from typing import Any

from respkv.base.config import Config
from respkv.base.config.parsers import shown_address
from respkv.replication.cluster.initial_cluster import Member
from respkv.replication.cluster.view import NodeInfo, has_tls_links


def set_addresses(
    node: NodeInfo, member: Member, announced: dict[str, Any], seen_at: str = ""
) -> None:
    """Set a node's addresses from its announcement, falling back to those it joined with.

    A node that bootstrapped alone may not know its own host. `seen_at`, the result of
    `listening_host` for its connection, is used then.
    """
    node.host = announced.get("host") or member.host or seen_at
    node.port = announced.get("port") or member.port
    node.bus_port = announced.get("bus_port") or member.bus_port
    node.hostname = announced.get("hostname", "")
    node.tls_port = announced.get("tls_port", 0)
    node.listeners = [(host, port) for host, port in announced.get("listeners", ())]


def join_address(member: Member, node: NodeInfo, config: Config) -> str:
    """Return a member's address for `cluster-join`. The host is empty if it is not known."""
    port = (node.tls_port if has_tls_links(config) else node.port) or member.port
    joined = [host for host, at in config["cluster-join"] if at == port]
    return shown_address(member.peer_host or node.host or next(iter(joined), ""), port)


def node_info(member: Member) -> NodeInfo:
    """Return the `NodeInfo` of a member, with the addresses that it joined with."""
    return NodeInfo(member.node_id, member.host, member.port, member.bus_port, "", member.zone)


def bound_hosts(config: Config) -> list[str]:
    """Return the only IP addresses on which a node listens, loopback addresses last.

    The result is empty if `bind` has a wildcard or a host name, which may stand for any address.
    """
    names = [name.removeprefix("-") for name in config["bind"].split()]
    try:
        addresses = [ip_address("127.0.0.1" if name == "localhost" else name) for name in names]
    except ValueError:
        return []
    if any(address.is_unspecified for address in addresses):
        return []
    return [str(address) for address in sorted(addresses, key=lambda each: each.is_loopback)]


def listening_host(source: str, bound: list[str]) -> str:
    """Return the host at which to call a node that connects from `source`.

    The kernel picks the source address by route, so the node need not be listening on it.
    """
    return source if not bound or source in bound else bound[0]


def is_host_name(host: str) -> bool:
    """Return whether a host must be resolved: it is neither an IP address nor empty."""
    try:
        ip_address(host)
    except ValueError:
        return bool(host)
    return False


def is_loopback_host(host: str) -> bool:
    """Return whether a host is written as one that only its own machine reaches."""
    return host in ("localhost", "::1") or host.startswith("127.")


def bind_advice(config: Config) -> str:
    """Explain why a node may not be reachable at the address that its peers use."""
    return (
        f"it listens only on {config['bind']}. Set bind to this host's address, as the other nodes "
        "reach it"
    )
