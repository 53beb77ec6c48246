"""python -m tests.simulation.growth [--seed N | --seeds A..B] [--seconds 90]: see `growing.py`."""

import sys

from tests.simulation.model.scaling import GrowingCluster
from tests.simulation.runs import run_seeds

SHOWN = (
    *("orders done", "orders refused", "nodes removed", "copies moved", "leaders"),
    *("snapshots installed", "ok", "failed", "unknown"),
)

if __name__ == "__main__":
    sys.exit(run_seeds("tests.simulation.growth", GrowingCluster, 90, SHOWN))
