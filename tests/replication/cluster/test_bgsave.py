"""Saves in a cluster: one pass over all partitions, and an RDB file with each master's keys."""

import re
import subprocess
from pathlib import Path

import pytest

from respkv.replication.cluster.topology import METADATA
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.reference_programs import reference_server
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import wait_for_save
from tests.replication.cluster.split.splits import request_split, wait_for_split
from tests.tools.migration.first_start.test_rdb_saves import strings_in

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


def fill(cluster: LocalCluster, value: str = "v") -> dict[str, str]:
    data = {f"key:{number}": value for number in range(60)}
    for key in data:
        assert cluster.at_leader(b"SET", key.encode(), value.encode()) == b"OK"
    return data


def file_of(node: LocalNode) -> dict[str, str]:
    return dict(strings_in(node.directory / "dump.rdb"))


def keys_of(node: LocalNode) -> set[str]:
    return {key.decode() for key in node.call("KEYS", "*")}


def test_each_master_saves_its_own_keys_and_restarts_beside_the_file(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as cluster:
        for value in ("old", "new"):
            fill(cluster, value)
            for node in cluster.nodes:
                saved(node)
                assert file_of(node) == dict.fromkeys(keys_of(node), value)
        node = cluster.nodes[0]
        before, last_save = file_of(node), node.call("LASTSAVE")
        assert node.stop() == 0
        cluster.start(node)
        assert (file_of(node), node.call("LASTSAVE")) == (before, last_save)
        (node.directory / "dump.rdb").unlink()
        assert node.pipeline("CONFIG SET save-rdb-file no", "SAVE") == [b"OK"] * 2
        assert not (node.directory / "dump.rdb").exists()


def test_a_save_during_splits_has_the_keys_of_the_children(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, count=1) as cluster:
        data, (node,) = fill(cluster), cluster.nodes
        request_split(cluster, 8)
        for _ in range(6):
            assert node.call("SAVE") == b"OK"
            assert file_of(node) == data
        wait_for_split(cluster, 8)


def test_a_node_without_slots_saves_no_keys(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", "1") as cluster:
        data = fill(cluster)
        assert [node.call("SAVE") for node in cluster.nodes] == [b"OK"] * 3
        assert sorted(map(file_of, cluster.nodes), key=len) == [{}, {}, data]


def test_without_a_quorum_a_save_fails_and_a_shutdown_does_not(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as cluster:
        fill(cluster)
        last, *others = cluster.nodes
        keys = keys_of(last)
        for node in others:
            node.pause()
        assert "ERR" in str(last.call("SAVE"))
        assert not (last.directory / "dump.rdb").exists()
        with last.connect() as connection:
            connection.sendall(b"SHUTDOWN SAVE\r\n")
            assert last.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        for node in others:
            node.kill()
        assert set(file_of(last)) == keys


@pytest.mark.reference
def test_redis_cli_backs_up_the_cluster(local_cluster: LocalCluster, tmp_path: Path) -> None:
    data = fill(local_cluster)
    program = Path(reference_server()).with_name("redis-cli")
    address = f"127.0.0.1:{local_cluster.nodes[0].port}"
    subprocess.run([program, "--cluster", "backup", address, tmp_path], check=True)
    files = list(map(strings_in, tmp_path.glob("*.rdb")))
    assert len(files) == 3
    assert sorted([key for each in files for key in each]) == sorted(data)


def test_sync_serves_no_replica_and_no_backup_whose_slot_map_is_stale(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as cluster:
        fill(cluster)
        node, other, _ = cluster.nodes
        key = cluster.key_led_by(node)
        assert "replica cannot follow" in str(node.call("SYNC"))
        with node.raw_client() as backup:
            backup.call("CLUSTER", "NODES")
            assert other.call("CLUSTER", "FAILOVER") == b"OK"
            wait_until(lambda: f":{other.port}" in str(node.call("GET", key)))
            assert "slots have moved" in str(backup.call("SYNC"))
