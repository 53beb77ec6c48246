"""Measures groups of rows on two builds, repeats the worse rows, and judges each."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import NamedTuple

from bench.harness.bench import Bench
from bench.report import BASELINE, Figure

NEW = "new"
TOLERANCE = 0.2
MEASUREMENTS_MAX = 3


class Verdict(StrEnum):
    """What the measurements of a row show."""

    FAILED = "failed or missing"
    NO_BASELINE = "without a baseline"
    WORSE = "worse"
    UNSTEADY = "worse in all but the last repeat"
    UNRESOLVED = "worse by less than the resolution"
    FINE = "not worse"


class Group(NamedTuple):
    """Rows that share their servers. `measure` gets the rows to repeat, or none at first."""

    name: str
    measure: Callable[[Bench, Collection[str]], list[Figure]]
    is_interleaved: bool = True  # otherwise each build runs, and fails, on its own
    tolerance: float = TOLERANCE


@dataclass
class Row:
    """A figure's values on both builds: the first measurement, and then the repeats."""

    group: str
    figure: Figure
    old: list[float | None] = field(default_factory=list)
    new: list[float | None] = field(default_factory=list)
    error: str = ""
    tolerance: float = TOLERANCE

    def verdict(self) -> Verdict:
        """Judge the last measurement. All earlier ones were worse, or it would not exist."""
        old, new = self.old[-1], self.new[-1]
        if new is None:
            return Verdict.FAILED
        if old is None:
            return Verdict.NO_BASELINE
        loss = old - new if self.figure.is_higher_better else new - old
        if loss > self.tolerance * abs(old):
            return Verdict.WORSE if loss > self.figure.resolution else Verdict.UNRESOLVED
        return Verdict.UNSTEADY if len(self.new) == MEASUREMENTS_MAX else Verdict.FINE

    def ratios(self) -> list[float | None]:
        """Return new ÷ old for each measurement."""
        return list(map(self.figure.ratio, self.new, self.old))


def compare(bench: Bench, groups: Sequence[Group]) -> list[Row]:
    """Return all rows. Repeats come after all groups, when a disturbance has passed."""
    rows: dict[str, list[Row]] = {}
    for attempt in range(MEASUREMENTS_MAX):
        ordered = replace(bench, builds=bench.builds_of_round(attempt), say=lambda _: None)
        for number, group in enumerate(groups, 1):
            step = f"repeat {attempt}, " if attempt else ""
            bench.say(f"{step}{number} of {len(groups)}: {group.name}")
            measured = _measure(ordered, group, _worse(rows.get(group.name, [])))
            rows.setdefault(group.name, measured)
            for row in measured:
                if row.verdict() in (Verdict.WORSE, Verdict.FAILED):
                    bench.say(f"  {row.verdict()}: {row.figure.name} {row.error}".rstrip())
        groups = [group for group in groups if _worse(rows[group.name])]
    return [row for each in rows.values() for row in each]


def is_complete(rows: list[Row]) -> bool:
    """Return whether every row was measured on both builds."""
    return all(row.verdict() not in (Verdict.FAILED, Verdict.NO_BASELINE) for row in rows)


def has_passed(rows: list[Row]) -> bool:
    """Return whether the comparison is complete, and no row stayed worse."""
    return is_complete(rows) and not _worse(rows)


def _worse(rows: list[Row]) -> list[Row]:
    return [row for row in rows if row.verdict() is Verdict.WORSE]


def _measure(bench: Bench, group: Group, repeated: list[Row]) -> list[Row]:
    """Add a measurement to the repeated rows, or create the group's rows if there are none."""
    figures: dict[str, Figure] = {}
    errors, names = [], {row.figure.name for row in repeated}
    for builds in [bench.builds] if group.is_interleaved else [[each] for each in bench.builds]:
        try:
            for figure in group.measure(replace(bench, builds=builds), names):
                figures.setdefault(figure.name, figure).rounds.update(figure.rounds)
        except (Exception, SystemExit) as error:  # the other groups are still worth measuring
            errors.append(f"{type(error).__name__}: {error}")
    nothing = Figure(f"all rows of {group.name}", "")
    rows = repeated or [
        Row(group.name, figure, tolerance=group.tolerance)
        for figure in figures.values() or [nothing]
    ]
    for row in rows:
        figure = figures.get(row.figure.name, nothing)
        row.old.append(figure.median(BASELINE))
        row.new.append(figure.median(NEW))
        row.error = "; ".join(errors)
    return rows
