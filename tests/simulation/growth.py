"""Adds, drains and removes nodes; the replicas must end up on exactly the intended nodes.

python -m tests growth [--seed N | --seeds A..B] [--seconds 90]
"""

from tests.simulation.model.scaling import ScalingCluster
from tests.simulation.runs import run_seeds

SHOWN = (
    *(
        "admin requests done",
        "admin requests refused",
        "nodes removed",
        "replicas moved",
        "splits",
        "repairs",
        "leaders",
    ),
    *("snapshots installed", "ok", "failed", "unknown"),
)


def main() -> int:
    return run_seeds("tests growth", ScalingCluster, 90, SHOWN)
