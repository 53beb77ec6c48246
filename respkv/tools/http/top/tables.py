"""The form of the report. It describes its own tables, so the terminal and the page agree."""

from typing import Any, Final, TypedDict

from respkv.tools.http.overview.model import Finding

ROWS_MAX: Final = 50
_LOAD: Final = "calls_per_second|Calls/s|rate, time_share|Time|share"
# The question, the title and the columns of each table
_TABLES: Final = {
    "slow": ("Why was it slow?", "Slow requests", "age_seconds|Age|seconds, total_ms|Total|ms, "
             "waits_ms|Spent on|parts, command|Command|text, client|Client|text, node|Node|word"),
    "clients": ("Who is busy?", "Busy clients", f"client|Client|text, node|Node|word, {_LOAD}"),
    "commands": ("Who is busy?", "Busy commands", f"command|Command|text, {_LOAD}"),
    "keys": ("Who is busy?", "Hot keys", f"db|DB|count, key|Key|text, {_LOAD}"),
    "scripts": ("Who is busy?", "Busy scripts", f"script|Script|text, source|Source|text, {_LOAD}"),
    "prefixes": ("What takes the space?", "Prefixes", "db|DB|count, prefix|Prefix|text, "
                 "keys|Keys|count, bytes|Size|bytes, without_ttl|No TTL|share"),
    "largest": ("What takes the space?", "Largest keys",
                "db|DB|count, key|Key|text, type|Type|word, bytes|Size|bytes"),
    "queues": ("Are my queues draining?", "Queues", "db|DB|count, key|Key|text, type|Type|word, "
               "length|Length|count, per_second|Trend/s|trend, blocked|Blocked|count, "
               "group|Slowest group|text, lag|Lag|count, pending|Pending|count"),
    "errors": ("Are clients served?", "Errors and evictions",
               "error|Error|text, node|Node|word, per_second|Rate/s|rate"),
    "connections": ("Are clients served?", "Connections", "host|Host|text, name|Name|text, "
                    "connections|Count|count, unread_bytes|Unread|bytes"),
    "nodes": ("What runs out next?", "Resources", "node|Node|word, role|Role|word, cpu|CPU|share, "
              "memory_bytes|Memory|bytes, memory_share|Used|share, "
              "disk_free_bytes|Free disk|bytes, descriptors|Files|count, "
              "descriptor_share|Used|share, connections|Clients|count, "
              "connection_share|Used|share"),
}  # fmt: skip

Row = dict[str, Any]


class Table(TypedDict):
    """A column is a field of the rows, its heading and its unit. An unknown figure is null."""

    question: str
    title: str
    columns: list[list[str]]
    rows: list[Row]
    is_sample: bool
    is_measuring: bool  # it is too early to conclude anything from a lack of rows
    note: str


class Report(TypedDict):
    """The verdict is that of the overview; `missing_nodes` says why, by address."""

    time: float
    state: str
    reason: str
    advice: list[Finding]
    warnings: list[Finding]
    missing_nodes: dict[str, str]
    tables: dict[str, Table]


def table(
    name: str, rows: list[Row], is_sample: bool, note: str, is_measuring: bool = False
) -> Table:
    """Return a table with the first of these rows, whose bytes become printable text."""
    question, title, columns = _TABLES[name]
    return Table(
        question=question,
        title=title,
        columns=[column.split("|") for column in columns.split(", ")],
        rows=[
            {
                field: printable(cell) if isinstance(cell, bytes) else cell
                for field, cell in row.items()
            }
            for row in (rows if name == "nodes" else rows[:ROWS_MAX])
        ],
        is_sample=is_sample,
        is_measuring=is_measuring,
        note=note,
    )


def printable(name: bytes) -> str:
    """Escape backslashes, invalid bytes and invisible characters, as the key browser does."""
    text = name.decode(errors="surrogateescape").replace("\\", "\\\\")
    return "".join([each if each.isprintable() else _escaped(ord(each)) for each in text])


def _escaped(code: int) -> str:
    return (
        f"\\x{code & 0xFF:02x}" if code < 0x80 or 0xDC80 <= code <= 0xDCFF else f"\\u{{{code:x}}}"
    )
