"""Generates the figures of docs/performance.md and README.md from bench/results.

python -m tests.manual.figures_table           prints the tables and phrases
python -m tests.manual.figures_table --write   writes them into their pages, and redraws the plots

A row gives a figure of a stored run a label for readers. `python -m bench.publish` repeats the runs.
"""

import argparse
import functools
import itertools
import json
import re
import statistics
import sys
from collections.abc import Callable, Iterable, Sequence
from html import escape
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench.applications.scenarios import REPLICATED, STANDALONE
from bench.cpu.scenarios import CONTROL
from bench.faults.application import FAILURES, LOST_WRITES, PAUSE
from bench.faults.failover import CUT_OFF, FAULTS, HOST_DEAD, KILLED, WITH_WAIT
from bench.faults.site_loss import TAKEOVER
from bench.harness.bench import Bench
from bench.json_documents import TEXT
from bench.latency.reads import LOCAL, READS
from bench.overload.rows import ROWS
from bench.publish import BACKLOG_JOBS, DRAFT, PLAIN_BUILD, ROUNDS_MIN, RUNS, WORKLOADS
from bench.report import BASELINE, CACHE_SIZES, COMPILED, ETCD, PURE, REDIS, VALKEY, Figure
from bench.search_scaling import (
    FEW_MATCHES_NODES,
    KNN_NODES,
    SPREAD,
    VECTORS,
    WORD,
    cpu_name,
    knn_subject,
    share_name,
)
from bench.throughput import POLICY
from bench.throughput import ROWS as THROUGHPUT_ROWS
from bench.write_scaling import RATIOS, REQUESTS_BY_PIPELINE, ratio_name
from respkv import __version__
from tests.manual.generated import ROOT, replace_between

PAGE: Final = ROOT / "docs" / "performance.md"
README: Final = ROOT / "README.md"
PLOTS: Final = ROOT / "docs" / "performance"
RESULTS: Final = ROOT / "bench" / "results"
END: Final = "<!-- end -->"
ALWAYS: Final = "`appendfsync always`"
EVERYSEC: Final = "`appendfsync everysec`"
BY_MODE: Final = f"{EVERYSEC} when standalone, otherwise `always`"
PLOT_ROWS_MAX: Final = 4
RESPKV_COLORS: Final = ("#1f62d0", "#12968c")
PEER_COLORS: Final = ("#6b7280", "#9ca3af", "#cbd0d8")


@functools.cache
def _loaded(folder: Path) -> dict[str, Any]:
    results: dict[str, Any] = json.loads((folder / "results.json").read_text())
    return results


def _results(run: str) -> dict[str, Any]:
    return _loaded(RESULTS / run)


class Cell(NamedTuple):
    """One stored measurement. `run` is its folder in bench/results."""

    run: str
    figure: str
    build: str = COMPILED
    average: Callable[[list[float]], float] = statistics.median

    def stored(self) -> dict[str, Any]:
        """Return the figure; raise KeyError if the run lacks it."""
        figures = {figure["name"]: figure for figure in _results(self.run)["figures"]}
        return dict(figures[self.figure])

    def value(self) -> float:
        """Return the average over the rounds."""
        rounds = self.stored()["rounds"][self.build]
        assert len(rounds) >= ROUNDS_MIN, (
            f"too few rounds of {self.figure!r}: repeat python -m bench.publish {self.run}"
        )
        return float(self.average(rounds))


class Ratio(NamedTuple):
    """A measurement of respkv as a multiple of the better peer's."""

    run: str
    figure: str
    better: Callable[[Iterable[float]], float] = max
    peers: Sequence[str] = (REDIS, VALKEY)

    def value(self) -> float:
        """Return the ratio of the medians."""
        respkv, *peers = (cell.value() for cell in _compared(self.run, self.figure, self.peers))
        return respkv / self.better(peers)


