"""Loaded scripts survive rolling restarts, and flushed ones do not return."""

from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha1

import pytest

from respkv.data.scripts.cache import EVAL_SCRIPTS_MAX
from respkv.server.member.multiraft.script_exchange import PAGE_SCRIPTS, SOURCES_BYTES
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

OLD, NEW = "return 'old'", "return 'new'"
MODES = [SimulatedReplicatedCluster, pytest.param(SimulatedCluster, marks=pytest.mark.slow)]


@pytest.fixture(params=MODES)
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param() as cluster:
        yield cluster


@pytest.fixture
def group() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster() as group:
        yield group


def name_of(source: str) -> str:
    return sha1(source.encode()).hexdigest()


def cached(node: SimulatedNode) -> int:
    """Return how many scripts a node has; unlike SCRIPT EXISTS, this fetches none."""
    return int(node.info("memory")["number_of_cached_scripts"])


def exists(node: SimulatedNode, *sources: str) -> list[int]:
    return node.call("SCRIPT", "EXISTS", *map(name_of, sources))


def send(cluster: SimulatedCluster, nodes: list[SimulatedNode], *argv: str) -> None:
    """Send a SCRIPT command as clients do: in cluster mode, to each node."""
    for node in nodes if cluster.is_sharded else nodes[:1]:
        assert isinstance(node.call("SCRIPT", *argv), bytes)


def wait_ready(cluster: SimulatedCluster, node: SimulatedNode) -> None:
    """Return within 5 ms of the node's readiness."""

    def is_ready() -> bool:
        cluster.advance(0.005)
        with suppress(ConnectionRefusedError):
            return node.info("respkv")["ready"] == "1"
        return False

    assert any(is_ready() for _ in range(4_000))


def stop(node: SimulatedNode) -> None:
    node.machine.handle(node.machine.shut_down)
    wait_until(lambda: not node.is_running)


def restart(cluster: SimulatedCluster, nodes: list[SimulatedNode], end=stop) -> None:
    for node in nodes:
        end(node)
        node.launch()
        wait_ready(cluster, node)


@pytest.mark.slow
@pytest.mark.parametrize("end", [stop, SimulatedNode.kill])
def test_a_loaded_script_survives_a_rolling_restart(cluster, end) -> None:
    send(cluster, cluster.nodes, "LOAD", OLD)
    restart(cluster, cluster.nodes, end)
    assert [node.call("EVALSHA", name_of(OLD), "0") for node in cluster.nodes] == [b"old"] * 3


@pytest.mark.slow
def test_a_script_that_only_one_node_has_survives_a_rolling_restart(cluster) -> None:
    first = cluster.nodes[0]
    first.pipeline(["EVAL", OLD, "0"], "MULTI", ["SCRIPT", "LOAD", NEW], "EXEC")
    restart(cluster, cluster.nodes)
    assert [exists(node, OLD, NEW) for node in cluster.nodes] == [[1, 1]] * 3


@pytest.mark.slow
def test_a_node_is_ready_only_when_it_has_all_scripts(cluster) -> None:
    last = cluster.nodes[-1]
    sources = [f"return {number}" for number in range(PAGE_SCRIPTS + 1)]
    sources += [f"return {number} --" + " " * SOURCES_BYTES for number in range(5)]
    for node in cluster.nodes[:-1]:  # a transaction is not broadcast
        node.pipeline("MULTI", *[["SCRIPT", "LOAD", source] for source in sources], "EXEC")
    for node in cluster.nodes[:-1]:
        cluster.delay(node, last, 0.1)
    restart(cluster, [last], SimulatedNode.kill)
    assert cached(last) == len(sources)


@pytest.mark.slow
def test_copies_stay_pinned_and_evict_nothing(group) -> None:
    first, second, third = group.nodes
    first.pipeline(["EVAL", NEW, "0"], "MULTI", ["SCRIPT", "LOAD", OLD], "EXEC")
    sources = [f"return {number}" for number in range(EVAL_SCRIPTS_MAX)]
    second.pipeline(*[["EVAL", source, "0"] for source in sources])
    stop(first)
    third.kill()
    assert exists(second, NEW, *sources) == [0] + [1] * len(sources)
    for at in range(0, len(sources), 25):  # without a quorum, the rest of a long one is refused
        second.pipeline(*[["EVAL_RO", f"{source} ", "0"] for source in sources[at : at + 25]])
    assert exists(second, OLD, sources[-1]) == [1, 0]


@pytest.mark.slow
def test_an_added_node_gets_the_scripts(cluster) -> None:
    send(cluster, cluster.nodes, "LOAD", OLD)
    node_id = cluster.start_joining_node()
    cluster.advance(2)
    assert isinstance(cluster.nodes[0].call("RESPKV.MEMBERS", "ADD", node_id), bytes)
    wait_ready(cluster, cluster.nodes[-1])
    assert cached(cluster.nodes[-1]) == 1


