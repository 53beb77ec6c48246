"""Generates the tables and plots of docs/performance.md and README.md from bench/results.

python -m tests.manual.figures_table           prints the tables
python -m tests.manual.figures_table --write   writes the tables into their pages, and redraws the plots

A row gives a figure of a stored run a label for readers. The last table that quotes a run ends with
the run's version, commit and command.
"""

import argparse
import functools
import json
import re
import statistics
import sys
from collections.abc import Callable, Iterable, Sequence
from html import escape
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench.applications.scenarios import CLUSTER, REPLICATED, STANDALONE, WORKLOAD_NAMES
from bench.report import COMPILED, ETCD, PURE, REDIS, VALKEY
from tests.manual.generated import ROOT, replace_between

PAGE: Final = ROOT / "docs" / "performance.md"
SIZING: Final = ROOT / "docs" / "sizing.md"
README: Final = ROOT / "README.md"
PLOTS: Final = ROOT / "docs" / "performance"
RESULTS: Final = ROOT / "bench" / "results"
END: Final = "<!-- end -->"
RESPKV_COLORS: Final = ("#1f62d0", "#12968c")
PEER_COLORS: Final = ("#6b7280", "#9ca3af", "#cbd0d8")
# The versions that the page names for older runs. Column headings name any other.
UNLABELLED_VERSIONS: Final = {REDIS: "7.0.15", VALKEY: "8.1.1"}


@functools.cache
def _results(run: str) -> dict[str, Any]:
    results: dict[str, Any] = json.loads((RESULTS / run / "results.json").read_text())
    return results


class Cell(NamedTuple):
    """One stored measurement. `run` is its folder in bench/results."""

    run: str
    figure: str
    build: str = COMPILED

    def median(self) -> float:
        """Return the median over the rounds; raise KeyError if the run lacks the measurement."""
        figures = {figure["name"]: figure for figure in _results(self.run)["figures"]}
        return float(statistics.median(figures[self.figure]["rounds"][self.build]))


class Ratio(NamedTuple):
    """A measurement of respkv as a multiple of the better peer's."""

    run: str
    figure: str
    better: Callable[[Iterable[float]], float] = max

    def median(self) -> float:
        """Return the ratio of the medians."""
        respkv, *peers = (cell.median() for cell in _compared(self.run, self.figure))
        return respkv / self.better(peers)


class Table(NamedTuple):
    """A generated table: its column headings, and the cells of each row by label."""

    page: Path
    columns: tuple[str, ...]
    rows: dict[str, Sequence[Cell | Ratio]]
    plot_title: str = ""  # if set, the table is also drawn; all rows must have the same unit


def _compared(run: str, figure: str) -> list[Cell]:
    return [Cell(run, figure, build) for build in (COMPILED, REDIS, VALKEY)]


def _modes(figure: str) -> list[Cell]:
    """Return a three-node figure in replicated mode and in cluster mode."""
    replicated = figure.replace("3 nodes", "3 nodes, one server")
    return [Cell("cluster", replicated), Cell("cluster", figure)]


def _three_nodes(figure: str) -> list[Cell]:
    """Return both modes, and the peers of replicated mode."""
    replicated, cluster = _modes(figure)
    peers = [replicated._replace(build=peer) for peer in (REDIS, VALKEY, ETCD)]
    return [replicated, cluster, *peers]


def _element(kind: str) -> list[Cell]:
    return _compared("elements", f"memory of an element: {kind}, 1,000,000")


def _failover(fault: str) -> list[Cell]:
    return [Cell("faults", f"{fault}: writes of the leader's keys resume after")]


def _backup(figure: str) -> list[Cell]:
    return [Cell("backup", figure.format(size)) for size in ("one node", "three nodes")]


def _cpu(workload: str) -> Ratio:
    return Ratio("applications", f"CPU per unit: {STANDALONE.label(workload)}", min)


def _standalone(workload: str) -> Ratio:
    return Ratio("applications", STANDALONE.label(workload))


def _replicated(workload: str) -> Ratio:
    return Ratio("applications-replicated", REPLICATED.label(workload))


def _cluster(workload: str) -> Ratio:
    return Ratio("applications-cluster", CLUSTER.label(workload))


