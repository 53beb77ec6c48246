"""`respkv cluster replace` with real processes: how a node rejoins after losing its data."""

import json
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import redis

from respkv.replication.cluster.view import BUS_PORT_OFFSET
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import is_loading, node_id, wait_for_log, wipe

pytestmark = pytest.mark.system

REPLACED_BY_SECONDS = 120


def replace(asked: LocalNode, old_id: str, *options: str) -> subprocess.CompletedProcess[str]:
    """Run `respkv cluster replace` against a running node."""
    command = [sys.executable, "-m", "respkv", "cluster", "replace", old_id]
    command += ["--port", str(asked.port), "--timeout", str(REPLACED_BY_SECONDS), *options]
    return subprocess.run(
        command, capture_output=True, text=True, timeout=2 * REPLACED_BY_SECONDS, check=False
    )


def write_keys(local_cluster: LocalCluster, name: str) -> list[bytes]:
    """Write keys in many partitions, each with its name as its value, and return them."""
    keys = [f"{name}:{number}".encode() for number in range(60)]
    for key in keys:
        assert local_cluster.at_leader(b"SET", key, key) == b"OK"
    return keys


def assert_keys_exist(local_cluster: LocalCluster, keys: list[bytes]) -> None:
    for key in keys:
        assert local_cluster.at_leader(b"GET", key) == key


