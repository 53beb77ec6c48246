"""WAITAOF counts only the nodes on which a client's writes survive a power loss."""

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster


def set_appendfsync(cluster: SimulatedCluster, policy: str) -> None:
    for node in cluster.nodes:  # simulated machines ignore the option
        node.machine.log_writer.wait_for_sync = policy == "always"


@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
@pytest.mark.parametrize("policy", ["always", "no"])
def test_a_peer_counts_once_its_disk_has_synced(kind: type[SimulatedCluster], policy: str) -> None:
    with kind() as cluster:
        set_appendfsync(cluster, policy)
        if isinstance(cluster, SimulatedReplicatedCluster):
            (node, slow), key = cluster.followers(), b"k"
        else:
            node, slow, _ = cluster.nodes
            key = cluster.key_led_by(node)
        client = node.raw_client()
        assert client.call("WAITAOF", "1", "2", "0") == [1, 2]
        slow.hang_disk(0.8)
        assert client.pipeline(["SET", key, "1"], "WAITAOF 1 2 300")[1] == [1, 1]
        assert client.call("WAITAOF", "1", "2", "0") == [1, 2]
        if policy == "always":  # else the local count depends on the writes of others
            assert client.pipeline("MULTI", "WAITAOF 1 5 0", "EXEC")[2] == [[1, 0]]


def test_the_local_count_waits_for_the_fsync_and_can_be_unblocked() -> None:
    with SimulatedReplicatedCluster() as cluster:
        set_appendfsync(cluster, "no")
        node = cluster.leader()
        client = node.raw_client()
        node.hang_disk(0.5)
        assert client.pipeline("SET k 1", "WAITAOF 1 0 100", "WAITAOF 1 0 0")[1:] == [
            [0, 0],
            [1, 0],
        ]
        number = client.call("CLIENT", "ID")
        client.send("WAITAOF", "1", "3", "0")
        cluster.advance(0.5)
        assert node.call("CLIENT", "UNBLOCK", str(number)) == 1
        assert client.reply() == [1, 2]


def test_the_write_of_a_blocked_call_is_the_entry_that_serves_it() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node, (slow, _) = cluster.leader(), cluster.followers()
        client = node.raw_client()
        client.send("BLMOVE", "jobs", "taken", "LEFT", "LEFT", "0")
        cluster.advance(0.2)
        slow.hang_disk(0.8)
        node.call("RPUSH", "jobs", "job")
        assert client.reply() == b"job"
        assert client.pipeline("WAIT 2 100", "WAITAOF 1 2 100") == [1, [1, 1]]
        assert client.call("WAITAOF", "1", "2", "0") == [1, 2]
