"""`respkv backup log`: prints the writes that match a query, with their IDs."""

import argparse
import os
import sys
from collections import deque
from collections.abc import Iterable
from contextlib import ExitStack
from typing import Any, Final

from respkv.backup.catalog import read_catalog
from respkv.backup.history.search import Query, find_writes
from respkv.backup.history.source import History
from respkv.backup.history.stored import StoredHistories
from respkv.backup.history.survivors import history_of_directories
from respkv.backup.history.writes import Write
from respkv.backup.store import open_store
from respkv.backup.times import format_time, parse_time
from respkv.cli.backup import common
from respkv.cli.backup.common import option_type

KEYS_SHOWN: Final = 5
KEY_BYTES_SHOWN: Final = 100


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of the subcommand."""
    common.add_source_options(parser)
    time = option_type(parse_time)
    parser.add_argument("--since", type=time, metavar="TIME", help=common.TIME_HELP)
    parser.add_argument("--until", type=time, metavar="TIME")
    parser.add_argument(
        "--command", action="append", default=[], metavar="NAME", help="may be repeated"
    )
    parser.add_argument(
        "--match",
        type=option_type(common.parse_pattern),
        metavar="PATTERN",
        help="writes that name a matching key, and flushes",
    )
    parser.add_argument(
        "--limit",
        type=int,
        default=100,
        metavar="NUMBER",
        help="show only the last matches (default: 100; 0: all)",
    )


def run(options: argparse.Namespace) -> int:
    """Print the matching writes, oldest first. Values are never printed."""
    for given in filter(None, (options.since, options.until)):
        print(given[1], file=sys.stderr)
    since_ms, until_ms = [given and given[0] for given in (options.since, options.until)]
    commands = frozenset([os.fsencode(name).upper() for name in options.command])
    last: deque[Write] = deque(maxlen=options.limit if options.limit > 0 else None)
    count = 0
    with ExitStack() as resources:
        histories = _histories(options, since_ms, until_ms, resources)
        for write in find_writes(histories, Query(since_ms, until_ms, commands, options.match)):
            last.append(write)
            count += 1
    lines = [f"{'id':18}  {'time':24}  {'db':>2}  {'user':10}  command", *map(_line, last)]
    result = {"matches": count, "writes": list(map(_fields, last))}
    common.show(options, result, lines if last else ["no write matches"])
    if count > len(last):
        print(f"These are the last {len(last)} of {count:,} matches; see --limit.", file=sys.stderr)
    return 0


def _histories(
    options: argparse.Namespace, since_ms: int | None, until_ms: int | None, resources: ExitStack
) -> Iterable[History]:
    if options.from_dir is None:
        store = open_store(options.url)
        return StoredHistories(store, read_catalog(store), resources).logs(since_ms, until_ms)
    history = history_of_directories(options.from_dir, True, resources)
    for line in (*history.warnings, f"The log reaches back to {format_time(history.start_ms)}."):
        print(line, file=sys.stderr)
    return [history]


def _fields(write: Write) -> dict[str, Any]:
    return {
        "id": str(write.id),
        "time": format_time(write.time_ms),
        "db": write.db,
        "user": write.user.decode(errors="backslashreplace") or None,
        "command": write.name.decode(errors="backslashreplace"),
        "keys": [key.decode(errors="backslashreplace") for key in write.named_keys()],
    }


def _line(write: Write) -> str:
    keys = write.named_keys()
    words = [_quoted(word) for word in (write.name, *keys[:KEYS_SHOWN])]
    if len(keys) > KEYS_SHOWN:
        words.append(f"(and {len(keys) - KEYS_SHOWN:,} more keys)")
    time, user = format_time(write.time_ms), _quoted(write.user or b"-")
    return f"{write.id!s:18}  {time}  {write.db:2}  {user:10}  {' '.join(words)}"


def _quoted(word: bytes) -> str:
    """Return a key or a name as one word that is safe to print at a terminal."""
    text = word[:KEY_BYTES_SHOWN].decode(errors="backslashreplace")
    if not text or not text.isprintable() or " " in text:
        text = repr(text)
    return text + ("..." if len(word) > KEY_BYTES_SHOWN else "")
