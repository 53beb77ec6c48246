"""Redirects and slot maps just after a node is killed, or while it shuts down."""

import socket
import time
from pathlib import Path

import pytest

from respkv.data.wire.run import encode_command
from respkv.server.member.multiraft.leadership_transfer import REDIRECTING_QUIET_MS
from tests.harness.local_cluster import LocalCluster, LocalNode, replies_of
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, TimedOut, wait_until

pytestmark = pytest.mark.system

# The survivor needs a few turns to redial the dead node, and may redirect one command in each. If
# it waited for a timer instead, it would redirect hundreds.
SENT_TO_THE_DEAD_MAX = 20


def test_a_survivor_holds_commands_instead_of_sending_them_to_a_dead_node(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-hold-ms", "60000") as local_cluster:
        dead, survivor = local_cluster.nodes[:2]
        key = local_cluster.key_led_by(dead)
        with socket.create_connection(
            ("127.0.0.1", survivor.port), WAIT_TIMEOUT_SECONDS
        ) as connection:
            dead.kill()
            replies = []
            while not replies or f":{dead.port}" in replies[-1]:
                connection.sendall(encode_command([b"SET", key, b"v"]))
                replies.append(str(replies_of(connection, 1)[0]))
        assert len(replies) <= SENT_TO_THE_DEAD_MAX, replies
        assert replies[-1] == "b'OK'" or replies[-1].startswith("MOVED "), replies


def test_a_starting_node_omits_an_unreachable_node_from_its_slot_map(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        dead, starting = local_cluster.nodes[:2]
        dead.kill()
        starting.kill()
        local_cluster.start(starting)
        wait_until(lambda: f":{dead.port}@" not in connected_nodes(starting))
        shown = starting.call("CLUSTER", "SLOTS")
        assert dead.port not in {node[1] for _, _, *nodes in shown for node in nodes}


def connected_nodes(node: LocalNode) -> str:
    lines = node.call("CLUSTER", "NODES").decode().splitlines()
    return "\n".join(line for line in lines if " connected" in line)


def test_a_stopping_node_redirects_clients_and_leaves_the_slot_map(
    tmp_path: Path,
) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        stopping, other = local_cluster.nodes[:2]
        keys = local_cluster.keys_led_by(stopping, 20)
        with socket.create_connection(
            ("127.0.0.1", stopping.port), WAIT_TIMEOUT_SECONDS
        ) as connection:
            connection.sendall(b"PING\r\n")
            assert replies_of(connection, 1) == [b"PONG"]
            quiet_until = time.monotonic() + REDIRECTING_QUIET_MS / 1000
            stopping.process.terminate()
            moved = []
            while len(moved) < 20:
                connection.sendall(encode_command([b"SET", keys[len(moved)], b"v"]))
                try:
                    reply = str(replies_of(connection, 1)[0])
                except ConnectionResetError:
                    reply = "closed"
                if reply == "closed" and time.monotonic() > quiet_until:
                    raise TimedOut(f"the node exited after {len(moved)} redirects")
                assert reply == "b'OK'" or reply.startswith("MOVED "), reply
                if reply.startswith("MOVED "):
                    moved.append(reply)
        assert not any(reply.endswith(f":{stopping.port}") for reply in moved)
        assert stopping.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        wait_until(lambda: f":{stopping.port}@" not in connected_nodes(other))
        ports = {leader[1] for _, _, leader, *_ in other.call("CLUSTER", "SLOTS")}
        assert stopping.port not in ports
        assert local_cluster.errors_logged() == []
