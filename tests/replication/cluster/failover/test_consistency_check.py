"""The consistency check detects a diverged replica by its snapshots, and repairs it."""

import socket
from pathlib import Path

import pytest

from respkv.base.steps import complete, finish
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.snapshots.checkpoints import KeyspaceCheckpoint, opening_checkpoint
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.snapshot import SnapshotName
from respkv.data.storage.volume import FileSet, Volume
from respkv.data.wire.run import encode_command
from tests.harness.client import InlineClient
from tests.harness.local_cluster import LocalCluster, LocalNode, replies_of
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.tools.backup.tools import restore_into

pytestmark = pytest.mark.system

DIFFERS = "differs from that of most voters"


def test_a_diverged_replica_installs_the_leaders_state(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        key = local_cluster.key_led_by(local_cluster.nodes[0])
        local_cluster.at_leader(b"SET", key, b"right")
        victim = local_cluster.nodes[2]
        wait_until(lambda: read_at_follower(victim, key) == b"right", local_cluster._logs)
        assert victim.call("SAVE") == b"OK"
        victim.stop()
        change_checkpoint(victim.directory, key, b"wrong")
        local_cluster.start(victim)
        assert read_at_follower(victim, key) == b"wrong"

        def is_detected() -> bool:
            local_cluster.at_leader(
                b"SET", b"other{" + key + b"}", b""
            )  # a snapshot needs a new entry
            for node in local_cluster.nodes:
                node.call("SAVE")
            return DIFFERS in victim.log_text()

        wait_until(is_detected, local_cluster._logs)
        wait_until(lambda: read_at_follower(victim, key) == b"right", local_cluster._logs)
        for node in local_cluster.nodes[:2]:
            assert DIFFERS not in node.log_text()
        assert local_cluster.at_leader(b"GET", key) == b"right"

        [kept] = victim.directory.glob("outvoted-snapshot-*")
        with ServerProcess(tmp_path / "restored") as restored:
            restore_into(restored, "--from-dir", kept)
            with InlineClient(restored) as client:
                assert client(f"GET {key.decode()}") == b"wrong"


def read_at_follower(node: LocalNode, key: bytes) -> object:
    """Return the node's local value of a key, whether the node leads or follows."""
    with socket.create_connection(("127.0.0.1", node.port)) as connection:
        connection.sendall(encode_command([b"READONLY"]) + encode_command([b"GET", key]))
        return replies_of(connection, 2)[1]


def change_checkpoint(directory: Path, key: bytes, value: bytes) -> None:
    """Overwrite a string value in the checkpoint that contains the key."""
    volume = Volume(RealFileSystem(), str(directory))
    for path in directory.glob("checkpoint-*"):
        backing = Backing(FileSet(volume, SnapshotName(path.name).partition))
        keyspace = finish(opening_checkpoint(backing, path.name))
        if keyspace.contains(key):
            keyspace.set(key, value)
            complete(KeyspaceCheckpoint(keyspace).writing(path.name))
            volume.close_all()
            return
    raise LookupError(key)
