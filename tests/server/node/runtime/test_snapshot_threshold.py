"""How much log makes a snapshot due."""

import random
from pathlib import Path

import pytest
import redis

from respkv.base.clock import SeededRng
from respkv.replication.replica.snapshots import threshold
from respkv.replication.replica.snapshots.threshold import auto_log_bytes
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.data.log.small_wal import open_wal
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster

MIB = 1 << 20


@pytest.mark.parametrize(
    ("snapshots", "log_max", "free", "due_at"),
    [
        (0, 4096, 100_000, 128),
        (100, 4096, 100_000, 400),
        (1_000, 4096, 100_000, 1024),  # half of the size at which writes are throttled
        (1_000, 256, 100_000, 128),
        (1_000, 4096, 2_000, 250),  # the next snapshots must still fit
        (1_000, 4096, 1_200, 128),
    ],
)
def test_the_threshold_grows_with_the_snapshots_as_far_as_the_limits_allow(
    snapshots: int, log_max: int, free: int, due_at: int
) -> None:
    disk = FaultyDisk(SeededRng(1))
    disk.capacity = free * MIB
    assert round(auto_log_bytes(snapshots * MIB, open_wal(disk), log_max * MIB) / MIB) == due_at


@pytest.mark.system
def test_only_the_default_threshold_follows_the_size_of_rewritten_values(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:

        def due_at() -> int:
            return int(client.info("persistence")["respkv_snapshot_log_bytes"])

        assert client.config_get("snapshot-log-bytes") == {"snapshot-log-bytes": "134217728"}
        assert due_at() == 64 * MIB
        client.config_set("snapshot-log-bytes", "128mb")
        client.set("key", random.Random(1).randbytes(33 * MIB))
        client.save()
        assert due_at() == 128 * MIB
        client.config_set("snapshot-log-bytes", "auto")
        assert due_at() // MIB == 132
        client.set("other", "small")
        client.save()
        assert due_at() == 64 * MIB


@pytest.mark.slow
def test_the_nodes_of_a_group_take_their_routine_checkpoints_in_turn(monkeypatch) -> None:
    monkeypatch.setattr(threshold, "CHECKPOINT_BYTES_MIN", 2 * MIB)
    with SimulatedReplicatedCluster("--snapshot-log-bytes", "auto") as cluster:
        leader = cluster.leader()
        cluster.advance(2)
        before = [int(node.info("persistence")["aof_rewrites"]) for node in cluster.nodes]
        for number in range(9):  # just over the threshold
            leader.call("SET", f"key:{number}", bytes(240_000))
        counts = []
        for seconds in (1, 1.5, 1.5):
            cluster.advance(seconds)
            now = [int(node.info("persistence")["aof_rewrites"]) for node in cluster.nodes]
            counts.append(sum([new > old for old, new in zip(before, now, strict=True)]))
        assert counts == [1, 2, 3]
