"""Copied or rolled-back data directories never erase writes; current ones are accepted."""

import copy
import shutil
from pathlib import Path
from typing import Any

import pytest

from respkv.cli.wal import wal
from respkv.replication.cluster.incarnations import INCARNATIONS_MAX, Position, is_rolled_back
from respkv.server.member.membership.rollback_guard import FILE
from respkv.testing.simulation.faulty_disk import FaultyDisk
from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.local_cluster import LocalCluster
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import cluster_cli, wait_for_log

OLDER_COPY = "is an older copy of the directory"
REPORTED = 1.5  # seconds after which peers know a node's log position


def backup(node: SimulatedNode) -> FaultyDisk:
    return copy.deepcopy(node.machine.disk.after_kill())


def restore(node: SimulatedNode, disk: FaultyDisk) -> None:
    node.kill()
    node.machine.disk = copy.deepcopy(disk)


def call(cluster: SimulatedCluster, *argv: bytes) -> Any:
    if isinstance(cluster, SimulatedReplicatedCluster):
        return cluster.leader().call(*argv)
    return cluster.at_leader(*argv)


def write(cluster: SimulatedCluster, value: bytes) -> None:
    for number in range(8):
        assert call(cluster, b"SET", b"key:%d" % number, value) == b"OK"


def values(cluster: SimulatedCluster) -> set[bytes]:
    return {call(cluster, b"GET", b"key:%d" % number) for number in range(8)}


def accept_loss(cluster: SimulatedCluster) -> None:
    """Follow the advice of the error message."""
    for node in cluster.nodes:
        node.kill()
        node.machine.disk.remove(f"{DIRECTORY}/{FILE}")
    cluster.start(*cluster.nodes)


@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_a_rolled_back_node_stops_and_its_current_directory_is_accepted(
    kind: type[SimulatedCluster],
) -> None:
    with kind() as cluster:
        node = cluster.nodes[0]
        old = backup(node)
        write(cluster, b"new")
        cluster.advance(REPORTED)
        node.kill()
        current = backup(node)
        restore(node, old)
        assert OLDER_COPY in node.launch_until_exit()
        assert values(cluster) == {b"new"}
        restore(node, current)
        cluster.start(node)
        assert values(cluster) == {b"new"}


@pytest.mark.slow
def test_no_number_of_starts_gets_a_rolled_back_node_in() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node, *others = cluster.nodes
        old = backup(node)
        write(cluster, b"new")
        cluster.advance(REPORTED)
        for other in others:
            other.machine.crash(power_loss=False)
        restore(node, old)
        for _ in range(5):  # unobserved by peers, and more starts than the original had
            node.launch()
            cluster.advance(0.3)
            node.kill()
        cluster.start(*others)
        assert OLDER_COPY in node.launch_until_exit()
        for other in others:
            other.kill()
        assert OLDER_COPY in node.launch_until_exit()  # even with no peer left to refuse the node


@pytest.mark.slow
def test_a_node_may_start_more_often_than_its_directory_lists() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.nodes[0]
        write(cluster, b"kept")
        cluster.advance(REPORTED)
        for each in cluster.nodes:
            each.kill()
        for _ in range(INCARNATIONS_MAX + 2):
            node.launch()
            cluster.advance(0.1)
            node.machine.crash(power_loss=True)
        cluster.start(*cluster.nodes)
        assert values(cluster) == {b"kept"}


@pytest.mark.parametrize(
    ("incarnations", "was_refused", "expected"),
    [
        ([(3, "c", 10)], False, False),  # the same incarnation
        ([(3, "c", 10), (4, "d", 50)], True, False),
        ([(3, "c", 10), (4, "d", 49), (5, "e", 900)], False, True),
        ([(2, "b", 5), (3, "fork", 900)], False, True),
        ([(2, "b", 900)], False, True),
        ([(40, "x", 50)], False, False),  # too many starts ago to be listed
        ([(40, "x", 49)], False, True),
        ([(40, "x", 900)], True, True),
    ],
)
def test_the_run_history_distinguishes_a_copy_from_the_original(
    incarnations: list[tuple[int, str, int]], was_refused: bool, expected: bool
) -> None:
    listed = [Position(*each) for each in incarnations]
    assert is_rolled_back(listed, Position(3, "c", 50), was_refused) == expected


