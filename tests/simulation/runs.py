"""Runs the seeds of a simulation in worker processes, and sums their counters."""

import argparse
import faulthandler
import gc
import logging
import os
import pickle
import signal
import sys
import time
import traceback
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol

from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.execution import call
from respkv.testing.simulation.faulty_disk import SimulatedCrash
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.harness.reports import commit, write_report
from tests.simulation.model.cluster import HEAL_SECONDS
from tests.simulation.model.commands import observed_writes
from tests.simulation.model.faults import profile_of
from tests.simulation.report import Totals

IGNORE_INTERRUPT = (signal.SIGINT, signal.SIG_IGN)  # in the worker processes
CPU_SECONDS = 300  # for one seed; one that takes longer counts as hung


class Simulation(Protocol):
    """The nodes, clients and checks of one seed."""

    world: World

    def run(self, seconds: int) -> None:
        """Run for about this much virtual time; raise an AssertionError at a violation."""

    def before_write(self, keyspace: Keyspace, argv: Argv) -> None:
        """See a write at the beginning of its handler."""


@dataclass
class Result:
    """The result of one seed; `failure` is empty if there was no violation."""

    seed: int
    counts: dict[str, int]
    trace: int
    failure: str


def run_seed(simulation: Callable[[int], Simulation], seed: int, seconds: int) -> Result:
    """Run one seed in this process."""
    if not gc.get_freeze_count():
        gc.collect()
        gc.freeze()  # only the modules; a later freeze would retain the previous seed's objects
    gc.disable()  # saves a tenth of the time; cycles are collected after each seed
    logging.disable(logging.CRITICAL)
    try:
        return _result_of(simulation, seed, seconds)
    finally:
        gc.collect()
        gc.enable()
        logging.disable(logging.NOTSET)  # other tests may run in this process next


def run_in_fork(
    simulation: Callable[[int], Simulation], seed: int, seconds: int, cpu_seconds: float
) -> Result:
    """Run one seed in a fork, which the kernel ends at the CPU bound, also inside compiled code."""
    read_end, write_end = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            faulthandler.register(signal.SIGPROF, 2, chain=True)  # prints where it was
            signal.setitimer(signal.ITIMER_PROF, cpu_seconds)
            gc.disable()
            logging.disable(logging.CRITICAL)
            with open(write_end, "wb") as pipe:
                pickle.dump(_result_of(simulation, seed, seconds), pipe)
            os._exit(0)
        finally:
            traceback.print_exc()
            os._exit(1)
    os.close(write_end)
    with open(read_end, "rb") as pipe:
        pickled = pipe.read()
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if code == -signal.SIGPROF:
        return Result(seed, {}, 0, f"the seed has not ended after {cpu_seconds:g} s of CPU time")
    return Result(seed, {}, 0, f"the process exited with {code}") if code else pickle.loads(pickled)


def _result_of(simulation: Callable[[int], Simulation], seed: int, seconds: int) -> Result:
    cluster = simulation(seed)
    internal_errors = call.internal_errors
    failure = ""
    try:
        with observed_writes(cluster.before_write):
            cluster.run(seconds)
        if call.internal_errors != internal_errors:
            failure = "a command handler failed with an internal error"
    except Violation as error:
        failure = f"{type(error).__name__}: {error}"
    except (Exception, SimulatedCrash) as error:
        failure = f"{type(error).__name__}: {error}\n{traceback.format_exc()}"
    return Result(seed, cluster.world.counts, cluster.world.trace, failure)


def _run_length(text: str) -> int:
    """Parse --seconds. A run without time to heal would report false violations."""
    if int(text) <= HEAL_SECONDS:
        raise argparse.ArgumentTypeError(f"use more than {HEAL_SECONDS}: healing takes that long")
    return int(text)


def parser_of(name: str, seconds: int) -> argparse.ArgumentParser:
    """Return a parser of the options that all simulations share."""
    parser = argparse.ArgumentParser(prog=f"python -m {name}")
    parser.add_argument("--seed", type=int)
    parser.add_argument("--seeds", default="1..20", help="A..B, both included")
    parser.add_argument("--seconds", type=_run_length, default=seconds, help="virtual, per seed")
    parser.add_argument("--cpu-seconds", type=float, default=CPU_SECONDS, help="bound, per seed")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    parser.add_argument("--minutes", type=float, default=0, help="time limit; 0: run all seeds")
    parser.add_argument("--failures", type=int, default=0, help="stop after this many; 0: no limit")
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    parser.set_defaults(command=parser.prog)
    return parser


def seeds_of(arguments: argparse.Namespace) -> list[int]:
    """Return the seeds that the options select."""
    if arguments.seed is not None:
        return [arguments.seed]
    first, _, last = arguments.seeds.partition("..")
    return list(range(int(first), int(last or first) + 1))


def _results(run: Callable[[int], Result], seeds: list[int], jobs: int) -> Generator[Result]:
    """Yield results in seed order."""
    workers = max(1, min(jobs, len(seeds)))
    pool = ProcessPoolExecutor(workers, None, signal.signal, IGNORE_INTERRUPT)
    try:
        if workers == 1:  # `map` queues seeds ahead, and they cannot be cancelled after a failure
            yield from (pool.submit(run, seed).result() for seed in seeds)
        else:
            yield from pool.map(run, seeds)
    finally:
        pool.shutdown(cancel_futures=True)


def add_up(
    simulation: Callable[[int], Simulation],
    seeds: list[int],
    arguments: argparse.Namespace,
    kind_of: Callable[[int], str] = profile_of,
) -> Totals:
    """Run seeds until all are done, --minutes or --failures is reached, or Ctrl-C is pressed."""
    totals = Totals()
    run = partial(
        run_in_fork, simulation, seconds=arguments.seconds, cpu_seconds=arguments.cpu_seconds
    )
    started = time.monotonic()
    with suppress(KeyboardInterrupt), closing(_results(run, seeds, arguments.jobs)) as results:
        for result in results:
            totals.add(result.counts, result.failure != "")
            if result.failure:
                print(
                    f"seed={result.seed} commit={commit()} command={arguments.command} "
                    f"--seed {result.seed} --seconds {arguments.seconds}\n"
                    f"  ({kind_of(result.seed)}) {result.failure}",
                    flush=True,
                )
            if sys.stderr.isatty():
                print(f"\r{totals.seeds}/{len(seeds)} seeds", end="\r", file=sys.stderr)
            is_late = 0 < arguments.minutes * 60 < time.monotonic() - started
            if is_late or 0 < arguments.failures <= totals.violations:
                break
    if totals.seeds < len(seeds):
        print(f"stopped after seed {seeds[totals.seeds - 1] if totals.seeds else 'none'}")
    return totals


def show(lines: list[str], arguments: argparse.Namespace) -> None:
    """Print the lines, and write them to the --report file if one is given."""
    print("\n".join(lines))
    if arguments.report is not None:
        write_report(arguments.report, arguments.command, "Simulation", ["```", *lines, "```"])


def run_seeds(
    name: str, simulation: Callable[[int], Simulation], seconds: int, shown: Sequence[str] = ()
) -> int:
    """Run the selected seeds and print the counters in `shown`, or all; return the exit code."""
    arguments = parser_of(name, seconds).parse_args()
    totals = add_up(simulation, seeds_of(arguments), arguments)
    show([*totals.table(shown), totals.summary(arguments.seconds)], arguments)
    return 1 if totals.violations else 0
