"""A node whose fsync does not return, while its process still sends heartbeats."""

import pytest

from respkv.replication.consensus.progress import IN_FLIGHT_BYTES_MAX
from respkv.testing.simulation.world import SECOND
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

HANGS_SECONDS = 20


@pytest.mark.slow
def test_writes_continue_while_a_leader_with_a_hung_disk_is_replaced() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        leader.hang_disk(HANGS_SECONDS)
        began = cluster.world.now
        for number in range(1, 6):
            assert follower.call("INCR", "n") == number
            cluster.advance(0.4)
        assert cluster.world.now - began < 3 * SECOND
        assert "alarm disk_stalled: an fsync of the log has taken" in leader.log_text()
        assert (leader.leads(), leader.info()["ready"]) == (False, "0")

        cluster.advance(0.1)
        assert str(leader.call("GET", "n")).startswith("MASTERDOWN The disk of this node")
        cluster.advance(HANGS_SECONDS)
        cluster.wait_settled()
        assert leader.call("INCR", "n") == 6
        assert leader.info()["alarms"] == "0"


def test_in_cluster_mode_all_partitions_leave_a_hung_disk(cluster: SimulatedCluster) -> None:
    hung, other, _ = cluster.nodes
    key = cluster.key_led_by(hung)
    hung.hang_disk(HANGS_SECONDS)
    began = cluster.world.now
    assert [cluster.at_leader(b"INCR", key, asked=other) for _ in range(3)] == [1, 2, 3]
    wait_until(lambda: hung.port not in {port for _, _, port in other.led_slots()})
    assert cluster.world.now - began < 3 * SECOND


@pytest.mark.slow
def test_a_followers_hung_disk_does_not_delay_other_nodes() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (hung, healthy) = cluster.leader(), cluster.followers()
        hung.hang_disk(HANGS_SECONDS)
        for number in range(1, 21):
            began = cluster.world.now
            assert (leader, healthy)[number % 2].call("INCR", "n") == number
            assert cluster.world.now - began < SECOND // 20
            cluster.advance(0.3)
        assert leader.leads()


@pytest.mark.slow
@pytest.mark.parametrize("command", ["BLPOP jobs 0", "GET n"])
def test_clients_of_a_follower_with_a_hung_disk_do_not_wait_for_ever(command: str) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, hung = cluster.leader(), cluster.followers()[0]
        client = hung.raw_client()
        if command.startswith("BLPOP"):
            client.send_all(command)
            wait_until(hung.blocked_clients)
        hung.hang_disk(HANGS_SECONDS)
        with leader.raw_client() as writer:
            for _ in range(5):  # more than the leader sends without an acknowledgement
                writer.call("SET", "n", bytes(IN_FLIGHT_BYTES_MAX // 4))
        if command.startswith("GET"):
            client.send_all(command)
        cluster.advance(1)
        assert leader.pipeline("RPUSH jobs job", "LLEN jobs") == [1, 1]
        assert client.reply() == "closed"


def test_if_all_disks_are_slow_the_write_completes_when_they_respond() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        for node in cluster.nodes:
            node.hang_disk(2.5)
        assert leader.call("INCR", "n") == 1
        cluster.wait_settled()
        assert leader.call("INCR", "n") == 2
