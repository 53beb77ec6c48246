"""A planned transfer does not wait for a long pipeline of scripts, whose rest the successor runs."""

import pytest

from respkv.replication.consensus.raft import BY_TRANSFER
from respkv.replication.consensus.restrictions import STATE_LOST
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

pytestmark = pytest.mark.slow

APPEND = "for _ = 1, ARGV[2] do end return redis.call('RPUSH', KEYS[1], ARGV[1])"
STEPS = 280_000  # about 100 ms on the simulator's clock
FIRST_PART = 3.5  # seconds; the first 32 calls of a connection look like a short pipeline


def scripts(key, count):
    return [["EVAL", APPEND, "1", key, str(row), str(STEPS)] for row in range(count)]


def has_successor(group, old):
    return any(each.machine.node.replica.leads for each in group.running() if each is not old)


def seconds_until(group, condition):
    began = group.world.now
    wait_until(condition)
    return (group.world.now - began) / 1e6


def assert_ran_once(node, client, key, count):
    assert client.replies(count) == list(range(1, count + 1))
    assert node.call("LRANGE", key, "0", "-1") == [b"%d" % row for row in range(count)]


@pytest.mark.parametrize("wait", [0, 6])  # the second is longer than a write may be delayed
def test_failover_beside_the_pipelines_of_all_followers(wait):
    with SimulatedReplicatedCluster() as group:
        leader, followers = group.leader(), group.followers()
        clients = [each.raw_client() for each in followers]
        for key, client in zip("ab", clients, strict=True):
            client.send_all(*scripts(key, 120))
        group.advance(2 * FIRST_PART + wait)
        assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        assert seconds_until(group, lambda: has_successor(group, leader)) < 1
        group.advance(20)
        for key, client in zip("ab", clients, strict=True):
            assert_ran_once(leader, client, key, 120)
        assert "outstanding" not in leader.log_text()


def test_failover_beside_the_leaders_own_pipeline():
    with SimulatedReplicatedCluster() as group:
        leader = group.leader()
        client = leader.raw_client()
        client.send_all(*scripts("a", 120))
        group.advance(FIRST_PART)
        assert group.followers()[0].call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        assert seconds_until(group, lambda: has_successor(group, leader)) < 3
        group.advance(10)
        assert_ran_once(leader, client, "a", 120)


def test_failover_beside_a_pipeline_of_transactions():
    with SimulatedReplicatedCluster() as group:
        leader, client = group.leader(), group.followers()[0].raw_client()
        for script in scripts("a", 80):
            client.send_all("MULTI", script, "INCR n", "EXEC")
        group.advance(0.5)
        assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        assert seconds_until(group, lambda: has_successor(group, leader)) < 1
        group.advance(10)
        assert client.replies(320)[3::4] == [[row, row] for row in range(1, 81)]


def test_short_pipelines_stay_whole_although_they_outlast_every_timeout():
    with SimulatedReplicatedCluster() as group:
        leader = group.leader()
        clients = [each.raw_client() for each in group.followers() * 2]
        for client in clients:
            client.send_all(*scripts("a", 32))
        group.advance(0.2)
        assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        assert seconds_until(group, lambda: has_successor(group, leader)) < 5
        group.advance(15)
        replies = sorted(client.replies(32) for client in clients)
        assert replies == [list(range(first, first + 32)) for first in (1, 33, 65, 97)]


def test_the_leader_leaves_a_zone_that_is_no_longer_wanted():
    with SimulatedReplicatedCluster() as group:
        leader, (follower, _) = group.leader(), group.followers()
        follower.kill()
        follower.machine.options["cluster-zone"] = "near"
        group.start(follower)
        client = follower.raw_client()
        assert follower.call("CONFIG", "SET", "cluster-leader-zones", "near") == b"OK"
        client.send_all(*scripts("a", 120))
        assert seconds_until(group, lambda: has_successor(group, leader)) < 4
        group.advance(10)
        assert_ran_once(leader, client, "a", 120)


@pytest.mark.parametrize("wait", [0.1, FIRST_PART])
def test_a_stopping_leader_transfers_first(wait):
    with SimulatedReplicatedCluster() as group:
        leader, follower = group.leader(), group.followers()[0]
        client = follower.raw_client()
        client.send_all(*scripts("a", 120))
        group.advance(wait)
        leader.machine.shut_down()
        wait_until(lambda: has_successor(group, leader))
        assert group.leader().machine.node.replica.raft.election_trigger == BY_TRANSFER
        group.advance(12)
        assert_ran_once(follower, client, "a", 120)


def test_scripts_resume_if_no_follower_takes_over():
    with SimulatedReplicatedCluster() as group:
        leader, followers = group.leader(), group.followers()
        client = followers[0].raw_client()
        client.send_all(*scripts("a", 120))
        group.advance(FIRST_PART)
        for follower in followers:
            follower.machine.node.replica.raft.restrict(STATE_LOST)
        assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        group.advance(20)
        assert "failover was abandoned" in leader.log_text()
        assert_ran_once(leader, client, "a", 120)


def test_cluster_failover_beside_a_pipeline():
    with SimulatedCluster("--cluster-partitions", "1") as cluster:
        (leader,) = [each for each in cluster.nodes if leads_partition(each)]
        follower = next(each for each in cluster.nodes if each is not leader)
        client = leader.raw_client()
        client.send_all(*scripts("a", 120))
        cluster.advance(FIRST_PART)
        assert follower.call("CLUSTER", "FAILOVER") == b"OK"
        assert seconds_until(cluster, lambda: leads_partition(follower)) < 1
        replies = client.replies(120)
        done = follower.call("LLEN", "a")
        assert replies[:done] == list(range(1, done + 1))
        assert all("MOVED" in str(reply) for reply in replies[done:])


def leads_partition(node):
    return any(each.leads and each.partition == 0 for each in node.machine.node.replicas())
