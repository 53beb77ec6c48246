"""Runs oversized scripts beside small calls and other writes to the same keys, under all faults.

python -m tests undos [--seed N | --seeds A..B] [--seconds 30]

The clients use every node of a replicated group, a standalone server, or a cluster.
"""

import sys

from tests.simulation.model.cluster import STANDALONE, Cluster
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.oversized_calls import OversizedCalls
from tests.simulation.workloads.script_sources import CALLS_MAX

SHOWN = ("scripts undone", "commands answered as undone", "calls taken back", "calls that fitted")
SHAPES = ((3, 1, 2), (3, 1, 2), STANDALONE, (3, 1, 2), (3, 2, 1))
CLIENTS = 8
SECONDS = 30


def undo_cluster(seed: int) -> Cluster:
    """Return a deployment that loses no write, and has only such clients."""
    cluster = Cluster(seed, 0, [SHAPES[seed % len(SHAPES)]], with_options=False)
    cluster.faults.aim_at_pipelines()
    cluster.faults.limits.script_calls = CALLS_MAX
    cluster.workload.timeouts_ms = (5000, 8000, 8000, 300)  # the last ones give up, and reconnect
    cluster.pipelines = OversizedCalls(cluster)
    cluster.clients.clear()
    for _ in range(CLIENTS):
        cluster.add_client(cluster.pipelines)
    return cluster


def main() -> int:
    return run_seeds("tests undos", undo_cluster, SECONDS, SHOWN)


if __name__ == "__main__":
    sys.exit(main())
