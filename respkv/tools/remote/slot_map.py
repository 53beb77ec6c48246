"""Which node serves which slot, from CLUSTER NODES, CLUSTER SLOTS and MOVED. It does no I/O.

A node that does not know its own address reports an empty host, which means the one that was asked.
"""

from collections.abc import Collection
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
    host, _, port = address.rpartition(":")
    return int(slot), (host or asked_host, int(port))


class SlotMap:
    """The last known leader of each slot. Any node will do as `default`, since it redirects."""

    def __init__(self, default: Address) -> None:
        self.leaders = [default] * SLOTS

    def assign(self, first: int, last: int, leader: Address) -> None:
        """Record the leader of a range of slots."""
        self.leaders[first : last + 1] = [leader] * (last + 1 - first)

    def reassign(self, failed: Collection[Address], other: Address) -> bool:
        """Point the slots of failed nodes at another node; return whether they had any."""
        if not failed or set(failed).isdisjoint(self.leaders):
            return False
        self.leaders = [other if each in failed else each for each in self.leaders]
        return True
