"""Presents a comparison as text and as JSON."""

import json
import statistics
from collections import Counter, defaultdict

from bench.regressions.groups import APPLICATIONS, GROUPS
from bench.regressions.verdict import Row, Verdict, has_passed, is_complete
from bench.report import format_value


def as_text(rows: list[Row], versions: dict[str, str]) -> str:
    """Return the application workloads' ratios, the rows that need attention, and the result."""
    lines = [f"{name}: {version}" for name, version in versions.items()]
    if ratios := _application_ratios(rows):
        lines += ["", "Application workloads, new ÷ baseline (geometric mean and range):"]
    for name, each in ratios.items():
        mean = statistics.geometric_mean(each)
        lines.append(f"- {name}: {mean:.2f} ({min(each):.2f} to {max(each):.2f})")
    for verdict in Verdict.UNSTEADY, Verdict.WORSE, Verdict.NO_BASELINE, Verdict.FAILED:
        if listed := [_line(row) for row in rows if row.verdict() is verdict]:
            lines += ["", f"{verdict.capitalize()}:", *listed]
    counts = Counter(row.verdict() for row in rows)
    totals = ", ".join(f"{counts[each]} {each}" for each in Verdict if counts[each])
    result = "Passed" if has_passed(rows) else "FAILED" if is_complete(rows) else "INCOMPLETE"
    if skipped := _skipped(rows):
        result += f" for only {len(GROUPS) - len(skipped)} of {len(GROUPS)} groups"
    return "\n".join([*lines, "", f"{result}. Rows: {totals}."])


def as_json(rows: list[Row], versions: dict[str, str]) -> str:
    """Return the result with every measurement."""
    ratios = _application_ratios(rows)
    result = {
        "versions": versions,
        "passed": has_passed(rows),
        "complete": is_complete(rows) and not _skipped(rows),
        "skipped_groups": _skipped(rows),
        "application_ratios": {name: statistics.geometric_mean(ratios[name]) for name in ratios},
        "rows": [
            {
                "group": row.group,
                "name": row.figure.name,
                "verdict": row.verdict().name.lower(),
                "unit": row.figure.unit,
                "better": "higher" if row.figure.is_higher_better else "lower",
                "resolution": row.figure.resolution,
                "baseline": row.old,
                "new": row.new,
                "ratios": row.ratios(),
                "error": row.error or None,
            }
            for row in rows
        ],
    }
    return json.dumps(result, indent=1, ensure_ascii=False)


def _skipped(rows: list[Row]) -> list[str]:
    measured = {row.group for row in rows}
    return [group.name for group in GROUPS if group.name not in measured]


def _application_ratios(rows: list[Row]) -> dict[str, list[float]]:
    """Only first measurements count: repeating just the bad ones would favour the new build."""
    found = defaultdict(list)
    for row in rows:
        part, _, mode = row.group.partition("/")
        if part == APPLICATIONS and (ratio := row.ratios()[0]):
            found[f"{mode}, {'rate' if row.figure.is_higher_better else 'CPU'}"].append(ratio)
    return found


def _line(row: Row) -> str:
    values = [
        f"{format_value(old)} → {format_value(new)} {row.figure.unit}"
        + ("" if ratio is None else f" (× {ratio:.2f})")
        for old, new, ratio in zip(row.old, row.new, row.ratios(), strict=True)
        if (old, new) != (None, None)
    ]
    return f"- {row.figure.name}: {'; '.join(filter(None, [*values, row.error]))}"
