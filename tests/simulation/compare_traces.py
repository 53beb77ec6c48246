"""Checks that the compiled and the interpreted simulator give each seed the same trace.

python -m tests.simulation.compare_traces [--seeds A..B] [--seconds 30] [--with FEATURE ...]

Run it in a folder that `tests.simulation.compiled` has built.
"""

import argparse
import multiprocessing
import os
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from respkv.base.compiled import has_compiled_modules
from tests.simulation.features.combined import FEATURES, cluster_of
from tests.simulation.runs import CPU_SECONDS, Result, run_in_fork, seeds_of


def differences(compiled: Result, source: Result) -> list[str]:
    """Describe a seed's violations, and what differs between its two runs."""
    found = [each.failure for each in (compiled, source) if each.failure]
    if compiled.trace != source.trace:
        found.append(f"trace: {compiled.trace} compiled, {source.trace} interpreted")
    for name in sorted(compiled.counts | source.counts):
        counts = compiled.counts.get(name, 0), source.counts.get(name, 0)
        if counts[0] != counts[1]:
            found.append(f"{name}: {counts[0]} compiled, {counts[1]} interpreted")
    return found


def main() -> int:
    """Run each seed in both ways at once; return 1 if any differs or fails."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.compare_traces")
    parser.add_argument("--seed", type=int)
    parser.add_argument("--seeds", default="1..4", help="A..B, both included")
    parser.add_argument("--seconds", type=int, default=30, help="virtual, per seed")
    parser.add_argument("--with", dest="features", nargs="+", choices=FEATURES, default=[])
    arguments = parser.parse_args()
    if not has_compiled_modules():
        parser.error("run this in a folder that `python -m tests.simulation.compiled` has built")
    simulation = partial(cluster_of, features=arguments.features)
    run = partial(run_in_fork, simulation, seconds=arguments.seconds, cpu_seconds=CPU_SECONDS)
    os.environ["RESPKV_COMPILED"] = "no"  # for the worker, which imports everything again
    status = 0
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as interpreted:
        assert not interpreted.submit(has_compiled_modules).result()
        for seed in seeds_of(arguments):
            source = interpreted.submit(run, seed)
            found = differences(run(seed), source.result())
            print(f"seed {seed}:", "\n  ".join(found) or "equal", flush=True)
            status |= bool(found)
    return status


if __name__ == "__main__":
    sys.exit(main())
