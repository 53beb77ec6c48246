"""Five nodes with replication factor 3: some nodes do not vote in an election."""

import pytest

from tests.harness.simulated import SimulatedCluster


@pytest.mark.slow
def test_nodes_without_a_replica_learn_the_leader_after_an_election() -> None:
    with SimulatedCluster(count=5) as five:
        key = b"key"
        for _ in range(2):
            leader = five.leader_of(key)
            assert leader.call("SET", key, "v") == b"OK"
            leader.kill()
            five.wait_ready()  # the surviving nodes agree on live leaders
            leader = five.leader_of(key)
            assert leader.call("GET", key) == b"v"
            for node in five.running():
                if node is not leader:
                    assert str(node.call("GET", key)).endswith(f" 127.0.0.1:{leader.port}")
            five.start(*[node for node in five.nodes if not node.is_running])