_MILLION: Final = "1,000,000 keys and writes, {}"
_TEN_MILLION: Final = "10,000,000 keys and writes, one node"
_COMPARED: Final = ("respkv", REDIS, VALKEY)
TABLES: Final = {
    "headline": Table(
        README,
        (
            "relative to the better of Redis 8.8 and Valkey 9.1",
            "standalone: CPU",
            "standalone: rate",
            "replicated: rate",
            "cluster: rate",
        ),
        {
            name: [_cpu(name), _standalone(name), _replicated(name), _cluster(name)]
            for name in ("cache", "job queue", "BullMQ")
        },
    ),
    "applications": Table(
        PAGE,
        (
            "workload",
            "standalone: CPU, µs",
            "×",
            "replicated: units/s",
            "×",
            "cluster: units/s",
            "×",
        ),
        {
            name: [
                cell
                for ratio in (_cpu(name), _replicated(name), _cluster(name))
                for cell in (Cell(ratio.run, ratio.figure), ratio)
            ]
            for name in WORKLOAD_NAMES
        },
    ),
    "standalone": Table(
        PAGE,
        ("requests/s", *_COMPARED),
        {
            "SET, no pipeline": _compared("throughput", "SET -P 1, always"),
            "GET, no pipeline": _compared("throughput", "GET -P 1, always"),
            "SET, pipeline of 16": _compared("throughput", "SET -P 16, always"),
            "GET, pipeline of 16": _compared("throughput", "GET -P 16, always"),
        },
        "Standalone, 50 clients, appendfsync always: requests per second",
    ),
    "latency": Table(
        PAGE,
        ("latency and startup", *_COMPARED),
        {
            "SET median, 1 client, `always`, ms": _compared(".", "SET p50, one client, always"),
            "SET p99, 1,000 clients, `everysec`, ms": _compared(".", "SET p99, 1,000 connections"),
            "start of an empty server, ms": _compared(".", "a new server's first answer after"),
        },
    ),
    "three-nodes": Table(
        PAGE,
        ("SETs/s", "respkv replicated", "respkv cluster", REDIS, VALKEY, ETCD),
        {
            clients: _three_nodes(f"SET, 3 nodes, {clients}")
            for clients in ("1 client", "32 clients", "128 clients")
        },
        "Three nodes, appendfsync always: SETs per second",
    ),
    "failover": Table(
        PAGE,
        ("fault", "time until writes resume, ms"),
        {
            "leader killed (`kill -9`)": _failover("kill -9"),
            "leader frozen (SIGSTOP)": _failover("SIGSTOP"),
            "leader cut off from its peers": _failover("silent link cut"),
        },
    ),
    "memory": Table(
        PAGE,
        ("bytes per element", *_COMPARED),
        {
            "hash field": _element("hash"),
            "set member (string)": _element("set of strings"),
            "set member (integer)": _element("set of integers"),
            "sorted set member": _element("sorted set"),
            "list item": _element("list"),
            "stream entry": _element("stream"),
        },
    ),
    "backup": Table(
        SIZING,
        ("`appendfsync always`", "standalone", "cluster of 3"),
        {
            "longest lag of `follow`, s": _backup("backup follow, {}: longest lag"),
            "nodes' CPU spent on `follow`, %": _backup(
                "backup follow, {}: RESPKV.BACKUP in the nodes' CPU"
            ),
            "`restore` of 1,000,000 keys, s": _backup(f"restore of {_MILLION}"),
        },
    ),
    "large-backup": Table(
        SIZING,
        ("standalone, 10,000,000 keys", "respkv"),
        {
            "`restore`, s": [Cell("large-backup", f"restore of {_TEN_MILLION}")],
        },
    ),
    "other": Table(
        PAGE,
        ("measurement", "respkv"),
        {
            "SET rate over TLS relative to TCP, no pipeline, `everysec`": [
                Cell("production", "rate of SET at -P 1 by TLS")
            ],
            "start of the fixture `respkv_server`, ms": [Cell("fixtures", "respkv_server ready")],
            "start of the fixture `respkv_cluster`, ms": [Cell("fixtures", "respkv_cluster ready")],
        },
    ),
}


