"""A replica that holds another state than most is found by its snapshots, and gets the right one."""

import contextlib
import socket
from pathlib import Path

import pytest

from respkv.keyspace.keyspace import Keyspace
from respkv.log.filesystem import RealFileSystem
from respkv.log.snapshot import SnapshotName, SnapshotWriter, read_snapshot
from respkv.wire.run import encode_command
from tests.harness.local_cluster import Trio, TrioProcess, replies_of
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

DIFFERS = "differs from that of most voters"


def test_a_replica_with_another_state_takes_the_leaders(tmp_path: Path) -> None:
    with Trio(tmp_path) as trio:
        key = trio.key_led_by(trio.nodes[0])
        trio.at_leader(b"SET", key, b"right")
        victim = trio.nodes[2]
        wait_until(lambda: read_at_follower(victim, key) == b"right", trio._logs)
        assert victim.call("SAVE") == b"OK"
        victim.stop()
        change_snapshot(victim.directory, key, b"wrong")
        trio.start(victim)
        assert read_at_follower(victim, key) == b"wrong"

        def is_found() -> bool:
            trio.at_leader(b"SET", b"other{" + key + b"}", b"")  # something new for a snapshot
            for node in trio.nodes:
                node.call("SAVE")
            return DIFFERS in victim.log_text()

        wait_until(is_found, trio._logs)
        wait_until(lambda: read_at_follower(victim, key) == b"right", trio._logs)
        for node in trio.nodes[:2]:
            assert DIFFERS not in node.log_text()
        assert trio.at_leader(b"GET", key) == b"right"


def read_at_follower(node: TrioProcess, key: bytes) -> object:
    """Return what a node holds, whether it leads or not."""
    with socket.create_connection(("127.0.0.1", node.port)) as connection:
        connection.sendall(encode_command([b"READONLY"]) + encode_command([b"GET", key]))
        return replies_of(connection, 2)[1]


def change_snapshot(directory: Path, key: bytes, value: bytes) -> None:
    """Write a string's value into the one snapshot that holds it."""
    fs = RealFileSystem()
    for path in directory.glob("snapshot-*"):
        name = SnapshotName(path.name)
        keyspace = Keyspace.load(list(read_snapshot(fs, str(directory), path.name)))
        with contextlib.suppress(KeyError):
            keyspace.databases[0].values[key]
            keyspace.databases[0].values[key] = value
            writer = SnapshotWriter(fs, str(directory), name.partition, name.index, name.term)
            for chunk in keyspace.dump():
                writer.write(chunk)
            writer.finish()
            return
    raise LookupError(key)
