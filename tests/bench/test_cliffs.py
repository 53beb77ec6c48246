"""The `cliffs` scenario leaves no data command out, and a server accepts each of its cases."""

import dataclasses
import random
import sys
from pathlib import Path

import pytest

from bench.cliffs.case import expand
from bench.cliffs.commands import COMMANDS
from bench.cliffs.cost_table import cost_table
from bench.cliffs.families import FAMILIES
from bench.cliffs.frequent import PLACES, ROWS, SEARCH_ROWS, frequent
from bench.cliffs.scenario import CASES, cliffs
from bench.cliffs.searches import SMALL_SEARCHES
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE
from respkv.data.commands.table import CONNECTION, INTERNAL, TABLE, resolve
from tests.harness.reference_programs import CONDA_PEERS, peer_server


def test_every_data_command_has_a_case() -> None:
    data_commands = {
        command.name
        for top in TABLE.values()
        for command in top.subcommands.values() or [top]
        if command.handler.__module__.startswith("respkv.data.commands.")
        and not command.flags & (INTERNAL | CONNECTION)
        and command.group != "cluster"  # the cases run on a standalone server
        and not command.name.endswith(b"|HELP")
    }
    assert len(data_commands) > 150
    assert data_commands == {resolve(expand(case.line, 10)).name for case in COMMANDS}


@pytest.mark.slow
def test_every_case_runs_without_an_error_reply(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bench.cliffs.scenario.SAMPLES_MAX", 2)
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    bench = Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print)
    figures = cliffs(bench, [dataclasses.replace(case, sizes=(10,)) for case in CASES])
    assert [len(figure.rounds[PURE]) for figure in figures] == [1] * len(CASES)


@pytest.mark.slow
def test_every_row_of_the_cost_table_runs_without_an_error_reply(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bench.cliffs.cost_table.SLOW_SECONDS", 0)  # one call of each row
    monkeypatch.setattr("bench.cliffs.cost_table.TICK_SECONDS", 0)
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    bench = Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print)
    small = [
        dataclasses.replace(each, sizes=(1_000,), calls=min(each.calls, 100))
        for each in FAMILIES
        if each.cache != "128mb"  # those repeat `feeds`
    ]
    names = {figure.name for figure in cost_table(bench, small)}
    assert names >= {f"{each.name}: {row}, n = 1,000" for each in small for row in each.rows()}


@pytest.mark.system
@pytest.mark.parametrize("place", PLACES)
def test_every_frequent_operation_runs_without_an_error_reply(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    monkeypatch.setattr("bench.cliffs.frequent.CLIENTS", 3)
    monkeypatch.setattr("bench.cliffs.frequent.PIPELINE_CALLS_MAX", 2)
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    bench = Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print)
    small = {title for _, lines in SMALL_SEARCHES for title in lines}
    rows = [*ROWS, *[row for row in SEARCH_ROWS if row.title in small]]
    figures = frequent(bench, rows, place)
    assert [len(figure.rounds[PURE]) for figure in figures] == [1] * len(rows)


@pytest.mark.reference
def test_every_case_runs_on_at_least_one_peer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bench.cliffs.scenario.SAMPLES_MAX", 1)
    builds = [Build(name, peer_server(name), True) for name in CONDA_PEERS]
    bench = Bench(builds, None, tmp_path, 1, 0, 0, random.Random(1), print)
    figures = cliffs(bench, [dataclasses.replace(case, sizes=(10,)) for case in CASES])
    assert {len(figure.rounds) for figure in figures} == {1, 2}
