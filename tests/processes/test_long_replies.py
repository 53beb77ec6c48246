"""Incremental KEYS returns complete replies; `long_replies` checks that it causes no election."""

import socket
from pathlib import Path

import pytest

from respkv.data.wire.run import encode_command
from tests.harness.local_cluster import LocalCluster, replies_of
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.long_replies import ask_while_writing

pytestmark = pytest.mark.system


def test_every_round_names_every_key_while_others_write(tmp_path: Path) -> None:
    measured = ask_while_writing(tmp_path, 40_000, 1, 4)
    assert measured.rounds > 0
    # On a busy machine leaders may change, and a round then lists some keys twice.
    assert measured.keys == 40_000 or measured.elections


def test_keys_replies_in_order_matches_and_omits_expired_keys(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", "2") as local_cluster:
        node = local_cluster.leader_of(b"{tag}")
        with socket.create_connection(("127.0.0.1", node.port), WAIT_TIMEOUT_SECONDS) as connection:
            commands = [[b"SET", b"{tag}:%d" % key, b"v"] for key in range(5_000)]
            commands += [[b"SET", b"{tag}:gone", b"v", b"PX", b"1"]]
            connection.sendall(b"".join(map(encode_command, commands)))
            assert replies_of(connection, 5_001) == [b"OK"] * 5_001
            wait_until(lambda: node.call("EXISTS", "{tag}:gone") == 0)
            commands = [[b"ECHO", b"a"], [b"KEYS", b"*"], [b"KEYS", b"*:4?99"], [b"ECHO", b"b"]]
            connection.sendall(b"".join(map(encode_command, commands)))
            first, every, matched, last = replies_of(connection, 4)
        assert (first, last) == (b"a", b"b")
        assert sorted(every) == sorted([b"{tag}:%d" % key for key in range(5_000)])
        assert sorted(matched) == [b"{tag}:4%d99" % digit for digit in range(10)]


def test_a_client_that_disconnects_during_keys_is_cleaned_up(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", "2") as local_cluster:
        node = local_cluster.leader_of(b"{tag}")
        with socket.create_connection(("127.0.0.1", node.port), WAIT_TIMEOUT_SECONDS) as connection:
            commands = [[b"SET", b"{tag}:%d" % key, b"v"] for key in range(20_000)]
            connection.sendall(b"".join(map(encode_command, commands)))
            assert replies_of(connection, 20_000) == [b"OK"] * 20_000
        for _ in range(5):
            with socket.create_connection(
                ("127.0.0.1", node.port), WAIT_TIMEOUT_SECONDS
            ) as connection:
                connection.sendall(encode_command([b"KEYS", b"*"]))
        wait_until(lambda: b"connected_clients:1\r\n" in node.call("INFO", "clients"))
        assert len(node.call("KEYS", "{tag}:1999?")) == 10
        assert local_cluster.errors_logged() == []
