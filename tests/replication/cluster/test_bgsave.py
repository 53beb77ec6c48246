"""BGSAVE in a cluster: one pass over all partitions, in one process."""

import re
from pathlib import Path

import pytest

from respkv.replication.cluster.topology import METADATA
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import wait_for_save

pytestmark = pytest.mark.system

PARTITIONS = 8


def saved(node: LocalNode) -> list[int]:
    """Save, and return the partition of each snapshot that the node has taken since its start."""
    assert node.call("BGSAVE") == b"Background saving started"
    wait_for_save(node)
    assert b"rdb_last_bgsave_status:ok" in node.call("INFO", "persistence")
    durable = re.findall(
        r"checkpoint of (?:partition (\d+)|the metadata group) at index \d+ is durable",
        node.log_text(),
    )
    return sorted([int(number or METADATA) for number in durable])


def test_one_save_covers_every_partition_and_the_node_starts_from_it(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", str(PARTITIONS)) as local_cluster:
        for number in range(200):
            key = f"key:{number}"
            assert local_cluster.leader_of(key.encode()).call("SET", key, "v") == b"OK"
        node = local_cluster.nodes[0]
        assert [each for each in saved(node) if each != METADATA] == [*range(PARTITIONS)]
        # A node may receive the topology before its replica of the metadata group has an entry.
        wait_until(lambda: METADATA in saved(node))
        node.kill()
        local_cluster.start(node)
        assert sum(other.call("DBSIZE") for other in local_cluster.nodes) == 200
        assert local_cluster.errors_logged() == []
