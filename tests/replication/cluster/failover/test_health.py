"""Failure detection, readiness and election logging, in cluster mode and replicated mode."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from respkv.replication.cluster.info_parser import parse_cluster_nodes
from respkv.replication.consensus.progress import IN_FLIGHT_BYTES_MAX
from respkv.tools.admin.health import SECTIONS, cluster_problems, failures_tolerated
from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

INVALIDATE_ALL = [b"invalidate", None]


@pytest.fixture(
    params=[SimulatedCluster, SimulatedReplicatedCluster], ids=["cluster", "replicated"]
)
def nodes(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param() as cluster:
        cluster.advance(0.5)
        yield cluster


def unreachable_from(node: SimulatedNode) -> list[int]:
    listed = parse_cluster_nodes(node.call("RESPKV.CLUSTER", "NODES").decode())
    return [each["port"] for each in listed if not each["up"]]


def readiness(node: SimulatedNode) -> str:
    return node.info("respkv").get("not_ready", "ready")


def leader_first(cluster: SimulatedCluster) -> list[SimulatedNode]:
    """Return the nodes, beginning with the leader of the key `k`."""
    is_replicated = isinstance(cluster, SimulatedReplicatedCluster)
    leader = cluster.leader() if is_replicated else cluster.leader_of(b"k")
    return [leader, *[node for node in cluster.nodes if node is not leader]]


def verdict(answering: list[SimulatedNode]) -> tuple[list[str], int | None]:
    """Return the problems and the failure tolerance that the CLI derives from these nodes."""
    ids = {
        each["port"]: each["id"]
        for each in parse_cluster_nodes(answering[0].call("RESPKV.CLUSTER", "NODES").decode())
    }
    infos = {ids[node.port]: node.info(*SECTIONS) for node in answering}
    found = cluster_problems(infos, {node_id: str(port) for port, node_id in ids.items()})
    return [problem["what"] for problem in found], failures_tolerated(infos)


def subscriber(node: SimulatedNode) -> Client:
    client = node.raw_client()
    assert client.call("SUBSCRIBE", "news") == [b"subscribe", b"news", 1]
    return client


def caching_client(node: SimulatedNode) -> Client:
    client = node.raw_client(resp=3)
    assert client.call("CLIENT", "TRACKING", "ON", "BCAST") == b"OK"
    return client


def timed(cluster: SimulatedCluster, node: SimulatedNode, *argv: str) -> tuple[Any, float]:
    began = cluster.world.now
    return node.call(*argv), (cluster.world.now - began) / 1e6


# --- frozen nodes --------------------------------------------------------------------------------


def test_a_frozen_node_is_unreachable_within_two_seconds_and_reachable_once_it_resumes(
    nodes: SimulatedCluster,
) -> None:
    leader, frozen, other = leader_first(nodes)
    frozen.pause()
    nodes.advance(2)
    assert unreachable_from(leader) == unreachable_from(other) == [frozen.port]
    members = json.loads(leader.call("RESPKV.MEMBERS"))["members"]
    assert sum(member["up"] for member in members) == 2
    assert "its link is open, but it sends nothing" in leader.log_text()
    frozen.resume()
    nodes.advance(0.3)
    assert [unreachable_from(node) for node in nodes.nodes] == [[], [], []]


@pytest.mark.slow
def test_a_node_that_was_frozen_does_not_blame_its_peers(nodes: SimulatedCluster) -> None:
    frozen = leader_first(nodes)[1]
    logged = len(frozen.log_text())
    with subscriber(frozen) as listening:
        frozen.pause()
        nodes.advance(10)
        nodes.resume(frozen)
        nodes.advance(0.5)
        assert "unreachable" not in frozen.log_text()[logged:]
        assert readiness(frozen) == "ready"
        assert listening.call("PING") == [b"pong", b""]


@pytest.mark.slow
def test_nodes_that_share_no_partition_watch_each_other_too() -> None:
    options = "--cluster-partitions", "1", "--cluster-replication-factor", "1"
    with SimulatedCluster(*options, count=7) as cluster:  # five of them store the topology
        cluster.advance(3)
        assert not any(map(unreachable_from, cluster.nodes))
        *others, frozen = cluster.nodes
        for tenths in range(5, 15):  # a short stall is no failure, whenever it begins
            frozen.pause()
            cluster.advance(0.7)
            assert not any(map(unreachable_from, others))
            frozen.resume()
            cluster.advance(tenths / 10)
        frozen.pause()
        cluster.advance(2)
        assert [unreachable_from(node) for node in others] == [[frozen.port]] * 6


@pytest.mark.slow
def test_the_time_until_a_node_is_unreachable_follows_the_election_timeout() -> None:
    with SimulatedReplicatedCluster("--cluster-election-timeout-ms", "3000") as cluster:
        leader, frozen, _ = leader_first(cluster)
        frozen.pause()
        cluster.advance(5)
        assert unreachable_from(leader) == []
        cluster.advance(2)
        assert unreachable_from(leader) == [frozen.port]


def test_commands_for_all_nodes_do_not_wait_for_a_frozen_one() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, frozen, _ = leader_first(cluster)
        frozen.pause()
        assert timed(cluster, leader, "CLIENT", "LIST")[1] < 1.5  # until it is unreachable
        for command in (
            "CLIENT LIST",
            "CLIENT KILL ID 1",
            "CLIENT UNBLOCK 1",
            "CLIENT PAUSE 1",
            "SCRIPT LOAD return",
            f"EVALSHA {'0' * 40} 0",
            "ACL SETUSER alice",
        ):
            assert timed(cluster, leader, *command.split())[1] < 0.2, command


def test_client_kill_reaches_a_frozen_node_when_it_resumes() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, frozen, _ = leader_first(cluster)
        with subscriber(frozen) as listening:
            frozen.pause()
            cluster.advance(2)
            leader.call("CLIENT", "KILL", "TYPE", "pubsub")
            frozen.resume()
            assert listening.reply() == "closed"


def test_flushall_does_not_wait_for_a_frozen_leader() -> None:
    with SimulatedCluster() as cluster:
        frozen, asked, _ = leader_first(cluster)
        frozen.pause()
        reply, seconds = timed(cluster, asked, "FLUSHALL")
        assert reply == "closed"  # the frozen node may have run its part
        assert seconds < 2
        cluster.advance(2)  # the elections end, even after split votes
        reply, seconds = timed(cluster, asked, "FLUSHALL")
        assert reply == b"OK"
        assert seconds < 0.2


# --- nodes without a quorum ----------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("position", [0, 1], ids=["leader", "follower"])
def test_a_node_that_is_cut_off_fails_readiness_and_notifies_subscribers_and_caches(
    nodes: SimulatedCluster, position: int
) -> None:
    node = leader_first(nodes)[position]
    with subscriber(node) as listening, caching_client(node) as caching:
        nodes.cut(node)
        nodes.advance(2.9)
        assert readiness(node) == "no_quorum"
        assert listening.call("PING") == "closed"
        assert caching.call("PING") == INVALIDATE_ALL
    assert node.call("PING") == b"PONG"  # liveness
    assert [readiness(other) for other in nodes.nodes if other is not node] == ["ready"] * 2
    with subscriber(node) as late:
        nodes.advance(1.1)
        assert late.call("PING") == "closed"
    nodes.heal()
    nodes.advance(0.5)
    assert verdict(nodes.nodes) == ([], 1)


@pytest.mark.slow
def test_an_election_while_nobody_publishes_drops_no_client(
    nodes: SimulatedCluster,
) -> None:
    leader, node, _ = leader_first(nodes)
    with subscriber(node) as listening, caching_client(node) as caching:
        leader.pause()
        for _ in range(40):
            nodes.advance(0.1)
            assert readiness(node) == "ready"
        assert listening.call("PING") == [b"pong", b""]
        assert caching.call("PING") == b"PONG"


@pytest.mark.slow
def test_nodes_that_reach_a_majority_stay_ready_while_some_partitions_have_no_quorum() -> None:
    with SimulatedCluster(count=5) as cluster:
        cluster.advance(0.5)
        assert verdict(cluster.nodes) == ([], 1)  # three replicas, however many nodes
        first, second, third, *rest = cluster.nodes
        first.kill()
        second.kill()
        cluster.advance(3)
        assert [readiness(node) for node in (third, *rest)] == ["ready"] * 3
        problems, tolerated = verdict([third, *rest])
        assert "raised alarm no_leader" in problems[0]
        assert tolerated == 0
        third.kill()
        cluster.advance(3)
        assert [readiness(node) for node in rest] == ["no_quorum"] * 2


# --- readiness after a start ---------------------------------------------------------------------


@pytest.mark.slow
def test_a_node_that_starts_without_a_quorum_is_not_ready(nodes: SimulatedCluster) -> None:
    first, second, _ = nodes.nodes
    for node in nodes.nodes:
        node.kill()
    first.launch()
    for _ in range(20):
        nodes.advance(0.1)
        assert readiness(first) in ("loading", "no_leader", "no_quorum")
    assert readiness(first) in ("no_leader", "no_quorum")
    second.launch()
    nodes.advance(3)
    assert readiness(first) == readiness(second) == "ready"


@pytest.mark.slow
def test_a_restarted_node_is_ready_only_after_catching_up(nodes: SimulatedCluster) -> None:
    leader, node, _ = leader_first(nodes)
    node.kill()
    for _ in range(8):  # more than a leader sends before it needs an acknowledgement
        assert leader.call("APPEND", "k", "x" * (IN_FLIGHT_BYTES_MAX // 4)) > 0
    node.machine.sync_us, node.machine.quick_syncs = (400_000, 400_000), 0  # a slow disk
    node.launch()
    nodes.advance(0.02)
    seen = set()
    while (state := readiness(node)) != "ready":
        seen.add(state)
        nodes.advance(0.02)
    assert "catching_up" in seen
    assert node.pipeline("READONLY", "STRLEN k") == [b"OK", 2 * IN_FLIGHT_BYTES_MAX]


# --- health reports and logs ---------------------------------------------------------------------


def test_the_tolerance_counts_only_nodes_that_serve(nodes: SimulatedCluster) -> None:
    first, second, third = nodes.nodes
    assert verdict(nodes.nodes) == ([], 1)
    third.machine.node.alarms.set("clock", "its clock is wrong")
    assert verdict(nodes.nodes) == ([f"{third.port} raised alarm clock: its clock is wrong"], 1)
    third.machine.node.alarms.clear("clock")
    third.machine.node.alarms.set("disk", "its disk hangs", blocks_serving=True)
    assert verdict(nodes.nodes) == ([f"{third.port} raised alarm disk: its disk hangs"], 0)
    assert readiness(third) == "disk"
    third.kill()
    assert verdict([first, second])[1] == 0


def test_a_broken_link_between_two_running_nodes_is_a_problem() -> None:
    with SimulatedReplicatedCluster() as cluster:
        _, first, second = leader_first(cluster)
        cluster._network.network.cut.add((first.machine.id, second.machine.id))
        cluster.advance(2)
        assert verdict(cluster.nodes)[0] == [f"{second.port} cannot reach {first.port}"]


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("pause", "no heartbeat from the leader, node {}"),
        ("kill", "the leader, node {}, is unreach"),
    ],
)
def test_an_election_is_logged_with_its_term_and_cause(fault: str, cause: str) -> None:
    with SimulatedReplicatedCluster() as cluster:
        old, *others = leader_first(cluster)
        assert "partition 0: election for term 1: no leader is known since" in old.log_text()
        getattr(old, fault)()
        cluster.advance(3)
        new, follower = sorted(others, key=lambda node: not node.leads())
        cause = cause.format(f"127.0.0.1:{old.port}")
        assert f"partition 0: election for term 2: {cause}" in new.log_text()
        assert "partition 0: this node is the leader in term 2" in new.log_text()
        assert f"node 127.0.0.1:{new.port} is the leader in term 2" in follower.log_text()


def test_a_leadership_transfer_is_logged_as_such() -> None:
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        node.kill()
        cluster.wait_ready()
        cluster.start(node)
        assert ": leadership transfer from node 127.0.0.1:" in node.log_text()
