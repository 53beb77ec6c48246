"""No node serves a cluster's data without a password while the other nodes require one."""

import itertools
from contextlib import ExitStack
from pathlib import Path

import pytest

from respkv.replication.cluster.authentication import (
    ACL,
    OPEN,
    OPEN_BY_FILE,
    REQUIREPASS,
    SHARED,
    join_refusal,
)
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.harness.client import InlineClient
from tests.harness.local_cluster import SECRET
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import address, cluster_cli

KINDS = [SimulatedCluster, SimulatedReplicatedCluster]


def restart(node: SimulatedNode, password: str, *, empty: bool = False) -> None:
    node.kill()
    if empty:
        node.machine.disk = FaultyDisk(node.machine.rng)
    node.machine.options["requirepass"] = password
    node.launch()


def shake_hands(cluster: SimulatedCluster) -> None:
    """Deliver the introductions, which simulated links do not carry."""
    cluster.advance(1)
    for dialer, acceptor in itertools.permutations(
        [n.machine.member for n in cluster.running()], 2
    ):
        acceptor.gossip._handle_introduction(
            dialer.membership.node_id, dialer.gossip._introduction(), b"", ""
        )
    cluster.advance(1)


def waiting(member: SimulatedNode, password: str) -> bool:
    return b'"waiting": []' not in member.pipeline(f"AUTH {password}", "RESPKV.MEMBERS")[1]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("option", ["cluster-peers", "cluster-join"])
def test_a_node_cannot_ask_to_join_until_it_has_a_password(
    kind: type[SimulatedCluster], option: str
) -> None:
    with kind() as cluster:
        new, *members = cluster.nodes
        for member in members:
            assert member.call("RESPKV.CONFIG", "LOCAL", "requirepass", "secret") == b"OK"
        new.machine.options[option] = new.machine.options.pop("cluster-peers")
        restart(new, "", empty=True)
        cluster.advance(2)
        assert "Start it with --requirepass" in new.machine.bootstrap_error
        assert not waiting(members[0], "secret")
        restart(new, "one of its own")
        wait_until(lambda: waiting(members[0], "secret"))


@pytest.mark.parametrize("open_node", range(3))
def test_bootstrap_fails_if_only_one_node_has_no_password(open_node: int) -> None:
    with SimulatedCluster() as cluster:
        for number, node in enumerate(cluster.nodes):
            restart(node, "" if number == open_node else "secret", empty=True)
        cluster.advance(2)
        for node in cluster.nodes:
            assert "Set requirepass on all nodes" in node.machine.bootstrap_error
        restart(cluster.nodes[open_node], "secret")
        wait_until(lambda: all(node.machine.booted for node in cluster.nodes))


@pytest.mark.parametrize(
    ("own", "theirs", "joins"),
    [
        (OPEN, ACL, True),  # it learns the users before it serves
        (OPEN, SHARED, True),
        (OPEN_BY_FILE, SHARED, False),
        (ACL, REQUIREPASS, True),
        (OPEN_BY_FILE, OPEN, True),
        (OPEN_BY_FILE, ACL, False),
        (OPEN_BY_FILE, REQUIREPASS, False),
    ],
)
def test_users_count_as_a_password(own: bytes, theirs: bytes, joins: bool) -> None:
    assert (join_refusal(own, {"h:1": theirs}) == "") == joins


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_a_password_is_introduced_and_changed_node_by_node_but_not_lost(
    kind: type[SimulatedCluster],
) -> None:
    with kind() as cluster:
        first, second, last = cluster.nodes
        restart(first, "old")
        shake_hands(cluster)
        restart(last, "")  # the rolling change has not reached this node yet
        shake_hands(cluster)
        assert "set requirepass" in last.info()["alarm_no_password"]
        for node, password in ((second, "old"), (last, "old"), (first, "new"), (second, "new")):
            restart(node, password)
            shake_hands(cluster)
            assert node.pipeline(f"AUTH {password}", "PING") == [b"OK", b"PONG"]
        last.kill()
        last.machine.options["requirepass"] = ""
        for _ in range(2):
            assert "Start it with --requirepass" in last.launch_until_exit()


@pytest.mark.system
def test_a_grown_server_keeps_its_password_until_it_is_removed_on_purpose(tmp_path: Path) -> None:
    login = ("--password", "secret")
    with ServerProcess(tmp_path / "first", "--requirepass", "secret", *SECRET) as first:
        assert cluster_cli(first, "grow", *login).returncode == 0
        joining = ("--cluster-join", address(first), *SECRET)
        second = ServerProcess(tmp_path / "second", *joining)
        with ExitStack() as stack:
            second.launch()
            stack.push(second)
            wait_until(lambda: "Start it with --requirepass" in second.log.read_text())
            assert cluster_cli(first, "add", address(second), *login).returncode != 0

            def relaunch(*options: str) -> None:
                second.stop()
                second.options = (*joining, *options)
                second.launch()

            relaunch("--requirepass", "secret")
            wait_until(lambda: cluster_cli(first, "add", address(second), *login).returncode == 0)
            relaunch()
            assert second.process.wait(WAIT_TIMEOUT_SECONDS) == 1
            assert "CONFIG SET requirepass ''" in second.log.read_text()

            relaunch("--requirepass", "secret")
            second.wait_ready()
            with InlineClient(second, "default secret") as talk:
                wait_until(lambda: talk('CONFIG SET requirepass ""') == b"OK")
            relaunch()
            second.wait_ready()
