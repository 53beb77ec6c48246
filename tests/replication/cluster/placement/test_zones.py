"""With three or more zones, such as the hosts of `--processes`, any one of them may be lost."""

import random
from collections import Counter

import pytest

from respkv.replication.cluster.initial_cluster import (
    COPYSET_PLACEMENT,
    RING_PLACEMENT,
    InitialCluster,
    Member,
)
from respkv.replication.cluster.placement.ring import RingNode, place
from respkv.replication.cluster.replacements import MemberList
from respkv.replication.cluster.topology import METADATA, Topology, first_topology, founders_of
from tests.replication.cluster.membership.topologies import member, move_all


def new_member(rng: random.Random, zone: str) -> Member:
    return member(rng.getrandbits(160), zone)


def bootstrapped(
    rng: random.Random,
    nodes_by_zone: dict[str, int],
    replicas: int = 3,
    version: int = RING_PLACEMENT,
) -> Topology:
    members = [new_member(rng, zone) for zone in Counter(nodes_by_zone).elements()]
    initial = InitialCluster("c", 16, replicas, members, placement_version=version)
    member_list = MemberList(initial, [])
    founders = founders_of(first_topology(initial, member_list, []))
    return first_topology(initial, member_list, founders)


def active_zones(topology: Topology) -> Counter[str]:
    members = topology.members.values()
    return Counter(each.member.zone for each in members if each.state == "holding")


def assert_any_zone_may_be_lost(topology: Topology) -> None:
    for partition, placement in topology.placements.items():
        zones = Counter(topology.members[number].member.zone for number in placement.voters)
        most = len(placement.voters) // 2 if partition == METADATA else 1
        assert len(placement.voters) in (3, 5)
        assert max(zones.values()) <= most, (partition, zones)
    assert (topology.critical_zones(), topology.count_zone_violations()) == ([], 0)


@pytest.mark.slow
@pytest.mark.parametrize("version", [RING_PLACEMENT, COPYSET_PLACEMENT])
def test_a_new_cluster_survives_the_loss_of_any_host(version: int) -> None:
    rng = random.Random(1)
    for _ in range(80):
        hosts = {
            f"h{host}": rng.choice((1, 1, 2, 4, 4)) for host in range(rng.choice((3, 3, 4, 6)))
        }
        assert_any_zone_may_be_lost(bootstrapped(rng, hosts, version=version))


@pytest.mark.parametrize("version", [RING_PLACEMENT, COPYSET_PLACEMENT])
@pytest.mark.parametrize("seed", range(12))
def test_a_cluster_survives_the_loss_of_any_host_after_nodes_join_and_leave(
    seed: int, version: int
) -> None:
    rng = random.Random(seed)
    hosts = ["a", "b", "c", "d"][: rng.randint(3, 4)]
    topology = bootstrapped(rng, dict.fromkeys(hosts[: rng.randint(1, 3)], 3), version=version)
    for _ in range(14):
        number = rng.choice(sorted(topology.members))
        change = rng.choice(("add", "add", "add", "remove", "lose", "drain", "replace"))
        if change == "add" or active_zones(topology).total() <= 3:
            topology.add(new_member(rng, rng.choice(hosts)))
        elif change == "replace":
            topology.replace(number, new_member(rng, rng.choice(hosts)))
        elif change == "drain":
            topology.drain(number)
        else:
            topology.remove(number, is_lost=change == "lose")
        move_all(topology)
        if len(active_zones(topology)) >= 3:
            assert_any_zone_may_be_lost(topology)
        else:
            assert topology.critical_zones()


@pytest.mark.parametrize(("sizes", "voters"), [((4, 4, 4), 5), ((1, 2, 2), 5), ((1, 1, 6), 3)])
def test_the_metadata_group_has_five_voters_unless_only_three_can_be_spread(
    sizes: tuple[int, ...], voters: int
) -> None:
    topology = bootstrapped(random.Random(1), dict(zip("abc", sizes, strict=True)))
    assert len(topology.founders) == voters


def test_a_rebalance_spreads_a_metadata_group_that_an_older_release_chose() -> None:
    topology = bootstrapped(random.Random(1), {"a": 4, "b": 4, "c": 4})
    topology.placements[METADATA].voters = [1, 2, 3, 5, 9]
    assert (topology.critical_zones(), topology.count_zone_violations()) == (["a"], 1)
    topology.rebalance()
    assert list(topology.moving()) == [METADATA]
    move_all(topology)
    assert_any_zone_may_be_lost(topology)


def test_without_zones_the_metadata_voters_are_those_of_older_releases() -> None:
    """Otherwise the group would move back and forth as its leader changes during an upgrade."""
    for nodes, voters in ((1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (12, 5)):
        topology = bootstrapped(random.Random(nodes), {"": nodes})
        ring = [RingNode(each.ring_id) for each in topology.members.values()]
        chosen = [topology.members[number].ring_id for number in topology.founders]
        assert chosen == place(ring, 1, voters).voters[0]
        assert topology.critical_zones() == []
