"""A node that falls behind the other nodes' compacted logs catches up from snapshots."""

import socket
from pathlib import Path

import pytest

from respkv.data.wire.run import encode_command
from tests.harness.local_cluster import LocalCluster, replies_of
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import wait_for_save

pytestmark = pytest.mark.system


def write(local_cluster: LocalCluster, commands: list[list[bytes]]) -> None:
    """Send the commands to the current leader until all return OK; leadership may be moving."""

    def all_succeed() -> bool:
        address = ("127.0.0.1", local_cluster.leader_of(b"{tag}").port)
        with socket.create_connection(address, WAIT_TIMEOUT_SECONDS) as connection:
            connection.sendall(b"".join(map(encode_command, commands)))
            return replies_of(connection, len(commands)) == [b"OK"] * len(commands)

    wait_until(all_succeed)


def test_a_lagging_node_installs_a_snapshot_and_has_every_key(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", "2") as local_cluster:
        lagging, one, other = local_cluster.nodes
        lagging.kill()
        local_cluster.wait_ready()
        slot = one.call("CLUSTER", "KEYSLOT", "{tag}")
        for number in range(0, 2000, 100):
            write(
                local_cluster,
                [[b"SET", b"{tag}:%d" % n, b"v" * 1000] for n in range(number, number + 100)],
            )
        for node in (one, other):
            assert node.call("BGSAVE") == b"Background saving started"
            wait_for_save(node)
        lagging.start()
        exists = ["EXISTS", *[f"{{tag}}:{n}" for n in range(2000)]]
        wait_until(lambda: lagging.pipeline(["READONLY"], exists)[1] == 2000)
        # The node has saved no snapshot itself, so this one is the leader's.
        wait_until(lambda: b"snapshot_index:0\r\n" not in lagging.call("INFO", "respkv"))
        local_cluster.wait_ready()
        write(local_cluster, [[b"SET", b"{tag}:more", b"v"]])
        one.kill()
        other.kill()
        local_cluster.start(other)
        assert local_cluster.at_leader(b"GET", b"{tag}:more") == b"v"
        leader = local_cluster.leader_of(b"{tag}")
        wait_until(lambda: leader.call("CLUSTER", "COUNTKEYSINSLOT", str(slot)) == 2001)
        assert local_cluster.errors_logged() == []
