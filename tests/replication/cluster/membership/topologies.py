"""Builds topologies, and completes their moves."""

from respkv.replication.cluster.initial_cluster import RING_PLACEMENT, InitialCluster, Member
from respkv.replication.cluster.replacements import MemberList
from respkv.replication.cluster.topology import Topology, first_topology

PARTITIONS = 16


def member(number: int, zone: str = "") -> Member:
    return Member(f"{number:040x}", "", 7000 + number, 17000 + number, zone, f"h{number}")


def topology_of(
    nodes: int,
    zones: int = 0,
    replicas: int = 3,
    partitions: int = PARTITIONS,
    version: int = RING_PLACEMENT,
) -> Topology:
    members = [member(number, f"z{number % zones}" if zones else "") for number in range(nodes)]
    initial = InitialCluster("c", partitions, replicas, members, placement_version=version)
    return first_topology(initial, MemberList(initial, []), list(range(1, min(nodes, 3) + 1)))


def move_all(topology: Topology) -> None:
    """Complete all moves: leaders report the target voters, and released replicas are deleted."""
    for each in topology.placements.values():
        each.apply_report(each.config_epoch + 10, each.target(), list(topology.members))
        for number, released in list(each.others.items()):
            each.apply_deletion(number, released)
    topology.finish_removals()
