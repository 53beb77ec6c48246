"""What a shared option is after a restart: the latest change wins, be it CONFIG SET or an edit."""

import re
from collections.abc import Iterator

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.settings.nodes import KINDS, call, replace, restart, values


@pytest.fixture(params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param("--timeout", "100") as cluster:
        yield cluster


def timeouts(cluster: SimulatedCluster) -> list[str]:
    """Return the values once a restarted node has had the time to commit its edits."""
    cluster.wait_settled()
    cluster.advance(1.2)
    return values(cluster, "timeout")


@pytest.mark.slow
def test_nodes_that_were_down_or_are_new_get_the_option(cluster: SimulatedCluster) -> None:
    first, second, last = cluster.nodes
    last.kill()
    wait_until(lambda: call(first, "CONFIG SET timeout 200") == b"OK")
    restart(last)
    assert timeouts(cluster) == ["200"] * 3
    replace(cluster, second)
    wait_until(lambda: values(cluster, "timeout") == ["200"] * 3)


@pytest.mark.slow
def test_an_edit_replaces_a_shared_value_once(cluster: SimulatedCluster) -> None:
    first, second, last = cluster.nodes
    restart(first, timeout="101")
    assert timeouts(cluster) == ["101", "100", "100"]  # nothing is shared yet
    assert call(second, "CONFIG SET timeout 200 maxmemory 1gb") == b"OK"
    restart(*cluster.nodes)
    assert timeouts(cluster) == ["200"] * 3
    restart(last, timeout="300")
    assert timeouts(cluster) == ["300"] * 3
    assert call(first, "RESPKV.CONFIG SHARED") == [b"maxmemory", b"1073741824", b"timeout", b"300"]
    last.kill()
    wait_until(lambda: call(first, "CONFIG SET timeout 400") == b"OK")
    restart(last)
    assert timeouts(cluster) == ["400"] * 3
    assert call(first, "RESPKV.CONFIG RESET timeout") == b"OK"
    assert values(cluster, "timeout") == ["101", "100", "300"]
    assert call(first, "RESPKV.CONFIG SHARED") == [b"maxmemory", b"1073741824"]


@pytest.mark.slow
def test_an_edit_holds_without_a_quorum_and_can_be_taken_back() -> None:
    with SimulatedReplicatedCluster("--timeout", "100") as cluster:
        node = cluster.nodes[0]
        assert call(node, "CONFIG SET timeout 200") == b"OK"
        cluster.cut(node)
        for configured, expected in (("100", "200"), ("300", "300"), ("100", "200")):
            restart(node, timeout=configured)
            assert values(cluster, "timeout") == [expected, "200", "200"]
        cluster.heal()
        assert timeouts(cluster) == ["200"] * 3
        restart(node, timeout=None)
        assert timeouts(cluster) == ["0"] * 3


def test_config_set_directly_after_a_start_wins_over_its_edit() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (node, _) = cluster.leader(), cluster.followers()
        assert call(leader, "CONFIG SET timeout 200") == b"OK"
        restart(node, timeout="300")
        wait_until(lambda: node.open_links() == 2 and leader.open_links() == 2)
        assert call(leader, "CONFIG SET timeout 400") == b"OK"
        assert timeouts(cluster) == ["400"] * 3


def test_an_edit_that_a_crash_repeats_does_not_undo_a_later_change() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (node, _) = cluster.leader(), cluster.followers()
        assert call(leader, "CONFIG SET timeout 200") == b"OK"
        restart(node, timeout="300")
        while not node.machine.node.settings.edit_command():
            cluster.advance(0.001)
        node.kill()
        assert call(leader, "CONFIG SET timeout 400") == b"OK"
        restart(node)
        assert timeouts(cluster) == ["400"] * 3


@pytest.mark.parametrize("stops", [True, False])
def test_config_set_wins_over_an_edit_that_was_not_committed(stops: bool) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (node, _) = cluster.leader(), cluster.followers()
        assert call(leader, "CONFIG SET timeout 200 maxmemory 1gb requirepass old") == b"OK"
        cluster.cut(node)
        restart(node, timeout="300", maxmemory="2gb", requirepass="edited")
        assert call(node, "PING", "edited") == b"PONG"
        if stops:
            node.kill()
        assert call(leader, "CONFIG SET timeout 400 requirepass new", "old") == b"OK"
        cluster.heal(settle=False)
        if stops:
            restart(node)
        wait_until(lambda: call(leader, "CONFIG GET maxmemory", "new")[1] == b"2147483648")
        assert values(cluster, "timeout", "new") == ["400"] * 3
        dropped = re.findall(r"dropped this node's edit of (\S+):", node.log_text())
        assert sorted(dropped) == ["requirepass", "timeout"]
        restart(node)
        cluster.advance(2)
        assert values(cluster, "timeout", "new") == ["400"] * 3


@pytest.mark.slow
def test_snapshots_keep_the_options() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        assert call(leader, "CONFIG SET timeout 200") == b"OK"
        for node in cluster.nodes:
            node.machine.config.set("snapshot-log-bytes", "16kb", "test")
        for _ in range(8):
            assert leader.call("SET", "key", "x" * 8000) == b"OK"
            cluster.advance(0.2)
        for node in cluster.nodes:
            node.machine.life_cycle.persist_settings(b"")
            node.kill()
        restart(*cluster.nodes)
        assert timeouts(cluster) == ["200"] * 3
