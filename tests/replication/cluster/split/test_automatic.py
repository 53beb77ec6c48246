"""Partitions split by themselves when added nodes need them."""

import json

import pytest

from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import partitions_at, wait_for_split


def add_node(cluster):
    node_id = cluster.start_joining_node()
    return json.loads(cluster.nodes[0].call("RESPKV.MEMBERS", "ADD", node_id))


def turn_feed_on(cluster):
    for stream in cluster.nodes[0].call("RESPKV.FEED", "STREAMS"):
        assert cluster.at_leader(b"RESPKV.FEED", b"ON", stream, b"100", key_at=2) == b"OK"


@pytest.mark.slow
def test_one_node_grows_to_four_that_have_equal_shares():
    with SimulatedCluster("--cluster-auto-join", "yes", count=1) as cluster:
        keys = [b"%d" % number for number in range(20)]
        for key in keys:
            cluster.at_leader(b"SET", key, key)
        for _ in range(3):
            cluster.start_joining_node()
        wait_until(lambda: all(node.machine.booted for node in cluster.nodes))
        wait_for_split(cluster, 8)
        assert [node.info("respkv")["partitions_led"] for node in cluster.nodes] == ["2"] * 4
        members = json.loads(cluster.nodes[0].call("RESPKV.MEMBERS"))["members"]
        assert [each["copies"] for each in members] == [6] * 4
        assert [cluster.at_leader(b"GET", key) for key in keys] == keys


@pytest.mark.slow
def test_a_configured_number_is_kept_after_a_restart_without_the_option():
    with SimulatedCluster("--cluster-partitions", "2", count=1) as cluster:
        (first,) = cluster.nodes
        first.kill()
        del first.machine.options["cluster-partitions"]
        cluster.start(first)
        obstacle = "cluster-partitions was set"
        assert add_node(cluster)["split"] == {"from": 2, "to": 4, "obstacle": obstacle}
        wait_until(lambda: cluster.nodes[1].machine.booted)
        cluster.wait_settled()
        assert partitions_at(first) == 2


@pytest.mark.slow
@pytest.mark.parametrize("is_on_before", [True, False])
def test_nothing_splits_by_itself_while_the_feed_is_on(is_on_before):
    with SimulatedCluster(count=1) as cluster:
        if is_on_before:
            turn_feed_on(cluster)
        assert ("feed" in add_node(cluster)["split"]["obstacle"]) == is_on_before
        turn_feed_on(cluster)
        wait_until(lambda: cluster.nodes[1].machine.booted)
        cluster.wait_settled()
        assert (partitions_at(cluster.nodes[0]), len(cluster.leaders())) == (2, 2)


@pytest.mark.slow
def test_a_metadata_leader_without_replicas_knows_that_the_feed_is_on():
    with SimulatedCluster("--cluster-replication-factor", "1", count=1) as cluster:
        turn_feed_on(cluster)
        second_id = add_node(cluster)["new"]
        first = cluster.nodes[0]
        for partition in "01":  # one of them is on its way already
            first.call("RESPKV.MEMBERS", "MOVE", partition, second_id)
        wait_until(lambda: not first.machine.partitions)
        cluster.advance(1)
        assert "feed" in add_node(cluster)["split"]["obstacle"]