def begin(name: str) -> str:
    """Return the marker line in front of a table."""
    return f"<!-- figures: {name} -->"


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def _source(run: str) -> str:
    """Return a line with the version, commit and command of a run, and a link to its report."""
    about = _results(run)["about"]
    command = re.sub(r" --(environments|out) \S+", "", about["command"])
    command = re.sub(r"--builds (.* compiled)", r'--builds "\1"', command)
    report = Path("..", "bench", "results", run, "report.md").as_posix()
    return f"- [Version {about['version']}, commit {about['commit']}]({report}): `{command}`"


def _runs(table: Table) -> list[str]:
    return list(dict.fromkeys(cell.run for cells in table.rows.values() for cell in cells))


def _heading(table: Table, column: str) -> str:
    """Return a column's heading, with a peer's version unless the page names it."""
    if column not in UNLABELLED_VERSIONS:
        return column
    versions = {_results(run)["about"][column].partition("v=")[2] for run in _runs(table)}
    if versions == {UNLABELLED_VERSIONS[column]}:
        return column
    return f"{column} {' and '.join(sorted(versions))}"


def markdown(name: str) -> str:
    """Return a table with its plot and its sources. A page cites each run once."""
    table = TABLES[name]
    headings = [_heading(table, column) for column in table.columns]
    lines = [f"| {' | '.join(headings)} |", f"|---|{'--:|' * (len(table.columns) - 1)}"]
    for label, cells in table.rows.items():
        lines.append(f"| {label} | {' | '.join(_number(cell.median()) for cell in cells)} |")
    if table.page == README:
        versions = sorted({_results(run)["about"]["version"] for run in _runs(table)})
        return "\n".join([f"Version {' and '.join(versions)}:", "", *lines])
    if table.plot_title:
        lines += ["", f"![bar chart of the table]({PLOTS.name}/{name}.svg)"]
    later = list(TABLES.values())[list(TABLES).index(name) + 1 :]
    cited_later = {run for other in later for run in _runs(other)}
    sources = [_source(run) for run in _runs(table) if run not in cited_later]
    return "\n".join([*lines, "", *sources]).strip()


def svg(table: Table) -> str:
    """Return a table as a horizontal bar chart, with a group of bars for each row."""
    left, longest_bar, step = 150, 430, 18  # pixels
    names = table.columns[1:]
    colors = [*RESPKV_COLORS[: sum(name.startswith(PURE) for name in names)], *PEER_COLORS]
    largest = max(cell.median() for cells in table.rows.values() for cell in cells)
    shapes = [f'<text x="10" y="22" font-size="14">{escape(table.plot_title)}</text>']
    y = 32
    for label, cells in table.rows.items():
        y += step
        shapes.append(f'<text x="10" y="{y}" font-weight="bold">{escape(label)}</text>')
        for name, color, cell in zip(names, colors, cells, strict=False):
            y += step
            width = round(longest_bar * cell.median() / largest)
            shapes += [
                f'<text x="{left - 8}" y="{y}" text-anchor="end">{escape(name)}</text>',
                f'<rect x="{left}" y="{y - 11}" width="{width}" height="14" fill="{color}"/>',
                f'<text x="{left + width + 6}" y="{y}">{_number(cell.median())}</text>',
            ]
        y += step // 3
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="660" height="{y + 10}" '
            'font-family="sans-serif" font-size="12">',
            '<rect width="100%" height="100%" fill="white"/>',
            *shapes,
            "</svg>\n",
        ]
    )


def plots() -> dict[Path, str]:
    """Return the content of each plot by its path."""
    return {PLOTS / f"{name}.svg": svg(table) for name, table in TABLES.items() if table.plot_title}


def main() -> int:
    """Print the tables, or write tables and plots; return 1 if a page lacks a marker."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true")
    if not parser.parse_args().write:
        print("\n\n".join(map(markdown, TABLES)))
        return 0
    PLOTS.mkdir(exist_ok=True)
    for path, content in plots().items():
        path.write_text(content)
    return max(
        replace_between(table.page, begin(name), markdown(name), END)
        for name, table in TABLES.items()
    )


if __name__ == "__main__":
    sys.exit(main())
