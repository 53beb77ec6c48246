"""The cluster rebuilds the replicas of a node that stays unreachable, with no operator."""

import json

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import split

KEYS = [b"key%d" % number for number in range(12)]


def repairing(count, after="1"):
    options = "--cluster-repair-after", after, "--cluster-partitions", str(count)
    return SimulatedCluster(*options, count=count)


def members(node):
    return json.loads(node.call("RESPKV.MEMBERS"))


def id_of(node):
    return json.loads(node.membership_file())["node_id"]


def copies(cluster):
    by_id = {each["id"]: each["copies"] for each in members(cluster.running()[0])["members"]}
    return [by_id[id_of(node)] for node in cluster.nodes]


def wait_for_states(cluster, *states, reason=""):
    def is_shown(node):
        repairs = members(node)["repairs"]
        return sorted(each["state"] for each in repairs if reason in each["reason"]) == [*states]

    wait_until(
        lambda: cluster.advance(0.2) or all(map(is_shown, cluster.running())),
        lambda: str([members(node)["repairs"] for node in cluster.running()]),
    )


@pytest.mark.slow
def test_five_nodes_survive_failures_in_turn_and_take_the_nodes_back():
    with repairing(5) as cluster:
        first, second, third, *_, last = cluster.nodes
        for key in KEYS:
            cluster.at_leader(b"SET", key, key)
        first.kill()
        wait_for_states(cluster, "repaired")
        second.kill()
        wait_for_states(cluster, "repaired", "repaired")
        assert copies(cluster) == [0, 0, 5, 5, 5]
        assert "its replicas were rebuilt" in third.log_text() + last.log_text()
        assert "start it first" in str(last.call("RESPKV.MEMBERS", "ADD", id_of(first)))
        split(cluster, 10)
        third.kill()
        wait_for_states(cluster, "held", reason="too few nodes")
        assert [cluster.at_leader(b"GET", key) for key in KEYS] == KEYS
        for node in (first, second, third):
            node.launch()
        cluster.wait_settled()
        wait_for_states(cluster)
        cluster.wait_settled()
        assert copies(cluster) == [6] * 5
        assert all(each["decides"] for each in members(last)["members"])
        assert [cluster.at_leader(b"GET", key) for key in KEYS] == KEYS


@pytest.mark.slow
def test_every_node_shows_the_countdown_and_what_holds_repair_back():
    with repairing(4, after="600") as cluster:
        lost, asked, *_ = cluster.nodes
        lost.kill()
        cluster.advance(3)
        assert 596 <= int(asked.info("everything")["repair_countdown_seconds"]) < 600
        asked.call("CONFIG", "SET", "cluster-repair-after", "0")
        wait_for_states(cluster, "held", reason="cluster-repair-after is 0")
        asked.call("CONFIG", "SET", "cluster-repair-after", "1", "maxmemory", "1")
        wait_for_states(cluster, "held", reason="maxmemory")
        assert copies(cluster) == [3] * 4
        asked.call("CONFIG", "SET", "maxmemory", "0")
        wait_for_states(cluster, "repaired")


def test_replicated_mode_says_why_it_repairs_nothing():
    with SimulatedReplicatedCluster() as cluster:
        cluster.nodes[0].kill()
        wait_for_states(cluster, "held", reason="replicated mode")
