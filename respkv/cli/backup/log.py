"""`respkv backup log`: prints the writes that match a query, with their IDs."""

import argparse
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any, Final

from respkv.admin.formatting import shown
from respkv.backup.catalog import read_catalog
from respkv.backup.errors import BackupError
from respkv.backup.history.search import Query, find_writes
from respkv.backup.history.source import History
from respkv.backup.history.stored import StoredHistories
from respkv.backup.history.survivors import history_of_directories
from respkv.backup.history.writes import Write, parse_command_name
from respkv.backup.store import open_store
from respkv.backup.times import format_time, parse_time
from respkv.cli.backup import common
from respkv.cli.backup.common import option_type

KEYS_SHOWN: Final = 5


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of the subcommand."""
    common.add_source_options(parser)
    time = option_type(parse_time)
    parser.add_argument("--since", type=time, metavar="TIME", help=common.TIME_HELP)
    parser.add_argument("--until", type=time, metavar="TIME")
    parser.add_argument(
        "--command",
        type=option_type(parse_command_name),
        action="append",
        default=[],
        metavar="NAME",
        help="may be repeated",
    )
    common.add_match_option(parser, "writes that name a matching key, and flushes")
    parser.add_argument(
        "--limit",
        type=int,
        default=100,
        metavar="NUMBER",
        help="show only the last matches (default: 100; 0: all)",
    )


def run(options: argparse.Namespace) -> int:
    """Print the matching writes, oldest first; return 1 if damage may hide others."""
    for given in filter(None, (options.since, options.until)):
        print(given[1], file=sys.stderr)
    since_ms, until_ms = [given and given[0] for given in (options.since, options.until)]
    if options.since and options.until and since_ms > until_ms:
        raise BackupError("--since is later than --until: swap them")
    query = Query(since_ms, until_ms, frozenset(options.command), options.match)
    last: deque[Write] = deque(maxlen=options.limit if options.limit > 0 else None)
    count = 0
    damage: list[str] = []
    with ExitStack() as resources:
        for write in find_writes(_histories(options, query, damage, resources), query):
            last.append(write)
            count += 1
    lines = [f"{'id':18}  {'time':24}  {'db':>2}  {'user':10}  command", *map(_line, last)]
    result = {"matches": count, "writes": list(map(_fields, last)), "problems": damage}
    common.show(options, result, lines if last else ["no write matches"])
    if count > len(last):
        print(f"These are the last {len(last)} of {count:,} matches; see --limit.", file=sys.stderr)
    for problem in damage:
        print(f"respkv backup: {problem}, so some writes could not be searched", file=sys.stderr)
    return 1 if damage else 0


def _histories(
    options: argparse.Namespace, query: Query, damage: list[str], resources: ExitStack
) -> Iterator[History]:
    """Yield the histories to search, and add to `damage` what cannot be read of a backup."""
    if options.from_dir is not None:
        history = history_of_directories(options.from_dir, True, resources)
        _show_reach([(history.start_ms, history.end_ms)], history.warnings)
        yield history
        return
    store = open_store(options.url)
    catalog = read_catalog(store)
    _show_reach(catalog.ranges(), [])
    damage += map(str, catalog.damaged.values())
    for history in StoredHistories(store, catalog, resources).logs(query.since_ms, query.until_ms):
        damage += history.warnings
        yield history


def _show_reach(ranges: list[tuple[int, int]], warnings: list[str]) -> None:
    covered = [
        f"The log covers {format_time(start)} to {format_time(end)}." for start, end in ranges
    ]
    for line in warnings + covered:
        print(line, file=sys.stderr)


def _fields(write: Write) -> dict[str, Any]:
    index = write.index_name()
    return {
        "id": str(write.id),
        "time": format_time(write.time_ms),
        "db": write.db,
        "user": write.user.decode(errors="backslashreplace") or None,
        "command": write.name.decode(errors="backslashreplace"),
        "subcommand": write.subcommand.decode(errors="backslashreplace") or None,
        "keys": [key.decode(errors="backslashreplace") for key in write.named_keys()],
        **({} if index is None else {"index": index.decode(errors="backslashreplace")}),
    }


def _line(write: Write) -> str:
    keys = write.named_keys() if write.index_name() is None else write.argv[1:]
    words = [
        _quoted(word)
        for word in (write.name, *filter(None, [write.subcommand]), *keys[:KEYS_SHOWN])
    ]
    if len(keys) > KEYS_SHOWN:
        words.append(f"(and {len(keys) - KEYS_SHOWN:,} more keys)")
    time, user = format_time(write.time_ms), _quoted(write.user or b"-")
    return f"{write.id!s:18}  {time}  {write.db:2}  {user:10}  {' '.join(words)}"


def _quoted(word: bytes) -> str:
    """Return a key or a name as one word that is safe to print at a terminal."""
    text = shown(word)
    return text[1:-1] if word and b" " not in word and text[1:-1].encode() == word else text
