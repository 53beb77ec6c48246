"""Compares the three-node SET rates of two installed builds, in short alternating bursts.

python -m bench.micro.alternating OLD/bin/respkv NEW/bin/respkv

A shared machine's speed drifts by a fifth within seconds, which hides a change of a few percent from
`python -m bench --baseline`. Here both clusters keep running, and each pair of bursts gives a ratio.
"""

import math
import statistics
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from bench.harness.loads import Load, compiled_load, drive_resp
from bench.harness.processes import Build
from bench.harness.three_nodes import RespkvNodes, cluster_directory, running_nodes
from bench.replicated import ReplicatedNodes

BURST_SECONDS = 0.15
PAIRS = 16  # of bursts, for each load and each start of the clusters
STARTS = 4  # a process's memory layout affects its speed too
CLIENTS = (1, 32, 128)


def _ratios(program: str, clusters: list[RespkvNodes], load: Load) -> list[float]:
    ratios = []
    for number in range(PAIRS):
        order = clusters if number % 2 else clusters[::-1]
        rate = {each: drive_resp(program, each, load, BURST_SECONDS, number).rps for each in order}
        ratios.append(rate[clusters[1]] / rate[clusters[0]])
    return ratios


def _median_with_interval(ratios: list[float]) -> str:
    """Format the median and its 95 % confidence interval. One stalled fsync would ruin a mean."""
    ordered = sorted(ratios)
    outside = max(0, round(len(ordered) / 2 - math.sqrt(len(ordered))) - 1)
    low, high = ordered[outside], ordered[-1 - outside]
    return f"{statistics.median(ordered):.3f} | {low:.3f} to {high:.3f}"


def main() -> None:
    """Print a Markdown table with the ratios."""
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    print("| SETs per second | new / old | 95 % interval |\n|---|--:|--:|")
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as name:
        program = compiled_load(Path(name))
        for mode, kind in (("replicated", ReplicatedNodes), ("cluster", RespkvNodes)):
            ratios: dict[int, list[float]] = {clients: [] for clients in CLIENTS}
            for _ in range(STARTS):
                with ExitStack() as stack:
                    clusters: list[RespkvNodes] = []
                    for path in sys.argv[1:]:
                        home = stack.enter_context(cluster_directory(Path(name)))
                        clusters.append(kind(Build(path, path, False), home))
                        stack.enter_context(running_nodes(clusters[-1]))
                    for clients, found in ratios.items():
                        found += _ratios(program, clusters, Load("set", clients))
            for clients, found in ratios.items():
                print(f"| {mode}, {clients} clients | {_median_with_interval(found)} |", flush=True)


if __name__ == "__main__":
    main()