class Table(NamedTuple):
    """A generated table: its column headings, and the cells of each row by label.

    If a row has several cells for each column, slashes separate them.
    """

    page: Path
    settings: str
    columns: tuple[str, ...]
    rows: dict[str, Sequence[Cell | Ratio]]
    plot_title: str = ""  # if set, the first rows are also drawn; they must have the same unit
    marks_winners: bool = False  # if set, the best number of each row is bold

    def measured_rows(self) -> dict[str, Sequence[Cell | Ratio]]:
        """Return the rows, except those that were added after their run was last published."""
        return {label: row for label, row in self.rows.items() if not any(map(_is_newer, row))}


def _is_newer(cell: Cell | Ratio) -> bool:
    if cell.run in RUNS and not (RESULTS / cell.run).exists():
        return True
    results = _results(cell.run)
    is_stored = any(figure["name"] == cell.figure for figure in results["figures"])
    return not is_stored and results["about"]["version"] != __version__


class Phrase(NamedTuple):
    """Words of a page's prose, in which `{}` stands for the range of some ratios.

    The words around it are the marker, so they must be on one line, and occur only once.
    """

    page: Path
    words: str
    ratios: Sequence[Ratio]

    def text(self) -> str:
        """Return the words with the current figures."""
        values = [ratio.value() for ratio in self.ratios]
        ends = dict.fromkeys(f"{value:.1f}" for value in (min(values), max(values)))
        return self.words.format(" to ".join(ends))

    def pattern(self) -> re.Pattern[str]:
        """Return what matches the words with any figures."""
        return re.compile(r"[\d.]+(?: to [\d.]+)?".join(map(re.escape, self.words.split("{}"))))

    def write(self) -> int:
        """Update the figures in the page; return 1 unless it has the words exactly once."""
        text, count = self.pattern().subn(self.text(), self.page.read_text())
        if count != 1:
            print(f"{self.page.name} must have {self.words!r} once, on one line", file=sys.stderr)
            return 1
        self.page.write_text(text)
        return 0


def _compared(run: str, figure: str, peers: Sequence[str] = (REDIS, VALKEY)) -> list[Cell]:
    return [Cell(run, figure, build) for build in (COMPILED, *peers)]


def _modes(figure: str) -> list[Cell]:
    """Return a three-node figure in replicated mode and in cluster mode."""
    replicated = figure.replace("3 nodes", "3 nodes, one server")
    return [Cell("cluster", replicated), Cell("cluster", figure)]


def _three_nodes(figure: str) -> list[Cell]:
    """Return both modes, and the peers of replicated mode."""
    replicated, cluster = _modes(figure)
    peers = [replicated._replace(build=peer) for peer in (REDIS, VALKEY, ETCD)]
    return [replicated, cluster, *peers]


def _rows(
    run: str, pattern: str, figures: dict[str, str], peers: Sequence[str] = (REDIS, VALKEY)
) -> dict[str, Sequence[Cell | Ratio]]:
    """Return a row of respkv and the peers for each figure, whose name `pattern` completes."""
    return {
        label: _compared(run, pattern.format(figure), peers) for label, figure in figures.items()
    }


def _backlog(kind: str, figures: dict[str, str]) -> dict[str, Sequence[Cell | Ratio]]:
    return _rows("backlog", f"{kind}, {BACKLOG_JOBS:,}: {{}}", figures)


def _failover(name: str, *faults: str) -> list[Cell]:
    """Counts are means, because a median would hide what occurs in few rounds."""
    average = statistics.median if name == PAUSE else statistics.mean
    return [
        Cell("failover", f"{fault}{variant}: {name}", build, average)
        for variant, build in (("", COMPILED), ("", VALKEY), (WITH_WAIT, VALKEY))
        for fault in faults
    ]


def _reads(figure: str, setting: str = "") -> list[Cell]:
    own, *peers = _compared("reads", f"{READS} GETs for each SET: {figure}")
    return [own._replace(build=COMPILED + setting), *peers]


