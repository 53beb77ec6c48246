"""Runs one seed of a simulation, and the seeds of those beside `python -m tests.simulation`."""

import argparse
import gc
import logging
import os
import time
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from respkv.replica import transaction
from respkv.simulation.faulty_disk import SimulatedCrash
from tests.reports import write_report
from tests.simulation.cluster import Cluster
from tests.simulation.report import Totals


@dataclass
class Result:
    """One seed's run; `failure` is empty when nothing was violated."""

    seed: int
    counts: dict[str, int]
    trace: int
    failure: str


def run_seed(simulation: Callable[[int], Cluster], seed: int, seconds: int) -> Result:
    """Run one seed in this process."""
    gc.disable()  # a tenth of the time; what refers to itself goes between seeds
    gc.collect()
    if not gc.get_freeze_count():
        gc.freeze()  # the modules; later it would keep what is still held of the seed before
    logging.disable(logging.CRITICAL)
    cluster = simulation(seed)
    internal_errors = transaction.internal_errors
    failure = ""
    try:
        cluster.run(seconds)
        if transaction.internal_errors != internal_errors:
            failure = "a command handler failed with an internal error"
    except AssertionError as error:
        failure = f"{type(error).__name__}: {error}"
    except (Exception, SimulatedCrash) as error:
        failure = f"{type(error).__name__}: {error}\n{traceback.format_exc()}"
    finally:
        gc.enable()
    return Result(seed, cluster.world.counts, cluster.world.trace, failure)


def run_seeds(
    name: str, simulation: Callable[[int], Cluster], seconds: int, shown: Sequence[str] = ()
) -> int:
    """Run the seeds asked for; 0 when nothing was violated. `shown`: these counts, or all."""
    parser = argparse.ArgumentParser(prog=f"python -m {name}")
    parser.add_argument("--seed", type=int)
    parser.add_argument("--seeds", default="1..20", help="A..B, both included")
    parser.add_argument(
        "--seconds", type=int, default=seconds, help="virtual seconds for each seed"
    )
    parser.add_argument("--failures", type=int, default=0, help="end after so many; 0: try all")
    parser.add_argument("--minutes", type=float, default=0, help="begin no seed later; 0: try all")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition("..")
    seeds = range(int(first), int(last or first) + 1)
    if arguments.seed is not None:
        seeds = range(arguments.seed, arguments.seed + 1)
    totals = Totals()
    run = partial(run_seed, simulation, seconds=arguments.seconds)
    started = time.monotonic()
    with ProcessPoolExecutor(min(arguments.jobs, len(seeds))) as pool:
        for result in pool.map(run, seeds):
            totals.add(result.counts, result.failure != "")
            if result.failure:
                print(f"seed={result.seed}: {result.failure}", flush=True)
            is_late = 0 < arguments.minutes * 60 < time.monotonic() - started
            if is_late or 0 < arguments.failures <= totals.violations:
                pool.shutdown(cancel_futures=True)
                break
    lines = [*totals.table(shown), totals.summary(arguments.seconds)]
    print("\n".join(lines))
    if arguments.report is not None:
        write_report(arguments.report, parser.prog, "Simulation", ["```", *lines, "```"])
    return 1 if totals.violations else 0