def test_a_restarted_node_has_the_loaded_scripts(cluster) -> None:
    send(cluster, cluster.nodes, "LOAD", OLD)
    restart(cluster, cluster.nodes[-1:])
    assert cached(cluster.nodes[-1]) == 1


def test_a_flush_holds_on_a_node_that_was_down(cluster) -> None:
    *others, last = cluster.nodes
    send(cluster, cluster.nodes, "LOAD", OLD)
    stop(last)
    send(cluster, others, "FLUSH")
    cluster.start(last)
    assert [exists(node, OLD) for node in cluster.nodes] == [[0]] * 3


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [0.1, 3], ids=["unnoticed", "noticed"])
def test_a_node_that_has_missed_a_flush_does_not_undo_it(cluster, seconds) -> None:
    *others, last = cluster.nodes
    send(cluster, cluster.nodes, "LOAD", OLD)
    cluster.cut(last)
    flush = cluster.spawn(lambda: send(cluster, others, "FLUSH"))
    cluster.advance(seconds)
    cluster.heal()
    flush.result()
    send(cluster, others, "LOAD", NEW)
    cluster.delay(others[1], others[0], 0.05)  # the stale list arrives first
    restart(cluster, others[:1], SimulatedNode.kill)
    assert exists(others[0], OLD, NEW) == [0, 1]
    restart(cluster, cluster.nodes[::-1])
    assert [exists(node, OLD, NEW) for node in cluster.nodes] == [[0, 1]] * 3


@pytest.mark.slow
def test_a_flush_that_a_frozen_node_runs_late_spares_later_scripts(group) -> None:
    leader, frozen = group.leader(), group.followers()[0]
    leader.call("SCRIPT", "LOAD", OLD)
    frozen.pause()
    group.advance(2)
    leader.call("SCRIPT", "FLUSH")
    leader.call("SCRIPT", "LOAD", NEW)
    group.advance(1)
    group.resume(frozen)
    group.advance(0.5)
    assert [cached(node) for node in group.nodes] == [1] * 3
    assert exists(frozen, OLD, NEW) == [0, 1]


@pytest.mark.slow
@pytest.mark.parametrize("skew_ms", [-200, 200])
def test_a_script_loaded_right_after_a_flush_survives_although_clocks_differ(
    cluster, skew_ms
) -> None:
    cluster.nodes[0].machine.skew_ms = skew_ms
    send(cluster, cluster.nodes, "LOAD", OLD)
    send(cluster, cluster.nodes, "FLUSH")
    send(cluster, cluster.nodes[::-1], "LOAD", NEW)
    restart(cluster, cluster.nodes)
    assert [exists(node, OLD, NEW) for node in cluster.nodes] == [[0, 1]] * 3


def test_a_pipeline_that_flushes_and_loads_leaves_its_script_on_every_node(group) -> None:
    group.nodes[0].call("SCRIPT", "LOAD", OLD)
    group.nodes[0].pipeline("SCRIPT FLUSH", ["SCRIPT", "LOAD", NEW])
    group.advance(0.1)
    assert [cached(node) for node in group.nodes] == [1] * 3
    assert exists(group.nodes[1], OLD, NEW) == [0, 1]


@pytest.mark.slow
def test_in_cluster_mode_a_flush_empties_one_node_also_after_its_restart() -> None:
    with SimulatedCluster() as cluster:
        send(cluster, cluster.nodes, "LOAD", OLD)
        cluster.nodes[0].call("SCRIPT", "FLUSH")
        restart(cluster, cluster.nodes[:1])
        assert [exists(node, OLD) for node in cluster.nodes] == [[0], [1], [1]]


@pytest.mark.parametrize("pings", [0, 1, 100], ids=["alone", "short pipeline", "long pipeline"])
def test_a_confirmed_script_runs_although_its_source_node_fails(group, pings) -> None:
    leader, follower = group.leader(), group.followers()[0]
    source = "return redis.call('RPUSH', KEYS[1], 'job')"
    follower.call("EVAL", source, "1", "queue")
    client = leader.raw_client()
    assert client.pipeline(*["PING"] * pings, ["SCRIPT", "EXISTS", name_of(source)])[-1] == [1]
    follower.kill()
    call = ["EVALSHA", name_of(source), "1", "queue"]
    assert client.pipeline("MULTI", "LPOP queue", call, "EXEC")[-1] == [b"job", 1]


@pytest.mark.parametrize("pings", [0, 1], ids=["alone", "pipeline"])
def test_script_exists_asks_no_peer_about_a_script_that_the_node_has(group, pings) -> None:
    leader, frozen = group.leader(), group.followers()[0]
    leader.call("SCRIPT", "LOAD", OLD)
    client = leader.raw_client()
    frozen.pause()
    client.send_all(*["PING"] * pings, ["SCRIPT", "EXISTS", name_of(OLD)], "SET k 1")
    group.advance(0.1)
    assert leader.call("GET", "k") == b"1"
    assert client.replies(pings + 2)[pings] == [1]
