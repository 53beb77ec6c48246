"""Bootstrap on simulated nodes: however it is interrupted, it yields one initial cluster."""

from collections.abc import Callable

import pytest

from respkv.base.clock import SeededRng
from respkv.replication.cluster.bootstrap import PROPOSE, Bootstrapper
from respkv.replication.cluster.initial_cluster import COPYSET_PLACEMENT, InitialCluster, Member
from respkv.replication.cluster.join import Answer
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.testing.simulation.faulty_disk import FaultyDisk, SimulatedCrash
from respkv.testing.simulation.machine import DIRECTORY
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.faults import PROFILES
from tests.simulation.model.node import SimulatedNode
from tests.simulation.upgrades import UpgradedCluster

TIMEOUT = 12 * SECOND


def calm_cluster(kind: Callable[[int], Cluster] = Cluster) -> Cluster:
    """Return three nodes with correct clocks, and no faults except those that the test injects."""
    seed = 0
    while (cluster := kind(seed)).size != 3:
        seed += len(PROFILES)  # the other profiles attack each new leader
    cluster.faults.bootstrap_crashes = 0
    for node in cluster.nodes.values():
        node.power_losses = 0
    return cluster


def boot(cluster: Cluster) -> None:
    for node in cluster.nodes.values():
        if not node.alive:
            node.boot()


def run_until(cluster: Cluster, done: Callable[[], bool]) -> None:
    deadline = cluster.world.now + TIMEOUT
    while not done():
        assert cluster.world.now < deadline, [
            node.bootstrap_error for node in cluster.nodes.values()
        ]
        cluster.world.run_until(cluster.world.now + MILLISECOND)


def run_until_bootstrapped(cluster: Cluster) -> None:
    run_until(cluster, lambda: all(node.booted for node in cluster.nodes.values()))


def initial_clusters(cluster: Cluster) -> set[bytes]:
    return {node.announced_cluster for node in cluster.nodes.values()}


def assert_survives_power_loss(cluster: Cluster) -> None:
    """Assert that all nodes return to the same cluster after a power loss."""
    before = initial_clusters(cluster)
    assert len(before) == 1
    for node in cluster.nodes.values():
        node.crash(power_loss=True)
    boot(cluster)
    run_until_bootstrapped(cluster)
    assert initial_clusters(cluster) == before


def disk_operations_of_bootstrap() -> int:
    cluster = calm_cluster()
    boot(cluster)
    run_until_bootstrapped(cluster)
    return min(node.disk.operations for node in cluster.nodes.values())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("number", "power_losses"), [(1, 0), (2, 1000), (3, 0)], ids=["killed", "power lost", "last"]
)
def test_a_crash_at_any_disk_operation_leaves_one_initial_cluster(
    number: int, power_losses: int
) -> None:
    for operation in range(disk_operations_of_bootstrap()):
        cluster = calm_cluster()
        node = cluster.nodes[number]
        node.power_losses = power_losses
        node.disk.crash_at = operation
        boot(cluster)
        run_until_bootstrapped(cluster)
        node.disk.crash_at = -1
        assert_survives_power_loss(cluster)


@pytest.mark.parametrize("seed", range(8))
def test_an_announced_node_id_survives_a_kill_and_then_a_power_loss(seed: int) -> None:
    """A rename that is only in the page cache is not durable yet."""
    operation = 0
    while True:
        disk = FaultyDisk(SeededRng(seed), crash_at=operation)
        try:
            Membership(disk, DIRECTORY)
            return
        except SimulatedCrash:
            disk = disk.after_kill()
        announced_id = Membership(disk, DIRECTORY).node_id
        assert Membership(disk.after_power_loss(), DIRECTORY).node_id == announced_id
        operation += 1


class InterruptedCluster(Cluster):
    """Calls `interrupt` at bootstrap request number `at`."""

    needs_peers = True

    at = -1
    asked = 0
    interrupt: Callable[[InterruptedCluster, SimulatedNode, int], None]

    def ask(
        self,
        requester: SimulatedNode,
        number: int,
        argv: list[bytes],
        on_reply: Callable[[Answer], None],
    ) -> None:
        """Send the request, after injecting the fault if this is the chosen one."""
        self.asked += 1
        if self.asked - 1 == self.at:
            self.interrupt(requester, number)
        super().ask(requester, number, argv, on_reply)


def _cut_request(cluster: InterruptedCluster, requester: SimulatedNode, number: int) -> None:
    _cut(cluster, requester.id, number)


def _cut_reply(cluster: InterruptedCluster, requester: SimulatedNode, number: int) -> None:
    _cut(cluster, number, requester.id)


