"""What the comparison measures, and how it repeats single rows of each scenario."""

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial
from itertools import product

from bench.applications.scenarios import (
    CLUSTER,
    REPLICATED,
    STANDALONE,
    WORKLOAD_NAMES,
    Mode,
    applications,
)
from bench.cliffs import frequent
from bench.cliffs.cost_table import TOTALS, cost_table, row_name
from bench.cliffs.families import FAMILIES, Family
from bench.cliffs.scenario import CASES, case_name, cliffs
from bench.cpu.instructions import instructions
from bench.cpu.traffic import PIPELINES
from bench.fixtures import fixtures
from bench.harness.bench import Bench
from bench.large import huge_commands
from bench.latency.scenarios import latency
from bench.overload.rows import ROWS
from bench.overload.scenario import MODES, SIZES, overload
from bench.regressions.verdict import Group
from bench.report import Figure
from bench.throughput import follower_throughput, throughput
from bench.tools.backup import backup
from bench.tools.migration import migration

APPLICATIONS = "applications"
APPLICATION_ROUNDS = 3
APPLICATION_SECONDS = 0.7
OVERLOAD_SECONDS = 2
LATENCY_ROUNDS = 3
THROUGHPUT_ROUNDS = 3
HUGE_COMMAND_ROUNDS = 3
FIXTURE_ROUNDS = 5
INSTRUCTIONS_TOLERANCE = 0.02
LOAD_SECONDS = 3  # long enough for the log to begin a new segment
COMMAND_SIZE_MAX = 1_000  # the families have the larger collections


def _family(family: Family, size: int, bench: Bench, repeated: Collection[str]) -> list[Figure]:
    rows = family.rows()
    chosen = [row for row in (*rows, *TOTALS) if row_name(family, row, size) in repeated]
    if repeated and set(chosen).isdisjoint(TOTALS):
        # A row marked `once` changes the data for those after it.
        rows = rows[: rows.index(chosen[-1]) + 1] if chosen else []
        rows = [row for row in rows if row in chosen or row.startswith("once ")]
    return cost_table(bench, [replace(family, text="|".join(rows), sizes=(size,))])


def _commands(bench: Bench, repeated: Collection[str]) -> list[Figure]:
    cases = [
        replace(case, sizes=(size,))
        for case in CASES
        for size in [each for each in case.sizes if each <= COMMAND_SIZE_MAX][-1:] or case.sizes[:1]
        if not repeated or case_name(case, size) in repeated
    ]
    return cliffs(bench, cases)


def _frequent(
    rows: list[frequent.Row], place: str, bench: Bench, repeated: Collection[str]
) -> list[Figure]:
    rows = [row for row in rows if not repeated or row.name(place) in repeated]
    return frequent.frequent(bench, rows, place)


def _overload(row: str, mode: str, size: str, bench: Bench, _: Collection[str]) -> list[Figure]:
    return overload(
        replace(bench, rows=[row], modes=[mode], sizes=[size], seconds=OVERLOAD_SECONDS)
    )


def _applications(mode: Mode, bench: Bench, repeated: Collection[str]) -> list[Figure]:
    labels = {name.rpartition(": ")[2] for name in repeated}
    names = [name for name in WORKLOAD_NAMES if not repeated or mode.label(name) in labels]
    bench = replace(bench, workloads=names, rounds=APPLICATION_ROUNDS, seconds=APPLICATION_SECONDS)
    return [each for each in applications(mode, bench) if each.unit]  # not the counts of snapshots


def _instructions(bench: Bench, _: Collection[str]) -> list[Figure]:
    return instructions(bench, [*WORKLOAD_NAMES, *[each.name for each in PIPELINES]])


def _whole(
    scenario: Callable[[Bench], list[Figure]], rounds: int, bench: Bench, _: Collection[str]
) -> list[Figure]:
    return scenario(replace(bench, rounds=rounds, seconds=LOAD_SECONDS))


GROUPS = [
    Group("cost-table/commands", _commands),
    *[
        Group(f"cost-table/{subject}/{name}", partial(_frequent, rows, place))
        for subject, rows in (("frequent", frequent.ROWS), ("search", frequent.SEARCH_ROWS))
        for name, place in (("standalone", frequent.STANDALONE), ("follower", frequent.FOLLOWER))
    ],
    *[
        Group(f"cost-table/{family.name}/{size}", partial(_family, family, size))
        for family in FAMILIES
        for size in family.sizes
    ],
    *[
        Group(f"overload/{'/'.join(each)}", partial(_overload, *each), is_interleaved=False)
        for each in product(ROWS, MODES, SIZES)
    ],
    *[
        Group(f"{APPLICATIONS}/{mode.name}", partial(_applications, mode))
        for mode in (STANDALONE, REPLICATED, CLUSTER)
    ],
    Group(f"{APPLICATIONS}/instructions", _instructions, tolerance=INSTRUCTIONS_TOLERANCE),
    Group("throughput/standalone", partial(_whole, throughput, THROUGHPUT_ROUNDS)),
    Group("throughput/follower", partial(_whole, follower_throughput, THROUGHPUT_ROUNDS)),
    Group("latency", partial(_whole, latency, LATENCY_ROUNDS)),
    Group("huge-commands", partial(_whole, huge_commands, HUGE_COMMAND_ROUNDS)),
    Group("tools/backup", partial(_whole, backup, 1)),
    Group("tools/migration", partial(_whole, migration, 1)),
    Group("fixtures", partial(_whole, fixtures, FIXTURE_ROUNDS)),
]
