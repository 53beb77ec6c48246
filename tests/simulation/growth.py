"""Simulates scaling out and in: see `model/scaling.py`.

python -m tests.simulation.growth [--seed N | --seeds A..B] [--seconds 90]
"""

import sys

from tests.simulation.model.scaling import ScalingCluster
from tests.simulation.runs import run_seeds

SHOWN = (
    *(
        "admin requests done",
        "admin requests refused",
        "nodes removed",
        "replicas moved",
        "leaders",
    ),
    *("snapshots installed", "ok", "failed", "unknown"),
)

if __name__ == "__main__":
    sys.exit(run_seeds("tests.simulation.growth", ScalingCluster, 90, SHOWN))
