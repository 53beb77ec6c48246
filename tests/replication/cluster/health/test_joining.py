"""The verdict while a node is added."""

import pytest

from respkv.tools.admin.health import SECTIONS
from respkv.tools.admin.survey import Survey
from respkv.tools.admin.verdict import Verdict, judge
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.test_adverse_moves import FOUR, fill, limit_moves, order
from tests.replication.cluster.repair.test_repair import id_of, members

pytestmark = pytest.mark.slow


def verdict_of(cluster: SimulatedCluster, ids: list[str]) -> Verdict:
    infos = {at: node.info(*SECTIONS) for at, node in zip(ids, cluster.nodes, strict=True)}
    return judge(Survey({at: at for at in ids}, infos))


def verdicts_while_adding(cluster: SimulatedCluster) -> list[Verdict]:
    """Add a node with slow moves, and return the verdict of every twentieth of a second."""
    asked = cluster.nodes[0]
    ids = list(map(id_of, cluster.nodes))
    ids.append(cluster.start_joining_node())
    cluster.advance(2)
    order(asked, "ADD", ids[-1])
    wait_until(lambda: cluster.nodes[-1].machine.booted)
    verdicts: list[Verdict] = []
    while members(asked)["moving"]:
        verdicts.append(verdict_of(cluster, ids))
        cluster.advance(0.05)
    cluster.advance(5)
    return [*verdicts, verdict_of(cluster, ids)]


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("mode", [SimulatedCluster, SimulatedReplicatedCluster])
def test_adding_a_node_keeps_the_fault_tolerance_and_names_the_move(mode, seed):
    with mode(*FOUR * (mode is SimulatedCluster), seed=seed) as cluster:
        fill(cluster, size=100_000)
        limit_moves(cluster, 1_000_000)
        verdicts = verdicts_while_adding(cluster)
        assert len(verdicts) > 10
        assert {(each.state, each.failures_tolerated) for each in verdicts} == {("ok", 1)}
        assert verdicts[5].operations[0].startswith("moving the replicas of ")
        assert verdicts[-1].operations == []


def test_a_new_node_does_not_report_the_evictions_in_the_log_that_it_replays():
    with SimulatedCluster(*FOUR, "--maxmemory-policy", "allkeys-lru") as cluster:
        cluster.nodes[0].call("CONFIG", "SET", "maxmemory", "3mb")
        fill(cluster, keys=60, size=100_000)
        cluster.advance(1)
        ids = list(map(id_of, cluster.nodes))
        assert "keys were evicted" in str(verdict_of(cluster, ids).warnings)
        cluster.nodes[0].call("CONFIG", "SET", "maxmemory", "0")
        cluster.advance(35)
        assert not any(each.warnings for each in verdicts_while_adding(cluster))