def _overload(name: str) -> list[Cell]:
    label = ROWS[name].label.format(ROWS[name].sizes[-1])
    return _compared("overload", f"{label}, {REPLICATED.name}", [VALKEY])


def _pipeline(commands: int) -> str:
    return f"pipeline of {commands}" if commands > 1 else "no pipeline"


def _single(run: str, figures: dict[str, str]) -> dict[str, Sequence[Cell | Ratio]]:
    """Return rows with one figure of respkv each."""
    return {label: [Cell(run, figure)] for label, figure in figures.items()}


def _cpu(workload: str) -> Ratio:
    return Ratio("applications", f"CPU per unit: {STANDALONE.label(workload)}", min)


def _replicated(workload: str) -> Ratio:
    return Ratio("applications-replicated", REPLICATED.label(workload))


def _replicated_cpu(workload: str) -> Ratio:
    return Ratio("applications-replicated", f"CPU per unit: {REPLICATED.label(workload)}", min)


def _leader_cpu(workload: str) -> Ratio:
    figure = f"the leader's CPU per unit: {REPLICATED.label(workload)}"
    return Ratio("applications-replicated", figure, min)


_SEARCH_SCALING: Final = {
    f"{name}{unit}": name
    for name, unit in (
        (share_name(knn_subject(VECTORS), SPREAD, KNN_NODES), ", in CPU time"),
        (cpu_name(WORD, SPREAD, FEW_MATCHES_NODES), ", µs"),
        (cpu_name(WORD, SPREAD, 1), ", µs"),
    )
}
_FAILOVER: Final = ("respkv", "Valkey with Sentinel", "with WAIT 1")
_SEEN: Final = {name: name for name in FAILURES} | {PAUSE: f"{PAUSE}, s"}
_COMPARED: Final = ("respkv", REDIS, VALKEY)
_ZONES: Final = Table(
    PAGE,
    f"{ALWAYS}, simulated delays",
    ("clients in three zones", *_COMPARED),
    _rows(
        "zones",
        "{}",
        {
            **{
                f"{rate:,} {figure}, {unit}": f"{rate:,} {figure}"
                for rate in Bench.rates
                for figure, unit in (
                    ("SETs/s: median", "ms"),
                    ("SETs/s: p99", "ms"),
                    ("SETs/s: CPU of all nodes", "cores"),
                )
            },
            "scripts/s of 32 clients": "scripts of 32 clients",
        },
    )
    | {
        f"{max(Bench.rates):,} requests/s, {READS} in {READS + 1} GETs: median GET, ms": _reads(
            "median GET"
        ),
        "the same with `read-consistency local`": _reads("median GET", LOCAL),
        "its median SET, ms": _reads("median write", LOCAL),
    },
)
_LIST: Final = _backlog(
    "list of 1 KB jobs",
    {
        "peak memory without the page cache, MB": "running",
        "restart after a save and `kill -9`, s": "restart",
        "pipelined RPOPs/s, files in the page cache": "jobs taken from the page cache",
        "pipelined RPOPs/s, files read from disk": "jobs taken from the device",
        "CPU of LPUSH, µs": "CPU of LPUSH",
    },
)
_MISSES: Final = Table(
    PAGE,
    EVERYSEC,
    ("CPU per request, µs", *_COMPARED),
    _rows(
        "misses",
        "400,000 strings and hashes: {}, CPU",
        {
            "pipelined GET within respkv's cache": "GET -P 16 within the cache",
            "pipelined GET beyond respkv's cache": "GET -P 16 from the page cache",
            "pipelined SET within respkv's cache": "SET -P 16 within the cache",
            "pipelined SET beyond respkv's cache": "SET -P 16 beyond the cache",
            "HGETALL, HSET and EXPIRE beyond respkv's cache": "HGETALL, HSET and EXPIRE",
        },
    ),
)
_ELEMENTS: Final = _rows(
    "elements",
    "memory of an element: {}, 1,000,000",
    {
        "bytes per hash field": "hash",
        "bytes per set member (string)": "set of strings",
        "bytes per set member (integer)": "set of integers",
        "bytes per sorted set member": "sorted set",
        "bytes per list item": "list",
        "bytes per stream entry": "stream",
    },
    [VALKEY],
)
_TLS: Final = "rate of SET at -P 1 by TLS"
TABLES: Final = {
    "application": Table(
        README,
        ALWAYS,
        (f"leader {KILLED} / {HOST_DEAD}", *_FAILOVER),
        {label: _failover(name, KILLED, HOST_DEAD) for name, label in _SEEN.items()}
        | {f"leader {CUT_OFF}: {LOST_WRITES}": _failover(LOST_WRITES, CUT_OFF)},
    ),
    "failover": Table(
        PAGE,
        ALWAYS,
        (f"leader {' / '.join(FAULTS)}", *_FAILOVER),
        {label: _failover(name, *FAULTS) for name, label in _SEEN.items()},
    ),
    "zones": _ZONES,
    "overload": Table(
        PAGE,
        ALWAYS,
        ("three nodes", "respkv", VALKEY),
        {
            label.format(ROWS[name].sizes[-1]): _overload(name)
            for name, label in {
                "login-storm": "retry storm of clients that log in, with a timeout of 1 s: timely replies, % of capacity",
                "short-login-storm": "the same with a short timeout: timely replies, % of capacity",
                "retry-storm": "retry storm without logins, with a short timeout: timely replies, % of capacity",
                "pooled-storm": "the same on {:,} pooled connections: timely replies, % of capacity",
                "full-cache": "{:,} pipelined SETs at `maxmemory`, with `allkeys-lru`: refused, %",
                "short-ttls": "{:,} SETs with a TTL of 100 ms: keys still stored after the last SET, %",
                "idle-workers": "{:,} idle workers in BRPOP: a node's disk writes, GB a day",
                "unread-replies": "{:,} unread GETs of 1 MB: a node's memory growth, MB",
                "idle-tls": "{:,} idle TLS clients that have read 1 MB: a node's memory growth, MB",
            }.items()
        },
    ),
    "backlog": Table(
        PAGE,
        EVERYSEC,
        (f"{BACKLOG_JOBS:,} elements", *_COMPARED),
        {f"list: {label}": cells for label, cells in _LIST.items()}
        | {
            f"{name}: {label}": cells
            for name, kind, write in (
                ("stream", "stream, half pending", "XADD"),
                ("sorted set", "delayed jobs", "ZADD"),
                ("hash", "hash", "HSET"),
            )
            for label, cells in _backlog(
                kind,
                {
                    "peak memory, MB": "running",
                    "restart, s": "restart",
                    f"CPU of {write}, µs": f"CPU of {write}",
                },
            ).items()
        }
        | {
            "sorted set, with respkv's default cache: CPU of ZADD, µs": _compared(
                "zadd", f"delayed jobs, {BACKLOG_JOBS:,}, default cache: CPU of ZADD"
            )
        },
    ),
    "misses": _MISSES,
    "device": Table(
        PAGE,
        EVERYSEC,
        ("CPU of a GET of 2 KB, µs", "respkv"),
        {
            source: [Cell("misses", f"200,000 values of 2 KB: GET {source}, CPU")]
            for source in ("from the page cache", "from the device")
        },
    ),
    "headline": Table(
        README,
        BY_MODE,
        ("measurement", *_COMPARED),
        {
            "median latency at 3,000 SETs/s in three zones, ms": _compared(
                "zones", "3,000 SETs/s: median"
            ),
            "their p99 latency, ms": _compared("zones", "3,000 SETs/s: p99"),
            "median GET in three zones, ms": _reads("median GET"),
            "the same with a [lease](docs/replicated.md#local-reads)": _reads("median GET", LOCAL),
            "BullMQ on three nodes, command batches/s": _compared(*_replicated("BullMQ")[:2]),
            **_backlog(
                "list of 1 KB jobs",
                {
                    f"memory for {BACKLOG_JOBS:,} jobs of 1 KB, standalone, without the page cache, MB": "running"
                },
            ),
        },
        marks_winners=True,
    ),
    "applications": Table(
        PAGE,
        BY_MODE,
        (
            "workload",
            "standalone: CPU, µs",
            "CPU ÷ best of Redis and Valkey",
            "replicated: units/s",
            "rate ÷ best of Redis and Valkey",
            "leader's CPU ÷ best of Redis and Valkey",
        ),
        {
            name: [
                *(
                    cell
                    for ratio in (_cpu(name), _replicated(name))
                    for cell in (Cell(ratio.run, ratio.figure), ratio)
                ),
                _leader_cpu(name),
            ]
            for name in WORKLOADS
        },
    ),
    "plain-build": Table(
        PAGE,
        EVERYSEC,
        (
            "standalone: CPU per unit, µs",
            "release build",
            "`pip install .`",
            "`pip install .`, second server",
        ),
        {
            name: [
                Cell(PLAIN_BUILD, f"{_cpu(name).figure}, everysec", build)
                for build in (COMPILED, BASELINE, CONTROL)
            ]
            for name in WORKLOADS
        },
    ),
    "standalone": Table(
        PAGE,
        ALWAYS,
        ("requests/s", *_COMPARED),
        {
            f"{row.test.upper()}, {_pipeline(row.pipeline)}": _compared(
                "throughput", f"{row.test.upper()} -P {row.pipeline}, {POLICY}"
            )
            for row in THROUGHPUT_ROWS
        },
        "Standalone, 50 clients, appendfsync always: requests per second",
    ),
    "three-nodes": Table(
        PAGE,
        ALWAYS,
        ("SETs/s", "respkv replicated", "respkv cluster", REDIS, VALKEY, ETCD),
        {
            clients: _three_nodes(f"SET, 3 nodes, {clients}")
            for clients in ("1 client", "32 clients", "128 clients")
        },
        "Three nodes, appendfsync always: SETs per second",
    ),
    "write-scaling": Table(
        PAGE,
        ALWAYS,
        ("write capacity", "no pipeline", "pipeline of 16"),
        {
            f"{name} ÷ {base}": [
                Cell("write-scaling", ratio_name(name, base, pipeline))
                for pipeline in REQUESTS_BY_PIPELINE
            ]
            for name, base in RATIOS
        },
    ),
    "memory": Table(
        PAGE,
        EVERYSEC,
        ("measurement", "respkv", VALKEY),
        _rows(
            "many-keys",
            "10,000,000 keys: {}",
            {
                "10,000,000 small keys: peak memory without the page cache, MB": "peak anonymous memory of all processes",
                "10,000,000 small keys: restart after a save and `kill -9`, s": "from kill -9 to the first read",
            },
            [VALKEY],
        )
        | _ELEMENTS,
    ),
    "large": Table(
        PAGE,
        EVERYSEC,
        ("longest wait of another client, ms", *_COMPARED),
        {
            name: _compared("large", f"longest wait beside {name} of 1,000,000")
            for name in ("RPUSH", "SADD", "ZUNIONSTORE", "a script's LRANGE")
        },
    ),
    "search": Table(
        PAGE,
        EVERYSEC,
        ("measurement", "respkv"),
        _single(
            "search",
            {
                "JSON.SET of 1 KB: CPU as a multiple of SET": f"JSON.SET against SET, {len(TEXT):,} bytes, pipeline 1",
                "JSON.GET: CPU as a multiple of GET": f"JSON.GET against GET, {len(TEXT):,} bytes, pipeline 1",
                "tag and range query with 100 matches: CPU, µs": "100,000 documents: CPU of a query, selective intersection",
                "building a tag and range index, s": "100,000 documents: time to build the index",
                "memory of the tag and range index, MiB": "100,000 documents: reported memory of the index",
                "KNN with 384 dimensions: CPU, ms": "100,000 vectors: CPU of KNN 10",
                "building an index of texts (50 words) and vectors (384 dimensions), s": "100,000 texts with vectors: time to build the index",
                "restart with the index of texts and vectors after a clean stop, s": "100,000 texts with vectors: restart until the index is built",
            },
        )
        | _single("search-scaling", _SEARCH_SCALING),
    ),
    "other": Table(
        PAGE,
        f"standalone with {ALWAYS}, unless the row says otherwise",
        ("measurement", "respkv"),
        _single(
            "features",
            {
                "INCR through `respkv.connect`: server CPU as a multiple of plain redis-py": "CPU, respkv.connect / redis-py, always: INCR",
                "100 pipelined SETs through `respkv.connect`: server CPU as a multiple of plain redis-py": "CPU, respkv.connect / redis-py, always: pipeline of 100 SETs",
                "pipelined SETs/s with the change feed": "feed events, under the same load",
                "pipelined SETs/s without the change feed": "SET, 50 clients, pipelines of 16, feed off",
                "HTTP GETs/s, 32 connections": "HTTP GET, 32 connections",
                "HTTP PUTs/s, 32 connections": "HTTP PUT, 32 connections",
                "start of the fixture `respkv_server` (`appendfsync no`), ms": "respkv_server ready",
                "start of the fixture `respkv_cluster` (`appendfsync no`), ms": "respkv_cluster ready",
            },
        )
        | _single(
            "production", {"SETs/s with TLS ÷ SETs/s without TLS, no pipeline (`everysec`)": _TLS}
        )
        | {f"for comparison, the same ratio of {VALKEY}": [Cell("production", _TLS, VALKEY)]}
        | {
            # The rounds fall into a fast and a slow group, between which a median would jump.
            "[loss of a site](sites.md#take-over) with 1+1 nodes: from the start of `cluster takeover --yes` to the first acknowledged write, mean, s": [
                Cell("site-loss", TAKEOVER, average=statistics.mean)
            ]
        }
        | _single(
            "tools",
            {
                "longest lag of `backup follow` under pipelined SETs, s": "backup follow, one node: longest lag",
                "`restore` of 1,000,000 keys and 1,000,000 logged writes, s": "restore of 1,000,000 keys and writes, one node",
                "`import` of a file, strings/s": "import of 1,000,000 strings, one node",
                "cut-over of a live import at 20,000 writes/s, without comparing the data, s": "live import at 20,000 writes/s: cut-over without the comparison",
                "comparing the data at a cut-over, while writes stay paused, keys/s": "live import at 20,000 writes/s: comparison",
            },
        ),
    ),
}
PHRASES: Final = {
    "cpu": Phrase(
        README,
        "needs {} times the CPU",
        [cpu(name) for cpu in (_cpu, _replicated_cpu) for name in WORKLOADS],
    ),
    "rate": Phrase(README, "serve {} times their rate", [_replicated(name) for name in WORKLOADS]),
    "elements": Phrase(
        README,
        "take {} times Valkey's memory",
        [Ratio(own.run, own.figure, min, [VALKEY]) for own, _ in _ELEMENTS.values()],
    ),
    "replicated-cpu": Phrase(
        PAGE, "together take {} times the CPU time", [_replicated_cpu(name) for name in WORKLOADS]
    ),
}


