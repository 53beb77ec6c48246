"""The consistent hash ring: no node holds or leads much more than its share."""

import random
from math import ceil

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.replication.cluster.placement.ring import (
    Placement,
    RingNode,
    partitions_for,
    place,
)

REPLICATION_FACTOR = 3


def some_nodes(count: int, seed: int) -> list[RingNode]:
    rng = random.Random(seed)
    return [RingNode(f"{rng.getrandbits(160):040x}") for _ in range(count)]


def count(names: list[str]) -> dict[str, int]:
    return {name: names.count(name) for name in set(names)}


def check_shares(placement: Placement, nodes: int) -> None:
    partitions = len(placement.voters)
    replicas = min(REPLICATION_FACTOR, nodes)
    held = count([node for voters in placement.voters for node in voters])
    assert all(len(set(voters)) == replicas for voters in placement.voters)
    assert max(held.values()) <= ceil(1.25 * partitions * replicas / nodes)
    assert max(count(placement.leaders).values()) <= ceil(partitions / nodes)
    for leader, voters in zip(placement.leaders, placement.voters, strict=True):
        assert leader in voters


@pytest.mark.slow
@settings(max_examples=25, deadline=None)
@given(st.integers(1, 100), st.integers(0, 1 << 30))
def test_no_node_holds_or_leads_more_than_its_share(nodes: int, seed: int) -> None:
    check_shares(place(some_nodes(nodes, seed), partitions_for(nodes), REPLICATION_FACTOR), nodes)


def test_every_node_computes_the_same_placement() -> None:
    nodes = some_nodes(9, 5)
    first = place(nodes, 64, REPLICATION_FACTOR)
    second = place(nodes[::-1], 64, REPLICATION_FACTOR)
    assert (first.voters, first.leaders) == (second.voters, second.leaders)
    assert len(set(first.leaders)) == 9


@settings(max_examples=20, deadline=None)
@given(st.integers(3, 5), st.integers(2, 6), st.integers(0, 1 << 30))
def test_voters_are_in_distinct_zones_where_there_are_enough(
    zones: int, nodes_in_each: int, seed: int
) -> None:
    nodes = some_nodes(zones * nodes_in_each, seed)
    for number, node in enumerate(nodes):
        node.zone = f"zone {number % zones}"
    zone_of = {node.node_id: node.zone for node in nodes}
    placement = place(nodes, partitions_for(len(nodes)), REPLICATION_FACTOR)
    for voters in placement.voters:
        assert len({zone_of[node] for node in voters}) == REPLICATION_FACTOR


def test_three_replicas_span_two_zones() -> None:
    nodes = some_nodes(6, 3)
    for number, node in enumerate(nodes):
        node.zone = f"zone {number % 2}"
    zone_of = {node.node_id: node.zone for node in nodes}
    for voters in place(nodes, 32, REPLICATION_FACTOR).voters:
        assert len({zone_of[node] for node in voters}) == 2


@pytest.mark.parametrize("weight", [0.5, 2.0])
def test_a_nodes_share_follows_its_weight(weight: float) -> None:
    nodes = some_nodes(8, 11)
    nodes[0].weight = weight
    placement = place(nodes, 256, REPLICATION_FACTOR)
    held = count([node for voters in placement.voters for node in voters])
    mean = 256 * REPLICATION_FACTOR / (7 + weight)
    assert 0.6 * mean * weight <= held[nodes[0].node_id] <= ceil(1.25 * mean * weight)
