"""Reports measurements as a table and as JSON."""

import json
import logging
import statistics
from typing import Any

from bench.harness.driver import Run
from respkv import __version__

REDIS, VALKEY, ETCD = PEERS = "redis-server", "valkey-server", "etcd"
PURE, COMPILED = "respkv", "respkv compiled"
BUILDS = (*PEERS, PURE, COMPILED)
BASELINE = "baseline"  # another version of respkv, to measure the effect of a change
CACHE_SIZES = "cache sizes in bytes"  # a key of the metadata
FASTEST = "the fastest peer"

logger = logging.getLogger("bench")


class Figure:
    """One line of the table: a value per round for each build."""

    def __init__(
        self, name: str, unit: str, *, counts_failures: bool = False, resolution: float = 0
    ) -> None:
        self.name = name
        self.unit = unit
        self.is_higher_better = unit.endswith(("/s", "of capacity"))
        self.resolution = resolution  # the method cannot show a smaller difference
        self.counts_failures = counts_failures  # such as refused writes: see `failures`
        self.rounds: dict[str, list[float]] = {}
        self.server_cpu_us: dict[str, list[float]] = {}  # per request
        self.driver_cpu: dict[str, list[float]] = {}  # share of one core
        self.commands: dict[str, str] = {}  # how server and driver were started

    def add(self, build: str, value: float) -> None:
        """Record one round's value, and log it."""
        self.rounds.setdefault(build, []).append(value)
        logger.info("  %s, %s: %s %s", self.name, build, format_value(value), self.unit)

    def add_run(self, build: str, run: Run, value: str) -> None:
        """Record one of a run's values, and the run's CPU usage."""
        self.add(build, getattr(run, value))
        self.add_cpu(build, run)

    def add_cpu(self, build: str, run: Run) -> None:
        """Record a run's CPU usage."""
        self.server_cpu_us.setdefault(build, []).append(run.server_cpu_us)
        self.driver_cpu.setdefault(build, []).append(run.driver_cpu_share)

    def median(self, build: str) -> float | None:
        """Return the median over the rounds, None when the build was not measured."""
        values = self.rounds.get(build)
        return statistics.median(values) if values else None

    def ratio(self, value: float | None, base: float | None) -> float | None:
        """Return value ÷ base; None if one is missing, or the base cannot be told from zero."""
        return None if value is None or base is None or base <= self.resolution else value / base

    def fastest(self) -> str:
        """Return the peer with the best median; empty if no peer was measured."""
        medians = {peer: value for peer in PEERS if (value := self.median(peer)) is not None}
        best = max if self.is_higher_better else min
        return best(medians, key=medians.__getitem__, default="")


def format_value(value: float | None) -> str:
    """Format a value with its significant digits."""
    if value is None:
        return "-"
    if value >= 1000:
        return f"{value:,.0f}"
    if 0.99 < value < 1:
        return f"{value:.5f}"
    return f"{value:.2f}" if value < 10 else f"{value:.1f}"


def table(figures: list[Figure]) -> list[str]:
    """Return the lines of a Markdown table; the peer that is the fastest most often comes first."""
    fastest = [figure.fastest() for figure in figures]
    measured = [peer for peer in PEERS if any(peer in figure.rounds for figure in figures)]
    peers = sorted(measured, key=fastest.count, reverse=True)
    ratio = [f"of {FASTEST}"] if peers else []
    named = [build for figure in figures for build in figure.rounds if build not in PEERS]
    own = dict.fromkeys([BASELINE, PURE, COMPILED, *named])
    builds = [build for build in own if any(build in each.rounds for each in figures)]
    heads = ["what", "unit", *peers]
    for build in builds:
        heads += [build, *ratio]
    lines = [f"| {' | '.join(heads)} |", f"|---|---|{'|'.join(['--:'] * (len(heads) - 2))}|"]
    return [*lines, *[_row(figure, peers, builds) for figure in figures]]


def _row(figure: Figure, peers: list[str], builds: list[str]) -> str:
    cells = [figure.name, figure.unit, *[format_value(figure.median(peer)) for peer in peers]]
    best = figure.median(figure.fastest())
    for build in builds:
        value = figure.median(build)
        cells.append(format_value(value))
        if peers:
            ratio = figure.ratio(value, best)
            cells.append("" if ratio is None else f"{ratio:.2f}")
    return f"| {' | '.join(cells)} |"


def failures(figures: list[Figure]) -> list[str]:
    """Return a line for each count of failures that is not zero in a build of respkv."""
    return [
        f"{figure.name}, {build}: {count:g}"
        for figure in figures
        for build in figure.rounds
        if build not in (*PEERS, BASELINE)
        if figure.counts_failures and (count := figure.median(build))
    ]


def baseline_table(figures: list[Figure]) -> list[str]:
    """Return the compiled build's ratios to the baseline; no lines if there is no baseline.

    Each round gives one ratio, so that a drift of the machine's speed cancels out. Their range shows
    how much of a difference is noise.
    """
    lines = []
    for figure in figures:
        pairs = zip(figure.rounds.get(COMPILED, []), figure.rounds.get(BASELINE, []), strict=False)
        ratios = [new / old for new, old in pairs if old > figure.resolution]
        if ratios:
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
            median = statistics.median(ratios)
            lines.append(f"| {figure.name} | {figure.unit} | {median:.3f} | {spread} |")
    head = ["| what | unit | median ratio to the baseline | range |", "|---|---|--:|--:|"]
    return [*head, *lines, ""] if lines else []


def cpu_table(figures: list[Figure]) -> list[str]:
    """Return the CPU usage of server and load generator, which reveals a saturated generator."""
    lines = [
        "| what | build | server µs a request | driver's share of a core |",
        "|---|---|--:|--:|",
    ]
    for figure in figures:
        for build, spent in figure.server_cpu_us.items():
            share = statistics.median(figure.driver_cpu[build])
            spent_us = statistics.median(spent)
            lines.append(f"| {figure.name} | {build} | {spent_us:.2f} | {share:.0%} |")
    return lines if any(figure.server_cpu_us for figure in figures) else []


def command_lines(figures: list[Figure]) -> list[str]:
    """Return each distinct command line once."""
    seen: dict[str, None] = {}
    for figure in figures:
        for line in figure.commands.values():
            seen.setdefault(line)
    return list(seen)


def as_json(figures: list[Figure], about: dict[str, Any]) -> str:
    """Return all rounds of all figures, with the version of respkv that was measured."""
    return json.dumps(
        {
            "about": {"version": __version__, **about},
            "figures": [
                {
                    "name": figure.name,
                    "unit": figure.unit,
                    "rounds": figure.rounds,
                    "server_cpu_us": figure.server_cpu_us,
                    "driver_cpu": figure.driver_cpu,
                    "commands": figure.commands,
                }
                for figure in figures
            ],
        },
        indent=1,
        ensure_ascii=False,
    )
