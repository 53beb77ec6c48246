"""When replicas take checkpoints, how long a leader keeps its log, and when digests are compared."""

import re

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster


def write(cluster, leader, count, keys=10, size=2_000):
    for number in range(count):
        assert leader.call("SET", f"key:{number % keys}", f"{number:{size}}") == b"OK"
    cluster.advance(1)


def installed(node):
    return node.machine.snapshot_managers[0].installed


@pytest.mark.slow
def test_a_leader_keeps_its_log_for_a_follower_that_lags():
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "64kb") as cluster:
        leader, (slow, other) = cluster.leader(), cluster.followers()
        slow.hang_disk(2)
        write(cluster, leader, 50)
        assert other.machine.partitions[0].snapshot_index > 0
        assert leader.machine.partitions[0].snapshot_index == 0
        cluster.advance(2)
        assert leader.machine.partitions[0].snapshot_index > 0
        assert (int(slow.call("GET", "key:9")), installed(slow)) == (49, 0)


@pytest.mark.slow
def test_a_follower_that_was_down_while_a_backlog_drained_catches_up_from_the_log():
    # The server's default: the harness' own threshold is below the size of this backlog.
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "auto") as cluster:
        leader, absent = cluster.leader(), cluster.followers()[0]
        absent.kill()
        write(cluster, leader, 60, keys=60, size=500_000)
        assert leader.call("DEL", *[f"key:{number}" for number in range(10, 60)]) == 50
        cluster.advance(10)
        cluster.delay(leader, absent, 0.3)
        absent.launch()
        cluster.advance(15)
        assert (absent.call("DBSIZE"), installed(absent)) == (10, 0)


@pytest.mark.slow
def test_a_follower_that_is_down_does_not_let_the_log_grow():
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "64kb") as cluster:
        leader, absent = cluster.leader(), cluster.followers()[0]
        absent.kill()
        write(cluster, leader, 200)
        cluster.advance(1)
        assert int(leader.info()["aof_current_size"]) < 100_000
        assert not [name for name in leader.machine.disk.names("data") if "snapshot" in name]
        cluster.start(absent)
        cluster.advance(2)
        assert (int(absent.call("GET", "key:9")), installed(absent)) == (199, 1)


@pytest.mark.slow
def test_replicas_with_more_data_compare_digests_less_often_than_they_save():
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "512kb") as cluster:
        leader = cluster.leader()
        write(cluster, leader, 12, keys=12, size=100_000)
        seen = [len(node.log_text()) for node in cluster.nodes]
        for _ in range(24):
            write(cluster, leader, 6, size=100_000)
        digests = [
            set(re.findall(r"partition 0 at index (\d+) .* digest (\w+)", node.log_text()[start:]))
            for node, start in zip(cluster.nodes, seen, strict=True)
        ]
        assert set.intersection(*digests)
        assert max(map(len, digests)) <= 4 < 16 <= int(leader.info()["rdb_saves"])


@pytest.mark.slow
def test_an_idle_node_frees_the_files_of_deleted_data():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        write(cluster, leader, 100, keys=100)
        assert leader.call("SAVE") == b"OK"
        assert leader.call("DEL", *leader.call("KEYS", "*")) == 100
        cluster.advance(3)
        for node in cluster.nodes:
            assert not [name for name in node.machine.disk.names("data") if "records-0-" in name]


@pytest.mark.slow
def test_an_idle_node_frees_the_files_of_deleted_large_values():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        assert leader.call("RPUSH", "list", *map(str, range(17_000))) == 17_000
        assert leader.call("SAVE") == b"OK"
        assert int(leader.info("storage")["disk_live_bytes"]) > 100_000
        assert leader.call("DEL", "list") == 1
        assert int(leader.info("storage")["disk_live_bytes"]) < 1_000
        cluster.advance(3)
        assert not [name for name in leader.machine.disk.names("data") if "value-" in name]


def test_bgsave_is_accepted_during_an_automatic_checkpoint():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        write(cluster, leader, 20)
        leader.hang_disk(0.5)
        leader.machine.config.set("snapshot-log-bytes", "16kb", "test")
        cluster.advance(0.2)
        assert leader.info()["rdb_bgsave_in_progress"] == "1"
        assert leader.call("BGSAVE") == b"Background saving started"
        cluster.advance(2)
        assert leader.info()["rdb_saves"] == "2"


def test_a_restart_removes_an_older_snapshot_that_a_crash_has_left():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        write(cluster, leader, 3)
        assert leader.call("SAVE") == b"OK"
        leader.kill()
        leader.machine.disk.open("data/snapshot-0-0000000000000001-1", create=True)
        cluster.start(leader)
        assert not [name for name in leader.machine.disk.names("data") if "snapshot" in name]
