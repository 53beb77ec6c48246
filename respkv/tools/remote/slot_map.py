"""Which node serves which slot, from CLUSTER NODES, CLUSTER SLOTS and MOVED. It does no I/O.

A node that does not know its own address reports an empty host, which means the one that was asked.
"""

from typing import Any, NamedTuple

from respkv.data.keyspace.slots import SLOTS
from respkv.replication.cluster.info_parser import parse_cluster_nodes

Address = tuple[str, int]


class Member(NamedTuple):
    """A line of CLUSTER NODES."""

    id: str
    address: Address
    is_asked: bool
    is_up: bool
    ranges: list[list[int]]  # the first and the last slot of each


class SlotRange(NamedTuple):
    """An item of CLUSTER SLOTS."""

    first: int
    last: int
    nodes: list[Address]  # the leader, then its replicas


def parse_members(reply: str, asked_host: str) -> list[Member]:
    """Parse a reply to CLUSTER NODES."""
    return [
        Member(n["id"], (n["host"] or asked_host, n["port"]), n["asked"], n["up"], n["ranges"])
        for n in parse_cluster_nodes(reply)
    ]


def parse_slots(reply: Any, asked_host: str) -> list[SlotRange]:
    """Parse a binary reply to CLUSTER SLOTS, in the order of the slots."""
    return sorted(
        SlotRange(first, last, [((n[0] or b"").decode() or asked_host, n[1]) for n in nodes])
        for first, last, *nodes in reply
    )


def parse_moved(reply: str, asked_host: str) -> tuple[int, Address]:
    """Return the slot and the leader that a MOVED reply names."""
    _, slot, address = reply.split()
    return int(slot), parse_address(address, asked_host)


def parse_address(address: str, asked_host: str) -> Address:
    """Parse `host:port` as nodes report it, without brackets around an IPv6 address."""
    host, _, port = address.rpartition(":")
    return host or asked_host, int(port)


class SlotMap:
    """The last known leader of each slot. Without one, any node will do, since it redirects."""

    def __init__(self) -> None:
        # The slots of a leader share one list, so that `forget` need not visit them.
        self._shared: dict[Address, list[Address]] = {}
        self._leaders: list[list[Address]] = [[]] * SLOTS

    def leader_of(self, slot: int, default: Address) -> Address:
        """Return a slot's leader, or `default` if none is known."""
        leader = self._leaders[slot]
        return leader[0] if leader else default

    def assign(self, first: int, last: int, leader: Address | None) -> None:
        """Record the leader of a range of slots, or that it is unknown."""
        shared = self._shared.setdefault(leader, [leader]) if leader else []
        self._leaders[first : last + 1] = [shared] * (last + 1 - first)

    def forget(self, failed: Address) -> bool:
        """Leave the slots of a node without a known leader; return whether it has had any."""
        had_slots = failed in self._shared
        self._shared.pop(failed, []).clear()
        return had_slots
