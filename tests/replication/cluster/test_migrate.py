"""MIGRATE out of a cluster: the keys must share a slot, and the slot's leader sends them."""

import socket
from pathlib import Path

import pytest
import redis

from tests.data.commands.reference import ClusterReference
from tests.harness.local_cluster import LocalCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import split

pytestmark = pytest.mark.reference


def test_keys_leave_from_the_node_that_leads_them(tmp_path: Path) -> None:
    reference = ClusterReference(tmp_path)
    target = redis.Redis(port=reference.port)
    target.execute_command("CLUSTER ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: b"cluster_state:ok" in reference.call([b"CLUSTER", b"INFO"]))
    with LocalCluster(tmp_path) as local_cluster:
        leader = local_cluster.leader_of(b"{a}1")
        other = next(node for node in local_cluster.nodes if node is not leader)
        leader.call("MSET", "{a}1", "one", "{a}2", "two")
        to = ("127.0.0.1", str(reference.port))
        keys = ("KEYS", "{a}1", "{a}2", "{a}none")
        assert "MOVED" in str(other.call("MIGRATE", *to, "", "0", "5000", *keys))
        assert "CROSSSLOT" in str(leader.call("MIGRATE", *to, "", "0", "5000", *keys, "b"))
        assert leader.call("MIGRATE", *to, "", "0", "5000", *keys) == b"OK"
        assert leader.call("EXISTS", "{a}1", "{a}2") == 0
        assert target.mget("{a}1", "{a}2") == [b"one", b"two"]
        assert leader.call("MIGRATE", *to, "{a}1", "0", "5000") == b"NOKEY"
        assert local_cluster.errors_logged() == []
    reference.close()


def test_a_key_that_moves_to_a_child_while_it_is_sent_is_deleted_there(tmp_path: Path) -> None:
    with (
        LocalCluster(tmp_path, "--cluster-partitions", "1", count=1) as cluster,
        socket.create_server(("127.0.0.1", 0)) as target,
        cluster.nodes[0].raw_client() as client,
    ):
        client.call("SET", "a", "1")
        client.send("MIGRATE", "127.0.0.1", str(target.getsockname()[1]), "a", "0", "60000")
        with target.accept()[0] as link:
            split(cluster, 2)
            link.sendall(b"+OK\r\n+OK\r\n")
            assert client.reply() == b"OK"
        assert client.call("EXISTS", "a") == 0
