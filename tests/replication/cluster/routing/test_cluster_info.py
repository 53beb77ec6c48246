"""INFO, CLUSTER and `respkv cluster status --json` report the replication state of a cluster."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with SimulatedCluster("--read-consistency", "lease") as three:
        yield three


def fields(text: str) -> dict[str, str]:
    return dict(field.split("=", 1) for field in text.split(","))


def test_followers_are_shown_as_redis_shows_replicas(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    shown = node.info("replication")
    assert (shown["role"], shown["connected_slaves"]) == ("master", "2")
    ports = {fields(shown[f"slave{number}"])["port"] for number in (0, 1)}
    assert ports == {str(other.port) for other in cluster.nodes[1:]}
    assert set(fields(shown["slave0"])) == {"ip", "port", "state", "offset", "lag"}


def offsets(node: SimulatedNode) -> dict[int, int]:
    """Return each node's replication offset from CLUSTER SHARDS, by port."""
    found = {}
    for shard in node.call("CLUSTER", "SHARDS"):
        words = shard[3][0]
        fields = dict(zip(words[::2], words[1::2], strict=True))
        found[fields[b"port"]] = fields[b"replication-offset"]
    return found


def test_cluster_shards_reports_each_nodes_offset(cluster: SimulatedCluster) -> None:
    for node in cluster.nodes:
        for key in cluster.keys_led_by(node, 5):
            assert cluster.at_leader(b"SET", key, b"v") == b"OK"

    def agree() -> bool:  # true once leadership is stable
        own = {
            node.port: int(node.info("replication")["master_repl_offset"]) for node in cluster.nodes
        }
        return all(own.values()) and all(offsets(node) == own for node in cluster.nodes)

    wait_until(agree, lambda: str([offsets(node) for node in cluster.nodes]))


@pytest.mark.slow
def test_info_respkv_counts_terms_entries_and_elections(
    cluster: SimulatedCluster,
) -> None:
    node, *others = cluster.nodes

    def numbers() -> dict[str, int]:
        names = ("term", "elections_started", "commit_index", "applied_index", "partitions_led")
        return {name: int(node.info("respkv")[name]) for name in names}

    before = numbers()
    for key in cluster.keys_led_by(node, 5):
        assert cluster.at_leader(b"SET", key, b"v") == b"OK"
    assert numbers()["commit_index"] >= before["commit_index"] + 5
    wait_until(lambda: numbers()["applied_index"] == numbers()["commit_index"])
    for other in others:
        other.pause()
    wait_until(lambda: numbers()["partitions_led"] == 0)
    assert node.call("CLUSTER", "FAILOVER", "FORCE") == b"OK"
    wait_until(lambda: numbers()["elections_started"] > before["elections_started"])
    cluster.resume(*others)
    assert numbers()["term"] > before["term"]


def test_a_lease_serves_reads_without_a_quorum_round(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    key = cluster.key_led_by(node)
    assert node.call("SET", key, "1") == b"OK"
    wait_until(lambda: node.call("GET", key) == b"1" and int(node.info("respkv")["lease_reads"]))
    assert node.info("respkv")["read_consistency"] == "lease"


def test_leadership_transfers_are_counted(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    cluster.key_led_by(node)
    before = int(node.info("respkv")["transfers"])
    assert cluster.nodes[1].call("CLUSTER", "FAILOVER") == b"OK"
    wait_until(lambda: int(node.info("respkv")["transfers"]) > before)


# --- real processes -------------------------------------------------------------------------------


def lag_of(node: LocalNode, follower: LocalNode) -> tuple[int, int]:
    """Return the follower's lag in entries and in seconds, as `node` reports it."""
    shown = node.info("replication")
    slave = next(
        fields(text)
        for name, text in shown.items()
        if name.startswith("slave") and fields(text)["port"] == str(follower.port)
    )
    return int(shown["master_repl_offset"]) - int(slave["offset"]), int(slave["lag"])


def lag_entries(node: LocalNode) -> list[int]:
    """Return each follower's lag in entries, as `node` reports it."""
    shown = node.info("respkv").items()
    return [int(fields(text)["lag_entries"]) for name, text in shown if "follower_" in name]


@pytest.mark.system
def test_a_paused_follower_is_reported_as_lagging(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, default_timeout=True) as local_cluster:
        node, stopped = local_cluster.nodes[0], local_cluster.nodes[2]
        key = local_cluster.key_led_by(node)
        stopped.pause()
        try:
            assert node.call("SET", key, "v") == b"OK"
            assert lag_of(node, stopped)[0] > 0
            wait_until(lambda: lag_of(node, stopped)[1])
            # Meanwhile the paused node's partitions elect new leaders, whose entries briefly lag on
            # every follower.
            wait_until(lambda: sorted(lag > 0 for lag in lag_entries(node)) == [False, True])
        finally:
            local_cluster.resume(stopped)
        wait_until(lambda: lag_of(node, stopped) == (0, 0))
        assert local_cluster.errors_logged() == []


def pongs(node: LocalNode) -> list[int]:
    """Return the sorted pong times of the three nodes in CLUSTER NODES."""
    return sorted(int(line.split()[5]) for line in node.call("CLUSTER", "NODES").splitlines())


@pytest.mark.system
def test_cluster_nodes_reports_the_last_pong_of_each_peer(local_cluster: LocalCluster) -> None:
    node = local_cluster.nodes[0]
    wait_until(lambda: pongs(node)[1])
    own, *received = pongs(node)
    assert own == 0
    wait_until(lambda: all(later > max(received) for later in pongs(node)[1:]))


@pytest.mark.system
def test_cluster_links_reports_both_directions_and_creation_times(
    local_cluster: LocalCluster,
) -> None:
    node, *others = local_cluster.nodes
    ids = {other.call("CLUSTER", "MYID") for other in others}

    def links() -> list[dict[bytes, bytes]]:
        found = node.call("CLUSTER", "LINKS")
        return [dict(zip(words[::2], words[1::2], strict=True)) for words in found]

    wait_until(lambda: len(links()) == 4)
    for direction in (b"to", b"from"):
        chosen = [link for link in links() if link[b"direction"] == direction]
        assert {link[b"node"] for link in chosen} == ids
    clock = node.info("server")
    since_s = int(clock["server_time_usec"]) // 1_000_000 - int(clock["uptime_in_seconds"])
    assert all(int(link[b"create-time"]) // 1000 >= since_s - 1 for link in links())


@pytest.mark.system
def test_status_reports_each_partition(local_cluster: LocalCluster) -> None:
    node = local_cluster.nodes[0]
    run = subprocess.run(
        [sys.executable, "-m", "respkv", "cluster", "status", "--json", "--port", str(node.port)],
        capture_output=True, text=True, timeout=30, check=True,
    )  # fmt: skip
    partitions = json.loads(run.stdout)["partitions"]
    assert len(partitions) == int(node.info("respkv")["partitions"])
    led = [partition for partition in partitions if partition["role"] == "leader"]
    assert len({partition["leader"] for partition in led}) == 1
    assert all(len(partition["lag"]) == 2 for partition in led)
    assert all(partition["applied"] <= partition["commit"] for partition in partitions)
