"""`respkv top`: shows what is slow, busy, large or running out, on all nodes."""

import argparse
import asyncio
import io
import json
import ssl
import sys
import time
from itertools import groupby
from typing import Any, Final

import rich.table
from redis.exceptions import ResponseError
from rich.console import Console, Group, RenderableType
from rich.filesize import decimal
from rich.live import Live
from rich.text import Text

from respkv.base.config.tokenizer import to_bytes
from respkv.cli.connection_options import add_options, tls_context, with_next_step
from respkv.cli.environment import drop_service_variables
from respkv.cli.suggestions import parse_options
from respkv.replication.cluster.client_ids import TOP_CLIENT_NAME
from respkv.tools.admin.health import AT_MAXCLIENTS
from respkv.tools.http.backend.connection import DEFAULT_USER, Login, Pool
from respkv.tools.http.backend.monitor import Monitor
from respkv.tools.http.backend.topology import Topology
from respkv.tools.http.credentials import Credentials
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.problems import Unauthorized
from respkv.tools.http.top.tables import Report, Table, printable
from respkv.tools.http.top.view import View

PERIOD_SECONDS: Final = 1.0
PRINTED_ROWS: Final = 10
_COLOURS: Final = {"ok": "green", "degraded": "yellow", "down": "red"}
_FORMATS: Final[dict[str, Any]] = {
    "count": "{:,.0f}".format,
    "rate": lambda rate: f"{rate:,.{int(rate < 10)}f}",
    "trend": "{:+,.1f}".format,
    "share": "{:.0%}".format,
    "ms": "{:,} ms".format,
    "seconds": "{} s".format,
    "bytes": decimal,
    "parts": lambda parts: ", ".join([f"{cause} {ms:,}" for cause, ms in parts.items()]),
}


def top(arguments: list[str]) -> int:
    """Run until Ctrl-C in a terminal, or else print one report; return 1 if the node refuses."""
    drop_service_variables()
    parser = argparse.ArgumentParser(
        prog="respkv top",
        description="Show what is slow, busy, large or running out, on all nodes.",
    )
    add_options(parser)
    parser.add_argument("--once", action="store_true", help="print one report, and exit")
    parser.add_argument("--json", action="store_true", help="print one report as JSON, and exit")
    parser.add_argument("--scan-seconds", type=float, default=5, metavar="S",
                        help="how long one report may scan the keys (default: 5)")  # fmt: skip
    options = parse_options(parser, arguments)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="replace")  # for the ellipsis, which must keep its width
    try:
        tls = tls_context(options, reloads=True)
    except ValueError as error:
        parser.error(str(error))
    try:
        report = asyncio.run(_watch(options, tls))
    except Unauthorized:
        problem = "the user or the password is missing or wrong; pass --user and --password"
    except ResponseError as error:
        problem = with_next_step(str(error))
    except (OSError, OverflowError) as error:
        problem = f"{options.host}:{options.port} does not answer ({str(error) or 'timeout'}); check --host, --port and --tls"
        if AT_MAXCLIENTS in str(error):
            problem = with_next_step(str(error))
    else:
        if options.json:
            print(json.dumps(report))
        else:
            Console(width=None if sys.stdout.isatty() else 160).print(draw(report, PRINTED_ROWS))
        return 0
    print(f"respkv top: {printable(problem.encode())}", file=sys.stderr)
    return 1


async def _watch(options: argparse.Namespace, tls: ssl.SSLContext | None) -> Report:
    login = Login(to_bytes(options.user) or DEFAULT_USER, to_bytes(options.password))
    pool, address = Pool(login, tls, TOP_CLIENT_NAME), (options.host, options.port)
    monitor = Monitor(*address, Credentials(), tls, pool)
    collector = Collector(monitor)
    view = View(collector, Topology(monitor), login)
    try:
        if b"\nnodes:1\r" not in await pool.call(address, "INFO", "respkv"):
            await pool.call(address, "RESPKV.CLUSTER", "NODES")  # or the peers would be left out
        if sys.stdout.isatty() and not (options.once or options.json):
            await _show_live(view)
        deadline, rounds_left = time.monotonic() + options.scan_seconds, 2  # for rates and trends
        while rounds_left:
            report, _ = await asyncio.gather(view.report(), asyncio.sleep(PERIOD_SECONDS))
            # A busy node takes longer to name its largest keys. An outage must not delay the report.
            is_searching = not (
                view.has_searched or report["missing_nodes"] or report["state"] == "down"
            )
            rounds_left -= view.has_scanned or (time.monotonic() >= deadline and not is_searching)
        return await view.report()
    finally:
        view.close()
        await collector.close()
        monitor.close()


