"""RESPKV.EXPORT shows only committed data."""

from tests.harness.simulated import SimulatedReplicatedCluster


def test_a_view_with_the_writes_of_a_script_opens_only_at_their_commit():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        leader.call("RPUSH", "l", "x" * 100)
        for node in set(cluster.nodes) - {leader}:
            cluster.delay(leader, node, 0.1)
        with leader.raw_client() as client:
            client.send_all("EVAL redis.call('RPUSH','l','y') 0", "RESPKV.EXPORT l t")
            cluster.advance(0.05)
            client.send_all("RESPKV.EXPORT l")
            _, opened, early = client.replies(3)
            assert str(early).startswith("TRYAGAIN")
            assert opened == [b"list", 2, 0]
            assert client.pipeline("RESPKV.EXPORT l") == [[[b"RPUSH", b"t", b"x" * 100, b"y"]]]
