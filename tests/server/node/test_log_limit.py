"""`log-bytes-max` bounds the WAL, and stops writes only while checkpoints fail."""

import errno
from contextlib import contextmanager

import pytest

from respkv.testing.simulation.machine import SEGMENT_BYTES
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

VALUE = bytes(SEGMENT_BYTES // 64)
LIMIT = 3 * SEGMENT_BYTES
REFUSAL = "MISCONF The log has grown"


@contextmanager
def failing_checkpoints(node):
    """Let the node's disk refuse to create a checkpoint's manifest."""
    disk = node.machine.disk
    open_file = disk.open

    def refusing(path, create=False):
        if create and "checkpoint-" in path:
            raise OSError(errno.EMFILE, "Too many open files")
        return open_file(path, create)

    disk.open = refusing
    yield
    del disk.open
    node.machine.log.clear()


def repeat_until_refused(cluster, command):
    """Return how often a command has succeeded; it gets a new key each time."""
    for number in range(1000):
        reply = cluster.leader().call(*command(number))
        if isinstance(reply, Exception):
            assert str(reply).startswith(REFUSAL)
            return number
        cluster.advance(0.03)
    raise AssertionError("nothing is refused")


@pytest.mark.slow
@pytest.mark.parametrize("mode", [SimulatedServer, SimulatedReplicatedCluster, SimulatedCluster])
@pytest.mark.parametrize(("limit", "threshold"), [(0, "auto"), (LIMIT, "1gb")])
def test_a_small_limit_refuses_no_write(mode, limit, threshold):
    with mode("--log-bytes-max", f"{limit}", "--snapshot-log-bytes", threshold) as cluster:
        node = cluster.leader_of(b"key") if mode is SimulatedCluster else cluster.leader()
        for _ in range(200):
            assert node.call("SET", "key", VALUE) == b"OK"
            cluster.advance(0.03)
            assert all([each.machine.wal.bytes_held() < LIMIT for each in cluster.nodes])


def test_writes_are_refused_while_checkpoints_fail_and_resume_by_themselves():
    with SimulatedServer("--log-bytes-max", f"{LIMIT}") as cluster:
        node = cluster.leader()
        with failing_checkpoints(node):
            written = repeat_until_refused(cluster, lambda number: ("SET", f"k{number}", VALUE))
            assert written * len(VALUE) > LIMIT // 3
            assert node.pipeline("GET k0", "DEL k0") == [VALUE, 1]
            # Deletions have room of their own, which is limited too.
            assert repeat_until_refused(cluster, lambda _: ("DEL", VALUE)) > 5
        wait_until(lambda: node.call("SET", "more", "1") == b"OK")
        assert node.call("DBSIZE") == written
