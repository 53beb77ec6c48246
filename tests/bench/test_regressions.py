"""The verdicts of `python -m bench.regressions`, for given measurements."""

import json
import random
from collections.abc import Collection
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.regressions.summary import as_json, as_text
from bench.regressions.verdict import NEW, Group, Row, Verdict, compare, has_passed
from bench.report import BASELINE, Figure

Pairs = list[tuple[float | None, float | None]]


def group_of(unit: str, **rows: Pairs) -> Group:
    """Each measurement of a row takes its next pair of values, and fails if there is none."""

    def measure(_: Bench, repeated: Collection[str]) -> list[Figure]:
        figures = [Figure(name, unit, resolution=1) for name in repeated or rows]
        for figure in figures:
            for build, value in zip((BASELINE, NEW), rows[figure.name].pop(0), strict=True):
                if value is not None:
                    figure.add(build, value)
        return figures

    return Group("applications/standalone", measure)


def compared(*groups: Group) -> list[Row]:
    builds = [Build(name, "", False) for name in (BASELINE, NEW)]
    return compare(Bench(builds, None, Path(), 1, 0, 0, random.Random(1), print), groups)


@pytest.mark.parametrize(
    ("unit", "pairs", "verdict", "passes"),
    [
        ("µs", [(100, 120)], Verdict.FINE, True),
        ("µs", [(100, 121)] * 3, Verdict.WORSE, False),
        ("µs", [(100, 900), (100, 100)], Verdict.FINE, True),
        ("µs", [(100, 130), (100, 130), (100, 110)], Verdict.UNSTEADY, True),
        ("units/s", [(100, 200)], Verdict.FINE, True),
        ("units/s", [(100, 79)] * 3, Verdict.WORSE, False),
        ("% of capacity", [(90, 0)] * 3, Verdict.WORSE, False),
        ("MB", [(0, 0)], Verdict.FINE, True),
        ("MB", [(0.01, 0.9)], Verdict.UNRESOLVED, True),
        ("MB", [(0, 2)] * 3, Verdict.WORSE, False),
        ("µs", [(100, None)], Verdict.FAILED, False),
        ("µs", [(100, 200)], Verdict.FAILED, False),  # the repeat fails
        ("µs", [(None, 100)], Verdict.NO_BASELINE, False),
    ],
)
def test_the_verdict_of_a_row(unit: str, pairs: Pairs, verdict: Verdict, passes: bool) -> None:
    row, steady = rows = compared(group_of(unit, row=list(pairs), steady=[(5, 5)]))
    assert (row.verdict(), has_passed(rows)) == (verdict, passes)
    assert steady.new == [5]


def test_a_failed_group_is_reported_and_the_others_still_run() -> None:
    broken = group_of("µs", row=[])._replace(name="cost-table/commands")
    rows = compared(broken, group_of("µs", one=[(10, 40), (10, 10)], other=[(10, 10)]))
    text = as_text(rows, {})
    assert "- all rows of cost-table/commands: IndexError" in text
    assert "- standalone, CPU: 2.00 (1.00 to 4.00)" in text
    assert text.splitlines()[-1].startswith("INCOMPLETE for only 2 of")


def test_a_selection_is_not_complete_and_nearly_zero_gives_no_ratio() -> None:
    result = json.loads(as_json(compared(group_of("MB", row=[(0.01, 0.5)])), {}))
    assert (result["passed"], result["complete"]) == (True, False)
    assert result["rows"][0]["ratios"] == [None]
