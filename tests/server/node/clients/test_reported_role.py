"""`report-role`: the role that a node in replicated mode shows to clients."""

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster


def test_every_node_can_present_itself_as_a_lone_master() -> None:
    with SimulatedReplicatedCluster("--report-role", "actual") as cluster:
        nodes = [cluster.leader(), *cluster.followers()]

        def reported() -> list[tuple[object, ...]]:
            rows = []
            for node in nodes:
                with InlineClient(node) as client:
                    role, hello = client.pipeline("ROLE", "HELLO")
                info = node.info("replication")
                in_hello = hello[hello.index(b"role") + 1]
                rows.append((info["role"], info["connected_slaves"], role[0], in_hello))
            return rows

        follower = ("slave", "0", b"slave", b"master")
        assert reported() == [("master", "2", b"master", b"master"), follower, follower]
        nodes[1].call("CONFIG", "SET", "report-role", "master")
        assert reported() == [("master", "0", b"master", b"master")] * 3
        assert "master_host" not in nodes[1].info("replication")
        assert nodes[1].call("ROLE")[1:] == nodes[0].call("ROLE")[1:]
        assert "role=follower" in nodes[1].info("partitions")["partition0"]