@pytest.mark.slow
@pytest.mark.parametrize("is_rebooted", [False, True])
def test_the_only_node_with_acknowledged_writes_stops_and_keeps_them(is_rebooted: bool) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (restored, behind) = cluster.leader(), cluster.followers()
        old = backup(restored)
        behind.kill()
        write(cluster, b"acknowledged")
        if is_rebooted:  # only the file survives, and the kernel has written it back
            cluster.advance(REPORTED)
            leader.machine.disk.open(f"{DIRECTORY}/{FILE}").datasync()
        leader.machine.crash(power_loss=is_rebooted)
        restore(restored, old)
        cluster.start(restored, behind)
        restored.machine.may_exit = True
        for _ in range(2):
            assert "lacks committed entry" in leader.launch_until_exit()
        disk = leader.machine.disk
        files = [disk.open(f"{DIRECTORY}/{name}") for name in disk.names(DIRECTORY)]
        assert any(b"acknowledged" in file.read_at(0, file.size()) for file in files)

        accept_loss(cluster)
        write(cluster, b"later")


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [0, 2])
def test_a_later_snapshot_of_another_history_replaces_no_acknowledged_write(restarts: int) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (restored, behind) = cluster.leader(), cluster.followers()
        old = backup(restored)
        behind.kill()
        write(cluster, b"acknowledged")
        leader.machine.crash(power_loss=False)
        restore(restored, old)
        for _ in range(restarts + 1):  # each start has a new term, and the WAL ends up without any
            restored.kill()
            behind.kill()
            cluster.start(restored, behind)
            for _ in range(3):
                write(cluster, b"other history")
            assert [node.call("SAVE") for node in (restored, behind)] == [b"OK"] * 2
            cluster.advance(1)
        restored.machine.may_exit = True
        for _ in range(2):
            assert "lacks committed entry" in leader.launch_until_exit()
        assert "sending a snapshot" in restored.log_text() + behind.log_text()
        disk = leader.machine.disk
        files = [disk.open(f"{DIRECTORY}/{name}") for name in disk.names(DIRECTORY)]
        content = b"".join([file.read_at(0, file.size()) for file in files])
        assert b"acknowledged" in content


@pytest.mark.slow
def test_a_cluster_is_restored_from_backups_of_different_times() -> None:
    with SimulatedCluster() as cluster:
        backups = []
        for node in cluster.nodes:
            write(cluster, b"%d" % node.port)
            cluster.advance(REPORTED)
            backups.append(backup(node))
        for node, disk in zip(cluster.nodes, backups, strict=True):
            restore(node, disk)
        first, _, last = cluster.nodes
        last.launch()
        assert f"delete the file '{FILE}'" in first.launch_until_exit()
        accept_loss(cluster)
        write(cluster, b"later")


def test_a_follower_that_lost_its_unsynced_tail_catches_up() -> None:
    with SimulatedReplicatedCluster("--appendfsync", "everysec") as cluster:
        leader, (follower, other) = cluster.leader(), cluster.followers()
        follower.machine.log_writer.wait_for_sync = False
        write(cluster, b"new")
        cluster.advance(REPORTED)
        follower.kill()
        follower.machine.disk = follower.machine.disk.durable_image()
        cluster.start(follower)
        other.kill()
        assert leader.call("SET", "needs", "the follower") == b"OK"
        assert follower.call("GET", "key:7") == b"new"


@pytest.mark.slow
@pytest.mark.parametrize("option", ["cluster-peers", "cluster-join"])
def test_a_copy_with_the_addresses_of_another_cluster_stops(option: str) -> None:
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        node.kill()
        del node.machine.options["cluster-peers"]
        node.machine.options[option] = "staging-1:7001 staging-2:7002"
        for _ in range(2):
            assert "the options name only staging-1:7001" in node.launch_until_exit()


def test_a_copy_with_other_peers_stops_although_its_cluster_join_is_unchanged() -> None:
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        node.kill()
        node.machine.options["cluster-join"] = "127.0.0.1:7002"
        node.machine.options["cluster-peers"] = "staging-1:7001 staging-2:7002"
        assert "the options name only staging-1:7001" in node.launch_until_exit()


@pytest.mark.slow
def test_new_peer_addresses_are_accepted_if_one_old_address_is_listed() -> None:
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        for peers in ("a:7001 b:7002 c:7003 127.0.0.1:7002", "a:7001 b:7002 c:7003"):
            node.kill()
            node.machine.options["cluster-peers"] = peers
            cluster.start(node)


@pytest.mark.system
def test_peers_refuse_a_restored_process_until_it_is_replaced(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        node, witness, _ = local_cluster.nodes
        node_id = node.call("CLUSTER", "MYID").decode()
        node.kill()
        shutil.copytree(node.directory, tmp_path / "backup")
        local_cluster.start(node)
        assert local_cluster.at_leader(b"SET", b"key", b"kept") == b"OK"
        node.kill()
        shutil.rmtree(node.directory)
        shutil.copytree(tmp_path / "backup", node.directory)
        for _ in range(3):
            node.launch()
            assert node.process.wait(WAIT_TIMEOUT_SECONDS) == 1
            assert OLDER_COPY in node.log_text().splitlines()[-1]
        assert wal(["salvage", str(node.directory)]) == 1  # the log is undamaged, but useless
        shutil.rmtree(node.directory)
        node.directory.mkdir()
        node.launch()
        wait_for_log(node, f"respkv cluster replace {node_id}")
        wait_until(lambda: cluster_cli(witness, "replace", node_id).returncode == 0)
        assert local_cluster.at_leader(b"GET", b"key") == b"kept"
        assert local_cluster.errors_logged() == []
