"""`cluster-leader-zones` keeps the leaders in the named zones, and moves them when it changes."""

import itertools
from collections import Counter

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.health.faults import fill_disk

both_modes = pytest.mark.parametrize("is_sharded", [False, True], ids=["replicated", "cluster"])


def sites(is_sharded, zones="east east west", partitions=6, round_trip=0.08):
    """Return a cluster whose nodes are in these zones, which are a round trip apart."""
    count = len(zones.split())
    if is_sharded:
        options = (
            "--cluster-partitions",
            str(partitions),
            "--cluster-replication-factor",
            str(count),
        )
        cluster = SimulatedCluster(*options, count=count)
    else:
        cluster = SimulatedReplicatedCluster(count=count)
    for node, zone in zip(cluster.nodes, zones.split(), strict=True):
        node.machine.options["cluster-zone"] = zone
    for one, other in itertools.permutations(cluster.nodes, 2):
        if zone_of(one) != zone_of(other):
            cluster.delay(one, other, round_trip / 2)
    return cluster


def zone_of(node):
    return node.machine.options["cluster-zone"]


def led(cluster):
    """Return how many partitions each running node leads."""
    return [int(node.info("respkv")["partitions_led"]) for node in cluster.running()]


def leading_zones(cluster):
    pairs = zip(cluster.running(), led(cluster), strict=True)
    return {zone_of(node) for node, count in pairs if count}


def set_zones(cluster, zones):
    assert cluster.running()[0].call("CONFIG", "SET", "cluster-leader-zones", zones) == b"OK"


def lead_in(cluster, zone):
    set_zones(cluster, zone)
    wait_until(lambda: leading_zones(cluster) == {zone})
    cluster.wait_settled()


def assert_no_elections(cluster):
    def terms():
        return [list(node.machine.member.view.terms) for node in cluster.running()]

    before = terms()
    cluster.advance(4)
    assert terms() == before


@pytest.mark.parametrize(
    ("is_sharded", "zones", "partitions", "round_trip"),
    [
        (False, "east east west", 1, 0.08),
        (True, "east east west", 6, 0.08),
        pytest.param(False, "east west", 1, 0.08, marks=pytest.mark.slow),
        pytest.param(False, "east east west", 1, 0.25, marks=pytest.mark.slow),
        pytest.param(True, "east east west west", 32, 0.15, marks=pytest.mark.slow),
    ],
)
def test_a_switch_over_is_quick_and_every_write_counts_once(
    is_sharded, zones, partitions, round_trip
):
    with sites(is_sharded, zones, partitions, round_trip) as cluster:
        lead_in(cluster, "east")
        counts, is_done = Counter(), False

        def write(client, key):
            while not is_done:
                counts[key] += 1
                assert client.incr(key) == counts[key]

        writers = []
        for node in cluster.nodes:
            client = node.redis_cluster() if is_sharded else node.redis()
            writers.append(cluster.spawn(lambda c=client, n=node: write(c, f"count:{n.port}")))
        for zone in ("west", "east"):
            before, began = counts.copy(), cluster.world.now
            set_zones(cluster, zone)
            while leading_zones(cluster) != {zone}:
                cluster.advance(0.1)
                assert cluster.world.now - began < 5_000_000
            wait_until(lambda before=before: len(counts - before) == len(writers))
        is_done = True
        for writer in writers:
            writer.result()


def test_partitions_are_spread_evenly_over_the_zones_and_over_all_nodes_without_them():
    with sites(True) as cluster:
        lead_in(cluster, "east")
        assert led(cluster) == [3, 3, 0]
        assert_no_elections(cluster)
        for zones in ("", "west,east"):
            set_zones(cluster, zones)
            wait_until(lambda: led(cluster) == [2, 2, 2])
        assert not any("alarm_leader_zones" in node.info() for node in cluster.nodes)


@both_modes
def test_another_zone_leads_while_the_named_one_is_down(is_sharded):
    with sites(is_sharded) as cluster:
        west = cluster.nodes[2]
        lead_in(cluster, "west")
        west.kill()
        assert cluster.at_leader(b"SET", b"key", b"1") == b"OK"
        assert "alarm_leader_zones" not in cluster.nodes[0].info()
        cluster.start(west)
        wait_until(lambda: leading_zones(cluster) == {"west"})


@pytest.mark.slow
@both_modes
def test_a_node_of_the_named_zone_does_not_lead_while_it_is_unfit(is_sharded):
    with sites(is_sharded) as cluster:
        lead_in(cluster, "east")
        fill_disk(cluster, cluster.nodes[2])
        set_zones(cluster, "west")
        assert_no_elections(cluster)
        assert leading_zones(cluster) == {"east"}


@pytest.mark.slow
@both_modes
def test_nodes_whose_files_name_each_others_zone_do_not_pass_the_leadership_around(is_sharded):
    cluster = sites(is_sharded)
    for node, other in zip(cluster.nodes, ("west", "west", "east"), strict=True):
        node.machine.options["cluster-leader-zones"] = other
    with cluster:
        cluster.advance(4)
        assert_no_elections(cluster)


def test_a_requested_failover_stays_in_the_zone_if_it_can_and_otherwise_returns():
    with sites(False) as cluster:
        lead_in(cluster, "east")
        for _ in range(2):
            leader = cluster.leader()
            assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
            wait_until(lambda leader=leader: cluster.leader() is not leader)
            assert zone_of(cluster.leader()) == "east"
        lead_in(cluster, "west")
        assert cluster.leader().call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        wait_until(lambda: leading_zones(cluster) == {"east"})
        wait_until(lambda: leading_zones(cluster) == {"west"})


def test_a_zone_that_no_node_has_raises_an_alarm_until_a_node_moves_there():
    with sites(False) as cluster:
        first, _, last = cluster.nodes
        set_zones(cluster, "north")
        assert_no_elections(cluster)
        assert "no node has the zone north (zones: east west)" in first.info()["alarm_leader_zones"]
        last.kill()
        last.machine.options["cluster-zone"] = "north"
        cluster.start(last)
        wait_until(lambda: not any("alarm_leader_zones" in node.info() for node in cluster.nodes))
        wait_until(lambda: cluster.leader() is last)
