"""The context of every scenario: builds, scratch directory, rounds and durations."""

import random
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from pathlib import Path

from bench.harness.processes import Build


@dataclass
class Bench:
    """One run of the benchmark."""

    builds: list[Build]  # measured in turn within each round
    etcd: str | None  # path of the program; None to skip etcd
    scratch: Path
    rounds: int
    seconds: float  # duration of each measurement
    minutes: float  # longest duration of an application run
    rng: random.Random
    say: Callable[[str], None]
    workloads: Collection[str] = ()  # names of the application workloads; empty for all
    until_snapshot: bool = False  # application runs last until a snapshot, not for `seconds`
    log_share: float = 1  # in those runs; see `scale_snapshot_threshold`
    keys: Collection[int] = ()  # sizes for the scenarios of bench/storage; empty for their own
    rates: Sequence[int] = (300, 3000)  # requests a second in the open loops of bench/latency
    # For the scenarios of bench/cpu:
    clients: Sequence[int] = (1, 5, 20)
    bursts: int = 40  # in a round, for each build, workload and number of clients
    appendfsync: str = "everysec"
    tls: bool = False
    rows: Collection[str] = ()  # of the scenarios overload, proxy and reads; empty for all
    # For bench/overload; empty for all:
    modes: Collection[str] = ()
    sizes: Collection[str] = ()

    def run_rounds(self, label: str, measure: Callable[[Build], None]) -> None:
        """Call `measure` for every build, once per round."""
        for number in range(self.rounds):
            self.say(f"{label}, round {number + 1} of {self.rounds}")
            for build in self.builds_of_round(number):
                measure(build)

    def builds_of_round(self, number: int) -> list[Build]:
        """Return the builds in this round's order, which rotates: the first one tends to win."""
        first = number % len(self.builds) if self.builds else 0
        return self.builds[first:] + self.builds[:first]

    def builds_of_all_rounds(self) -> list[Build]:
        """Return the builds of one round after the other."""
        return [build for number in range(self.rounds) for build in self.builds_of_round(number)]

    def rows_among(self, names: Collection[str]) -> list[str]:
        """Return those of a scenario's rows that are selected."""
        return [name for name in self.rows or names if name in names]

    def respkv_builds(self) -> list[Build]:
        """Return the builds of respkv, without Redis and Valkey."""
        return [build for build in self.builds if not build.is_redis]
