"""Unmodified node-resque and BullMQ, on one node and on a cluster whose leader is killed."""

from pathlib import Path

import pytest

from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.node_client.scripts import run_script

pytestmark = pytest.mark.ecosystem

JAVASCRIPT = Path(__file__).parent / "javascript"
RESQUE, BULLMQ = JAVASCRIPT / "node_resque.mjs", JAVASCRIPT / "bullmq.mjs"


def test_resque_pops_jobs_with_scripts(server: ServerProcess) -> None:
    run_script(RESQUE, "Redis", server.port)


def test_resque_in_a_single_node_cluster(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, count=1) as cluster:
        run_script(RESQUE, "Cluster", cluster.nodes[0].port)
        assert cluster.errors_logged() == []


def test_bullmq(server: ServerProcess) -> None:
    run_script(BULLMQ, server.port)


@pytest.mark.parametrize(
    ("script", "arguments", "slot"), [(RESQUE, ["Cluster"], b"{resque}"), (BULLMQ, [], b"{bull}")]
)
def test_jobs_continue_when_their_leader_is_killed(
    tmp_path: Path, script: Path, arguments: list[str], slot: bytes
) -> None:
    with LocalCluster(tmp_path) as cluster:
        leader = cluster.leader_of(slot)
        other = next(node for node in cluster.nodes if node is not leader)
        run_script(script, *arguments, other.port, leader.process.pid)
        assert cluster.errors_logged() == []
