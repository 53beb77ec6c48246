"""Runs only the mixed pipelines, from several clients, in replicated mode and under all faults.

python -m tests pipelines [--seed N | --seeds A..B] [--seconds 34]
"""

import sys

from tests.simulation.model.cluster import Cluster
from tests.simulation.runs import run_seeds

SHOWN = (
    *("pipelines checked for holes", "passing refusals in pipelines", "calls refused with BUSY"),
    *("commands behind a busy script", "scripts undone", "batches of a lost leader forwarded"),
)
SHAPES = ((3, 1, 2), (3, 1, 2), (5, 1, 2))
CLIENTS = 6


def pipeline_cluster(seed: int) -> Cluster:
    """Return a replicated group that loses no write, and whose leaders often fail after a script."""
    cluster = Cluster(seed, 0, SHAPES, with_options=False)
    faults = cluster.faults
    faults.aim_at_pipelines()
    faults.long_steps, faults.cuts_after_runs = 20, 30
    cluster.workload.timeouts_ms = (5000, 8000)  # so that the clients see the refusals
    cluster.workload.chunks, cluster.workload.late_chunks = 800, 100
    cluster.clients.clear()
    for _ in range(CLIENTS):
        cluster.add_client(cluster.pipelines)
    return cluster


def main() -> int:
    return run_seeds("tests pipelines", pipeline_cluster, 34, SHOWN)


if __name__ == "__main__":
    sys.exit(main())