def begin(name: str) -> str:
    """Return the marker line in front of a table."""
    return f"<!-- figures: {name} -->"


def _number(value: float) -> str:
    if value >= 100 or not value:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def _runs(table: Table) -> list[str]:
    rows = table.measured_rows().values()
    return list(dict.fromkeys(cell.run for cells in rows for cell in cells))


def _build(run: str) -> str:
    about = _results(run)["about"]
    return f"{'Development' if DRAFT in about else 'Release'} build of {about['version']}"


def _cache(run: str) -> str:
    sizes = _results(run)["about"][CACHE_SIZES]
    shown = dict.fromkeys(f"{size / 2**20:,.0f}" for size in (min(sizes), max(sizes)))
    return f"{' to '.join(shown)} MiB"


def _with_winner(row: Sequence[Cell | Ratio]) -> list[str]:
    """Return a row's numbers with the best in bold."""
    own = Cell(row[0].run, row[0].figure)
    better = max if Figure(own.figure, own.stored()["unit"]).is_higher_better else min
    best = _number(better(cell.value() for cell in row))
    texts = [_number(cell.value()) for cell in row]
    return [f"**{text}**" if text == best else text for text in texts]


def _caption(table: Table) -> str:
    """Return the build and the cache of each run, with a link to its report."""
    reports: dict[str, dict[str, list[str]]] = {}
    folder = "bench/results" if table.page == README else "../bench/results"
    for run in _runs(table):
        link = f"[{run}]({folder}/{run}/report.md)"
        reports.setdefault(_build(run), {}).setdefault(_cache(run), []).append(link)
    sentences = [
        f"{build}, cache of "
        + " or ".join(f"{cache} ({', '.join(links)})" for cache, links in caches.items())
        for build, caches in reports.items()
    ]
    settings = f"; {table.settings}" if len(sentences) == 1 else f". Settings: {table.settings}"
    return f"{'. '.join(sentences)}{settings}."