def _cut(cluster: InterruptedCluster, sender: int, recipient: int) -> None:
    cluster.network.cut.add((sender, recipient))
    cluster.world.after(5 * MILLISECOND, cluster.network.cut.clear)


def _requester_crashes(cluster: InterruptedCluster, requester: SimulatedNode, _: int) -> None:
    cluster.world.after(0, lambda: requester.crash(power_loss=True))


def _responder_crashes(cluster: InterruptedCluster, _: SimulatedNode, number: int) -> None:
    cluster.world.after(
        3 * MILLISECOND, lambda: cluster.nodes[number].crash(power_loss=True)
    )  # the node has replied, or is about to


@pytest.mark.slow
@pytest.mark.parametrize(
    "interrupt", [_cut_request, _cut_reply, _requester_crashes, _responder_crashes]
)
def test_bootstrap_survives_a_fault_at_any_request(
    interrupt: Callable[[InterruptedCluster, SimulatedNode, int], None],
) -> None:
    at, questions = 0, 1
    while at < questions:
        cluster = InterruptedCluster(calm_cluster().world.seed)
        cluster.faults.bootstrap_crashes = 0
        cluster.at, cluster.interrupt = at, interrupt.__get__(cluster)
        boot(cluster)
        run_until_bootstrapped(cluster)
        assert_survives_power_loss(cluster)
        questions = min(cluster.asked, 60)
        at += 1


def membership(node: SimulatedNode) -> Membership:
    return Membership(node.disk, DIRECTORY)


def initial_cluster_of(cluster: Cluster, cluster_id: str) -> InitialCluster:
    members = [
        Member(membership(node).node_id, "127.0.0.1", 7000 + node.id, 17000 + node.id, "")
        for node in cluster.nodes.values()
    ]
    return InitialCluster(cluster_id, cluster.partitions, 3, members)


def test_a_restarted_node_proposes_the_same_initial_cluster() -> None:
    """Otherwise a late first proposal could reach one peer, and a second one the others."""
    nodes = list(calm_cluster().nodes.values())

    def proposal() -> bytes:
        processes = [Bootstrapper(membership(node), node.config) for node in nodes]
        questions = processes[0].round()
        question = next(questions)
        while question[0] != PROPOSE:
            question = questions.send(
                [process.answer(processes[0].command(question), 0) for process in processes]
            )
        return question[1]

    assert proposal() == proposal()


@pytest.mark.slow
def test_nodes_with_different_initial_clusters_never_bootstrap() -> None:
    cluster = calm_cluster()
    for number, cluster_id in ((1, "a"), (2, "a"), (3, "b")):
        membership(cluster.nodes[number]).accept(initial_cluster_of(cluster, cluster_id))
    boot(cluster)
    cluster.world.run_until(TIMEOUT)
    assert not any(node.booted for node in cluster.nodes.values())
    assert "have different initial clusters" in cluster.nodes[1].bootstrap_error


@pytest.mark.slow
def test_a_directory_wiped_before_all_have_confirmed_stops_bootstrap() -> None:
    cluster = calm_cluster()
    initial_cluster = initial_cluster_of(cluster, "a")
    for number in (1, 3):
        membership(cluster.nodes[number]).accept(initial_cluster)
    cluster.nodes[2].disk = FaultyDisk(cluster.nodes[2].rng)
    boot(cluster)
    cluster.world.run_until(TIMEOUT)
    assert not any(node.booted for node in cluster.nodes.values())
    assert "at 127.0.0.1:7002 lost its data directory" in cluster.nodes[1].bootstrap_error
    assert "start all nodes with empty ones" in cluster.nodes[1].bootstrap_error


@pytest.mark.slow
@pytest.mark.parametrize("number", [1, 2, 3])
def test_a_wiped_node_is_refused_and_the_others_continue(number: int) -> None:
    cluster = calm_cluster()
    boot(cluster)
    run_until_bootstrapped(cluster)
    wiped = cluster.nodes[number]
    wiped.wipe()
    cluster.world.run_until(cluster.world.now + TIMEOUT)
    assert not wiped.booted
    assert "respkv cluster replace" in wiped.bootstrap_error
    others = [node for node in cluster.nodes.values() if node is not wiped]
    assert sum(len(node.led) for node in others) == cluster.partitions


def test_founders_of_the_last_release_get_a_placement_that_they_can_compute() -> None:
    cluster = calm_cluster(UpgradedCluster)
    boot(cluster)
    run_until_bootstrapped(cluster)
    (agreed,) = map(InitialCluster.decode, initial_clusters(cluster))
    assert not agreed.databases
    assert agreed.placement_version == COPYSET_PLACEMENT
