"""Scripts on three real nodes: one runs them, the others hear what they changed."""

import re
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from respkv.wire.run import encode_command
from tests.patience import wait_until
from tests.processes.fault_proxy import FaultProxy
from tests.processes.trio import Trio, TrioProcess, replies_of

FOR_EVER = "while true do end"
PROGRESS = re.compile(r"last=(\d+),commit=(\d+)")


@pytest.fixture(scope="module")
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trio]:
    with Trio(tmp_path_factory.mktemp("trio"), "--busy-reply-threshold", "100") as three:
        yield three
        assert three.faults_logged() == []


def begin(node: TrioProcess, *argv: bytes | str) -> socket.socket:
    """Send a command whose reply nobody waits for."""
    connection = socket.create_connection(("127.0.0.1", node.port))
    words = [word.encode() if isinstance(word, str) else word for word in argv]
    connection.sendall(encode_command(words))
    return connection


def read_everywhere(trio: Trio, key: bytes) -> list[object]:
    """Return what each node has for a key, followers too."""
    found = []
    for node in trio.nodes:
        with begin(node, "READONLY") as connection:
            connection.sendall(encode_command([b"GET", key]))
            found.append(replies_of(connection, 2)[1])
    return found


def test_what_a_script_found_by_chance_is_the_same_everywhere(trio: Trio) -> None:
    key = trio.key_led_by(trio.nodes[0])
    script = (
        "local t = redis.call('TIME') math.randomseed(t[2]) "
        "redis.call('SET', KEYS[1], tostring({}) .. math.random() .. t[2]) "
        "return redis.call('GET', KEYS[1])"
    )
    value = trio.nodes[0].call("EVAL", script, "1", key)
    wait_until(lambda: read_everywhere(trio, key) == [value] * 3)


def test_a_script_that_never_ends_keeps_one_partition_waiting_and_no_other(trio: Trio) -> None:
    leader = trio.nodes[1]
    key, *others = trio.keys_led_by(leader, 9)
    assert leader.call("SET", key, "before") == b"OK"
    with begin(leader, "EVAL", FOR_EVER, "1", key):
        wait_until(lambda: str(leader.call("GET", key)).startswith("BUSY "))
        assert b"OK" in [leader.call("SET", other, "1") for other in others]
        assert trio.leader_of(key, trio.nodes[0]) is leader
        assert leader.call("SCRIPT", "KILL") == b"OK"
    wait_until(lambda: leader.call("GET", key) == b"before")


def test_a_leader_that_dies_with_a_script_takes_nobody_along(trio: Trio) -> None:
    leader = trio.nodes[2]
    key = trio.key_led_by(leader)
    assert leader.call("SET", key, "before") == b"OK"
    with begin(leader, "EVAL", f"redis.call('SET', KEYS[1], 'half') {FOR_EVER}", "1", key):
        wait_until(lambda: str(leader.call("GET", key)).startswith("BUSY "))
        leader.kill()
    assert trio.at_leader(b"GET", key, asked=trio.nodes[0]) == b"before"
    leader.start()
    trio.wait_ready()
    assert trio.at_leader(b"GET", key) == b"before"


def entries_ahead(node: TrioProcess) -> int:
    """Return how many entries a node has in its log that are not committed."""
    info = node.call("INFO", "partitions").decode()
    return sum(int(last) - int(commit) for last, commit in PROGRESS.findall(info))


def test_a_state_that_was_never_committed_is_made_anew(tmp_path: Path) -> None:
    """A leader that is cut off runs a script, whose entry no other node ever takes."""
    proxy = FaultProxy(3)
    try:
        with Trio(tmp_path, proxy=proxy) as trio:
            proxy.node_ids = [node.call("CLUSTER", "MYID") for node in trio.nodes]
            leader, other, _ = trio.nodes
            key = trio.key_led_by(leader)
            proxy.drop_connections()
            assert trio.at_leader(b"SET", key, b"before") == b"OK"
            trio.wait_balanced()  # they elect if the connections take long to open again
            assert trio.leader_of(key) is leader
            proxy.cut((0, 1), (0, 2), (1, 0), (2, 0))
            with begin(leader, "EVAL", "return redis.call('SET', KEYS[1], 'lost')", "1", key):
                wait_until(lambda: entries_ahead(leader) > 0)
                wait_until(lambda: trio.leader_of(key, other) is not leader)
                assert trio.at_leader(b"APPEND", key, b" and after", asked=other) == 16
                proxy.cut()
                wait_until(lambda: read_everywhere(trio, key) == [b"before and after"] * 3)
            assert trio.faults_logged() == []
    finally:
        proxy.close()