async def _show_live(view: View) -> None:
    with Live(screen=True, auto_refresh=False) as live:
        while True:
            report, height = await view.report(), live.console.height
            rows = _fitting_rows(report, live.console)
            live.update(draw(report, rows, height >= 36), refresh=True)
            await asyncio.sleep(PERIOD_SECONDS)


def _lines(report: Report) -> list[list[Table]]:
    """Return the tables in pairs that stand side by side, if they answer the same question."""
    groups = [list(each) for _, each in groupby(report["tables"].values(), lambda t: t["question"])]
    return [group[at : at + 2] for group in groups for at in range(0, len(group), 2)]


def _fitting_rows(report: Report, console: Console) -> int:
    height, verdict = console.height, len(console.render_lines(Group(*_verdict(report))))
    *lengths, nodes = [max([len(each["rows"]) for each in line]) for line in _lines(report)]
    free = height - verdict - nodes - (len(lengths) + 1) * (2 + (height >= 36))
    fitting = [rows for rows in range(height) if sum([min(each, rows) for each in lengths]) <= free]
    return max([1, *fitting])


def draw(report: Report, rows_max: int, is_spaced: bool = True) -> Group:
    """Return the report for a console. Everything from the nodes is plain `Text`, never markup."""
    parts: list[RenderableType] = [*_verdict(report)]
    for line in _lines(report):
        grid = rich.table.Table.grid(padding=(0, 3), expand=True)
        for _ in line:
            grid.add_column(ratio=1)
        shown = None if line[0] is report["tables"]["nodes"] else rows_max
        grid.add_row(*[_table(each, shown) for each in line])
        parts += [Text(), grid] if is_spaced else [grid]
    return Group(*parts)


def _verdict(report: Report) -> list[Text]:
    lines = [_line("respkv top", report["reason"], _COLOURS[report["state"]])]
    for heading, findings in ("problem", report["advice"]), ("warning", report["warnings"]):
        for each in findings:
            if each["what"] != report["reason"]:
                lines.append(_line(heading, each["what"], "yellow"))
            lines.append(_line("", each["do"], ""))
    for line in lines:
        line.no_wrap = False
    return lines + [_line(*missing, "red") for missing in report["missing_nodes"].items()]


def _line(heading: str, text: str, style: str) -> Text:
    heading, text = [_encodable(printable(each.encode())) for each in (heading, text)]
    return Text.assemble((heading, "bold"), "  ", (text, style), no_wrap=True, overflow="ellipsis")


def _encodable(text: str) -> str:
    """Escape the characters that the output's encoding lacks, before the columns are measured."""
    encoding = sys.stdout.encoding or "utf-8"
    return text.encode(encoding, "backslashreplace").decode(encoding)


def _table(table: Table, rows_max: int | None) -> Group:
    drawn = rich.table.Table(
        box=None, expand=True, pad_edge=False, collapse_padding=True, header_style="cyan"
    )
    for _, heading, unit in table["columns"]:
        if unit in ("text", "parts", "word"):
            drawn.add_column(heading, no_wrap=True, ratio=None if unit == "word" else 1)
        else:
            drawn.add_column(heading, no_wrap=True, justify="right")
    for row in table["rows"][:rows_max]:
        cells = [(row[field], _FORMATS.get(unit, str)) for field, _, unit in table["columns"]]
        drawn.add_row(
            *[Text("-" if cell is None else _encodable(shown(cell))) for cell, shown in cells]
        )
    title, rows = table["title"], len(table["rows"])
    if drawn.row_count < rows:
        title += f" ({drawn.row_count} of {rows})"
    return Group(_line(title, table["note"], "dim"), drawn)
