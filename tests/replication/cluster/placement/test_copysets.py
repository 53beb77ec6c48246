"""Placement by copysets stays even as a cluster grows, and moves little data."""

from collections import Counter
from itertools import groupby
from math import ceil

import pytest

from respkv.data.keyspace.slots import Layout
from respkv.replication.cluster.initial_cluster import COPYSET_PLACEMENT, RANGE_PLACEMENT
from respkv.replication.cluster.topology import Topology
from tests.replication.cluster.membership.topologies import member, move_all, topology_of


def new_cluster(nodes: int, zones: int = 0, partitions: int = 0) -> Topology:
    return topology_of(nodes, zones, 3, partitions or 2 * nodes, COPYSET_PLACEMENT)


def settle(topology: Topology) -> float:
    """Complete all moves and splits; return the copied share of the data."""
    copied = 0.0
    while topology.moving() or topology.is_splitting:
        copied += sum(map(len, topology.plan()["moves"].values())) / topology.partitions
        move_all(topology)
        if topology.is_splitting:
            parent = Layout(topology.initial_partitions).parent_of(topology.partitions)
            topology.record_split(topology.placements[parent].voters)
        topology.choose_leaders()
    return copied


def assert_even(topology: Topology) -> None:
    voters, leaders = topology.placement()
    led, held = Counter(leaders), Counter(number for each in voters for number in each)
    assert set(led) == set(topology.members)
    assert max(led.values()) - min(led.values()) <= 1
    assert max(held.values()) <= ceil(1.25 * held.total() / len(held))
    assert len(set(zip(leaders, map(frozenset, voters), strict=True))) == len(led)
    assert topology.count_zone_violations() == 0
    topology.rebalance()
    assert not topology.plan()["moves"]


@pytest.mark.parametrize(("nodes", "zones"), [(3, 0), (5, 0), (9, 3), (12, 4), (27, 3), (100, 0)])
def test_each_node_of_a_new_cluster_holds_six_replicas(nodes: int, zones: int) -> None:
    topology = new_cluster(nodes, zones)
    held = Counter(number for each in topology.placement()[0] for number in each)
    assert set(held.values()) == {6}
    assert_even(topology)


def test_the_initial_placement_never_changes() -> None:
    """Nodes of different releases compute it from the same initial cluster."""
    assert new_cluster(5, 0, 7).placement()[0] == [(1, 3, 4), (3, 4, 2), (5, 1, 3), (4, 5, 2), (1, 3, 4), (2, 5, 1), (2, 5, 1)]  # fmt: skip
    assert new_cluster(7, 4, 9).placement()[0] == [(6, 1, 7), (3, 2, 4), (5, 6, 3), (4, 1, 2), (1, 4, 3), (2, 1, 7), (7, 5, 6), (7, 5, 6), (3, 2, 4)]  # fmt: skip
    assert topology_of(5, 0, 3, 7, RANGE_PLACEMENT).placement()[0] == [(1, 3, 4), (1, 3, 4), (3, 4, 2), (5, 1, 3), (4, 5, 2), (2, 5, 1), (2, 5, 1)]  # fmt: skip


@pytest.mark.parametrize(
    ("nodes", "zones", "partitions"), [(3, 0, 6), (3, 3, 16), (4, 0, 8), (6, 3, 12), (9, 3, 64)]
)
def test_each_leader_of_a_new_cluster_has_one_range(
    nodes: int, zones: int, partitions: int
) -> None:
    topology = topology_of(nodes, zones, 3, partitions, RANGE_PLACEMENT)
    assert_even(topology)  # which rebalances
    topology.plan_splits(2 * partitions)
    assert settle(topology) == 0
    leaders = topology.placement()[1]
    in_order = [leaders[at] for at in Layout(partitions, 2 * partitions).in_slot_order]
    assert len(list(groupby(in_order))) == nodes


@pytest.mark.parametrize("nodes", [4, 5, 9, 27])
def test_a_drain_a_return_and_a_join_each_copy_about_one_share(nodes: int) -> None:
    topology, share = new_cluster(nodes), 3 / nodes
    topology.drain(2)
    assert settle(topology) <= 1.2 * share
    for number in (1, 99):
        topology.add(member(number))
        assert settle(topology) <= 1.2 * share
        assert_even(topology)


@pytest.mark.slow
@pytest.mark.parametrize("zones", [0, 3])
@pytest.mark.parametrize("waits", [True, False])
@pytest.mark.parametrize(("nodes", "partitions"), [(1, 2), (3, 1), (3, 6)])
def test_a_growing_cluster_stays_even(nodes: int, partitions: int, waits: bool, zones: int) -> None:
    topology = new_cluster(nodes, zones, partitions)
    for count in range(nodes + 1, 28):
        topology.add(member(count << 140, f"z{(count - 1) % zones}" if zones else ""))
        topology.plan_splits(topology.needed_partitions(), is_automatic=True)
        topology = Topology.decode(topology.encode())
        if waits or count in (3, 9, 27):
            settle(topology)
            assert 1.5 * count <= topology.partitions < 3 * count
        if count in (3, 9, 27):
            assert_even(topology)


def test_a_requested_split_moves_data_only_if_some_node_leads_nothing() -> None:
    enough, too_few = new_cluster(5, partitions=6), new_cluster(5, partitions=3)
    for topology in (enough, too_few):
        topology.plan_splits(12)
    assert settle(enough) == 0
    assert not enough.needs_rebalance()
    settle(too_few)
    assert_even(too_few)


def test_an_older_cluster_keeps_its_placement_until_a_rebalance_after_the_upgrade() -> None:
    topology = topology_of(9)
    assert '"placement"' not in topology.encode()
    topology.plan_splits(32, is_automatic=True)
    assert settle(topology) == 0
    topology.rebalance()
    assert settle(topology) == 0
    assert not topology.needs_rebalance()
    topology.upgrade_placement()
    topology.rebalance()
    settle(topology)
    assert_even(topology)


def test_a_cancelled_join_needs_a_rebalance() -> None:
    topology = new_cluster(3)
    topology.add(member(9))
    topology.cancel()
    assert topology.needs_rebalance()
