"""A pipeline continues after a refusal, although another client's write stays in doubt."""

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster


@pytest.mark.parametrize("commands", [["SET a 1", "WAIT 1 10"], ["BLPOP jobs 1000", "PING"]])
def test_the_commands_behind_a_refused_one_are_answered(commands):
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        for node in cluster.followers():
            node.kill()
        for _ in range(2):  # the second script waits for the first, and so does all that follows
            leader.raw_client().send("EVAL", "return redis.call('INCR', 'n')", "0")
            cluster.advance(0.02)
        refusal, last = leader.pipeline(*commands)
        assert "DOWN" in str(refusal)
        assert last != "closed"