def test_a_wiped_node_comes_back_under_a_new_id_and_counts_again(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        keys = write_keys(local_cluster, "before")
        lost, second, third = local_cluster.nodes
        old_id = node_id(lost)
        wipe(lost)
        lost.launch()
        wait_for_log(lost, f"respkv cluster replace {old_id} --with ")
        assert is_loading(lost)
        local_cluster.nodes = [second, third]
        local_cluster.wait_ready()
        keys += write_keys(local_cluster, "without")
        done = replace(second, old_id, "--json")
        assert done.returncode == 0, done.stderr + lost.log_text() + second.log_text()
        facts = json.loads(done.stdout)
        assert facts["done"] == facts["partitions"] > 0
        local_cluster.nodes = [lost, second, third]
        lost.wait_ready()
        local_cluster.wait_ready()
        assert node_id(lost) == facts["new"] != old_id
        keys += write_keys(local_cluster, "after")
        third.kill()  # the quorum now depends on the replacement node
        local_cluster.wait_ready()
        assert_keys_exist(local_cluster, keys)
        keys += write_keys(local_cluster, "at last")
        local_cluster.start(third)
        for node in local_cluster.nodes:  # the member list also survives a restart
            node.kill()
            node.launch()
        local_cluster.wait_settled()
        assert_keys_exist(local_cluster, keys)
        again = replace(third, old_id)
        assert again.returncode == 0
        assert local_cluster.errors_logged() == []


@pytest.mark.parametrize("damage", ["flipped bit", "zeroed segment"])
def test_a_damaged_log_is_refused_with_recovery_instructions(tmp_path: Path, damage: str) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        keys = write_keys(local_cluster, "before")
        damaged, second, third = local_cluster.nodes
        old_id = node_id(damaged)
        damaged.kill()
        segment = min(damaged.directory.glob("wal-*"))
        data = bytearray(segment.read_bytes())
        data[1000] ^= 4
        segment.write_bytes(data if damage == "flipped bit" else bytes(len(data)))
        damaged.launch()
        damaged.process.wait(30)
        text = damaged.log_text()
        assert str(segment) in text
        assert "at byte" in text
        assert f"respkv cluster replace {old_id}" in text
        salvage = [sys.executable, "-m", "respkv", "wal", "salvage", str(damaged.directory)]
        refused = subprocess.run(
            [*salvage, "--accept-loss"], capture_output=True, text=True, check=False
        )
        assert refused.returncode == 1
        assert "must not lose its Raft state" in refused.stdout
        for advice in (text, refused.stdout):  # with a quorum, and without
            assert "respkv cluster replace" in advice
            assert "respkv restore --from-dir" in advice
        assert "To apply this repair" not in refused.stdout
        damaged.directory.rename(tmp_path / "damaged")
        damaged.launch()
        wait_for_log(damaged, f"respkv cluster replace {old_id} --with ")
        local_cluster.nodes = [second, third]
        local_cluster.wait_ready()
        done = replace(third, old_id)
        assert done.returncode == 0, done.stderr
        assert "done" in done.stdout
        local_cluster.nodes = [damaged, second, third]
        damaged.wait_ready()
        second.kill()
        local_cluster.wait_ready()
        assert_keys_exist(local_cluster, keys)
        assert local_cluster.errors_logged() == []


def test_a_replaced_node_that_comes_back_stops_and_says_why(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        keys = write_keys(local_cluster, "before")
        lost, second, third = local_cluster.nodes
        old_id = node_id(lost)
        lost.kill()
        lost.directory.rename(tmp_path / "old")
        lost.launch()
        wait_for_log(lost, "respkv cluster replace")
        assert replace(second, old_id).returncode == 0
        lost.kill()
        lost.directory.rename(tmp_path / "new")
        (tmp_path / "old").rename(lost.directory)
        for _ in range(2):  # the second start needs no peer
            lost.launch()
            assert lost.process.wait(WAIT_TIMEOUT_SECONDS) == 1
            assert f"{old_id}, which was replaced or removed" in lost.log_text().splitlines()[-1]
        assert lost.log_text().count("reports that this node is no longer a member") == 1
        assert "replaced node id" in second.log_text() + third.log_text()
        local_cluster.nodes = [second, third]
        local_cluster.wait_ready()
        assert_keys_exist(local_cluster, keys)
        local_cluster.nodes = [lost, second, third]
        assert local_cluster.errors_logged() == []


def test_an_impossible_replacement_is_refused_with_the_reason(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        one, two, _ = local_cluster.nodes
        connected = replace(one, node_id(two))
        assert connected.returncode == 1
        assert "is connected; stop it first" in connected.stderr
        unknown = replace(one, "0" * 40)
        assert "no node of this cluster has the id" in unknown.stderr
        with (
            redis.Redis(port=one.port) as client,
            pytest.raises(redis.ResponseError, match="has the id"),
        ):
            client.execute_command("RESPKV.REPLACE", b"\xff", b"\xfe")
        old_id = node_id(two)
        two.kill()
        local_cluster.wait_ready()
        alone = replace(one, old_id)
        assert "is waiting to join" in alone.stderr
        two.launch()
        two.wait_ready()
        assert local_cluster.errors_logged() == []


@pytest.mark.parametrize("moved", ["port", "bus port"])
def test_a_node_that_restarts_elsewhere_is_found_again(tmp_path: Path, moved: str) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        node, *others = local_cluster.nodes
        keys = write_keys(local_cluster, "before")
        node.kill()
        old_port, fresh = node.port, LocalNode(tmp_path / "unused")
        if moved == "port":
            node.port = fresh.port
        else:
            node.bus_port = fresh.bus_port
        node.options = ("--cluster-announce-hostname", "moved.example")
        local_cluster.start(node)
        shown = f"{node_id(node)} 127.0.0.1:{node.port}@{node.bus_port},moved.example"
        for other in others:
            wait_for_log(other, f"node {node_id(node)} is unreachable (127.0.0.1:{old_port})")
            wait_for_log(other, f"node {node_id(node)} is connected (127.0.0.1:{node.port})")
            wait_until(lambda other=other: shown in other.call("CLUSTER", "NODES").decode())
        assert_keys_exist(local_cluster, keys)
        assert local_cluster.errors_logged() == []


def test_two_nodes_that_change_address_find_each_other_through_the_third(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        *moving, third = local_cluster.nodes
        keys = write_keys(local_cluster, "before")
        for node in moving:
            node.kill()
        for node in moving:
            fresh = LocalNode(tmp_path / "unused")
            node.port, node.bus_port = fresh.port, fresh.bus_port
            node.launch()
        for node in moving:
            node.wait_ready()
        local_cluster.wait_ready()
        third.kill()
        local_cluster.wait_ready()  # the two form a quorum only if they reach each other
        assert_keys_exist(local_cluster, keys)
        assert local_cluster.errors_logged() == []


def test_a_changed_announced_address_reaches_all_nodes(tmp_path: Path) -> None:
    """CONFIG SET can change all of these options, as in Redis."""
    with LocalCluster(tmp_path) as local_cluster:
        node, other, _ = local_cluster.nodes
        keys = write_keys(local_cluster, "before")

        def shown(by: LocalNode) -> str:
            lines = by.call("CLUSTER", "NODES").decode().splitlines()
            return next(line.split()[1] for line in lines if line.startswith(node_id(node)))

        before = shown(other)
        changes = ["ip", "127.0.0.9", "port", "7777", "hostname", "new.example"]
        names = [f"cluster-announce-{word}" if at % 2 == 0 else word
                 for at, word in enumerate(changes)]  # fmt: skip
        assert node.call("CONFIG", "SET", *names) == b"OK"
        announced = f"127.0.0.9:7777@{node.bus_port},new.example"
        for each in local_cluster.nodes:
            wait_until(lambda each=each: shown(each) == announced)
        slots = other.call("CLUSTER", "SLOTS")
        assert [b"127.0.0.9", 7777] in [leader[:2] for _, _, leader in slots]
        back = ["cluster-announce-ip", "", "cluster-announce-port", "0"]
        assert node.call("CONFIG", "SET", *back, "cluster-announce-hostname", "") == b"OK"
        for each in local_cluster.nodes:
            wait_until(lambda each=each: shown(each) == before)
        local_cluster.wait_ready()
        assert_keys_exist(local_cluster, keys)
        assert local_cluster.errors_logged() == []


def test_a_node_that_moves_to_another_port_is_found_there(tmp_path: Path) -> None:
    """The peer port follows the client port, and the other nodes connect to the new one."""
    with LocalCluster(tmp_path) as local_cluster:
        node, second, third = local_cluster.nodes
        keys = write_keys(local_cluster, "before")
        node.stop()
        node.port, taken, free = [listening_port(BUS_PORT_OFFSET) for _ in range(3)]
        node.options = ("--cluster-port", "0")
        node.launch()
        node.wait_ready()
        with socket.create_server(("127.0.0.1", taken + BUS_PORT_OFFSET)):
            refusal = node.call("CONFIG", "SET", "port", str(taken))
            assert "Unable to listen on this port" in str(refusal)
        assert node.call("CONFIG", "SET", "port", str(free)) == b"OK"
        node.port, old = free, node.port
        for other in (second, third):
            wait_until(lambda other=other: b":%d@" % old not in other.call("CLUSTER", "NODES"))
        third.kill()
        local_cluster.wait_ready()  # the two form a quorum only if they reach each other
        local_cluster.start(third)
        assert_keys_exist(local_cluster, keys)
        assert local_cluster.errors_logged() == []


def test_a_copied_directory_is_refused_by_peers_of_the_original(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        original, second, third = local_cluster.nodes
        keys = write_keys(local_cluster, "before")
        original.kill()
        copy = LocalNode(tmp_path / "copy")
        copy.peers = original.peers
        shutil.copytree(original.directory, copy.directory, dirs_exist_ok=True)
        local_cluster.start(original)
        try:
            copy.launch()
            wait_for_log(copy, "the peer replied 'copied data directory")
            for node in (second, third):
                wait_for_log(node, "copied data directory")
                assert node.log_text().count("copied data directory") == 1
            local_cluster.wait_ready()
            assert_keys_exist(local_cluster, keys)
        finally:
            copy.kill()
        assert local_cluster.errors_logged() == []


def test_a_node_at_a_new_address_replaces_one_of_five(tmp_path: Path) -> None:
    """Not every node votes in the partition that commits the replacement, but all learn of it."""
    with LocalCluster(tmp_path, count=5) as five:
        keys = write_keys(five, "before")
        *survivors, lost = five.nodes
        old_id = node_id(lost)
        lost.kill()
        new_node = LocalNode(tmp_path / "joining")
        new_node.peers = lost.peers.replace(f":{lost.port}", f":{new_node.port}")
        five.nodes = [*survivors, new_node]
        new_node.launch()
        wait_for_log(new_node, "respkv cluster replace OLD_NODE_ID --with ")
        unnamed = replace(survivors[0], old_id)
        assert "is waiting to join" in unnamed.stderr
        new_id = new_node.log_text().rpartition("--with ")[2].split()[0]
        done = replace(survivors[0], old_id, "--with", new_id)
        assert done.returncode == 0, done.stderr
        new_node.wait_ready()
        five.wait_ready()
        for node in five.nodes:
            lines = node.call("CLUSTER", "NODES").decode().splitlines()
            assert {line.split()[0] for line in lines} == {node_id(each) for each in five.nodes}
        assert_keys_exist(five, keys)
        assert five.errors_logged() == []