def markdown(name: str) -> str:
    """Return a table with its plot and its sources."""
    table = TABLES[name]
    columns = table.columns
    lines = [f"| {' | '.join(columns)} |", f"|---|{'--:|' * (len(columns) - 1)}"]
    for label, cells in table.measured_rows().items():
        texts = (
            _with_winner(cells)
            if table.marks_winners
            else [_number(cell.value()) for cell in cells]
        )
        groups = itertools.batched(texts, len(texts) // (len(columns) - 1), strict=True)
        lines.append(f"| {label} | {' | '.join(map(' / '.join, groups))} |")
    if table.plot_title:
        part = "'s first rows" if len(table.measured_rows()) > PLOT_ROWS_MAX else ""
        lines += ["", f"![bar chart of the table{part}]({PLOTS.name}/{name}.svg)"]
    return "\n".join([*lines, "", _caption(table)])


def svg(table: Table) -> str:
    """Return a table's first rows as a horizontal bar chart, with a group of bars for each."""
    rows = dict(list(table.measured_rows().items())[:PLOT_ROWS_MAX])
    left, longest_bar, step = 150, 430, 18  # pixels
    names = table.columns[1:]
    colors = [*RESPKV_COLORS[: sum(name.startswith(PURE) for name in names)], *PEER_COLORS]
    largest = max(cell.value() for cells in rows.values() for cell in cells)
    shapes = [f'<text x="10" y="22" font-size="14">{escape(table.plot_title)}</text>']
    y = 32
    for label, cells in rows.items():
        y += step
        shapes.append(f'<text x="10" y="{y}" font-weight="bold">{escape(label)}</text>')
        for name, color, cell in zip(names, colors, cells, strict=False):
            y += step
            width = round(longest_bar * cell.value() / largest)
            shapes += [
                f'<text x="{left - 8}" y="{y}" text-anchor="end">{escape(name)}</text>',
                f'<rect x="{left}" y="{y - 11}" width="{width}" height="14" fill="{color}"/>',
                f'<text x="{left + width + 6}" y="{y}">{_number(cell.value())}</text>',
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
    """Print the tables and phrases, or write them and the plots; return 1 if a page lacks a marker."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true")
    if not parser.parse_args().write:
        print("\n\n".join([*map(markdown, TABLES), *map(Phrase.text, PHRASES.values())]))
        return 0
    PLOTS.mkdir(exist_ok=True)
    for path, content in plots().items():
        path.write_text(content)
    return max(
        *[
            replace_between(table.page, begin(name), markdown(name), END)
            for name, table in TABLES.items()
        ],
        *map(Phrase.write, PHRASES.values()),
    )


if __name__ == "__main__":
    sys.exit(main())
