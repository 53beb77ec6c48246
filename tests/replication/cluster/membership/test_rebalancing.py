"""Moving replicas with admin requests: move, rate limit, cancel, rebalance, and redis-cli."""

import contextlib
import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.local_cluster import LocalCluster, LocalNode, replies_of
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import address, cluster_cli, wait_for_log

VALUE = bytes(range(256)) * 4096


@pytest.fixture
def four(tmp_path: Path) -> Iterator[LocalCluster]:
    """Four nodes and one partition with three replicas, so one node holds none."""
    with LocalCluster(tmp_path, "--cluster-partitions", "1", count=4) as nodes:
        yield nodes
        assert nodes.errors_logged() == []


def members(asked: LocalNode) -> dict[str, int]:
    """Return each member's replica count; empty until the topology is stored and nothing moves."""
    reply = json.loads(asked.call("RESPKV.MEMBERS"))
    is_settled = reply["version"] and not reply["moving"]
    return {each["address"]: each["copies"] for each in reply["members"] if is_settled}


def run_ok(asked: LocalNode, *words: str) -> str:
    result = cluster_cli(asked, *words)
    assert result.returncode == 0, result.stderr
    return result.stdout


def has_open_snapshot(node: LocalNode) -> bool:
    for descriptor in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # closed meanwhile
            if descriptor.readlink().name.startswith("snapshot-"):
                return True
    return False


def limit(nodes: LocalCluster, bytes_per_second: int) -> None:
    for node in nodes.nodes:
        limited = node.call("CONFIG", "SET", "cluster-move-bytes-per-second", str(bytes_per_second))
        assert limited == b"OK"


@pytest.mark.system
def test_a_cancelled_move_stops_sending_to_an_unresponsive_node(four: LocalCluster) -> None:
    replicas = members(four.nodes[0])
    (empty,) = [node for node in four.nodes if not replicas[address(node)]]
    leader = four.leader_of(b"key")
    assert four.at_leader(b"SET", b"key", VALUE) == b"OK"
    assert leader.call("SAVE") == b"OK"
    limit(four, 1_000)
    run_ok(leader, "move", "0", "--to", address(empty), "--no-wait")
    wait_until(lambda: any(map(has_open_snapshot, four.nodes)))
    empty.kill()
    run_ok(leader, "cancel")
    wait_until(lambda: not any(map(has_open_snapshot, four.running())))


@pytest.mark.system
def test_a_move_obeys_the_rate_limit_and_rebalance_reverts_it(four: LocalCluster) -> None:
    first = four.nodes[0]
    before = members(first)
    (empty,) = [node for node, replicas in before.items() if not replicas]
    for number in range(8):
        assert four.at_leader(b"SET", b"key:%d" % number, b"%d" % number + VALUE) == b"OK"
    assert four.leader_of(b"key").call("SAVE") == b"OK"

    limit(four, 1_000)
    assert f"0 to {empty}" in run_ok(first, "move", "0", "--to", empty, "--no-wait")
    unfinished = cluster_cli(first, "move", "0", "--to", empty, "--timeout", "2")
    assert "the operation continues in the background" in unfinished.stderr
    run_ok(first, "cancel")
    wait_until(lambda: members(first) == before)

    limit(four, 2_000_000)
    assert " MB/s, about " in run_ok(first, "move", "0", "--to", empty)
    moved = members(first)
    assert moved[empty] == 1
    assert sum(moved.values()) == 3

    limit(four, 0)
    assert "moving 1 partition," in run_ok(first, "rebalance", "--dry-run")
    assert members(first) == moved
    run_ok(first, "rebalance")
    assert members(first) == before
    assert four.at_leader(b"GET", b"key:7") == b"7" + VALUE


@pytest.mark.system
def test_admin_requests_are_refused_in_transactions_and_scripts(four: LocalCluster) -> None:
    first, other, *_ = four.nodes
    for words in (
        ("RESPKV.MEMBERS", "DRAIN", address(other)),
        ("RESPKV.REPLACE", address(other), "new"),
        ("CLUSTER", "FORGET", address(other)),
        ("CLUSTER", "MEET", "127.0.0.1", str(other.port)),
    ):
        with socket.create_connection(("127.0.0.1", first.port), WAIT_TIMEOUT_SECONDS) as client:
            client.sendall(f"MULTI\r\n{' '.join(words)}\r\nEXEC\r\n".encode())
            assert str(replies_of(client, 3)[1]) == "ERR Command not allowed inside a transaction"
        called = first.call("EVAL", "return redis.call(unpack(ARGV))", "0", *words)
        assert "from script" in str(called)
    assert "no problems found: 4 nodes" in run_ok(first, "check")


@pytest.mark.reference
def test_redis_cli_adds_and_removes_a_node_and_moves_no_slot(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        first, second, _ = local_cluster.nodes
        assert local_cluster.at_leader(b"SET", b"key", b"kept") == b"OK"
        ids = [node.call("CLUSTER", "MYID").decode() for node in local_cluster.nodes]
        slots = first.led_slots()
        for words in (
            f"reshard {address(first)} --cluster-from {ids[0]} --cluster-to {ids[1]} "
            "--cluster-slots 1 --cluster-yes",
            f"rebalance {address(first)} --cluster-weight {ids[0]}=9",
        ):
            command = ["redis-cli", "--cluster", *words.split()]
            tried = subprocess.run(command, capture_output=True, timeout=WAIT_TIMEOUT_SECONDS)
            assert tried.returncode != 0
            assert b"respkv cluster rebalance" in tried.stdout + tried.stderr
        assert first.led_slots() == slots

        new_node = LocalNode(tmp_path / "new", "--cluster-join", address(first))
        local_cluster.nodes.append(new_node)
        new_node.launch()
        wait_for_log(new_node, "respkv cluster add")
        wait_until(lambda: first.call("CLUSTER", "MEET", "127.0.0.1", str(new_node.port)) == b"OK")
        wait_until(lambda: len(members(first)) == 4)
        wait_until(lambda: first.call("CLUSTER", "FORGET", ids[1]) == b"OK")
        assert second.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        assert local_cluster.at_leader(b"GET", b"key") == b"kept"
        assert local_cluster.errors_logged() == []
