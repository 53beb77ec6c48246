"""`respkv backup log`: prints the writes that match a query, with their IDs."""

import argparse
import os
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any, Final

from respkv.cli.backup import common
from respkv.cli.backup.common import option_type
from respkv.tools.admin.formatting import plural, shown
from respkv.tools.backup.catalog import read_catalog
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.expiries import with_expiries
from respkv.tools.backup.history.search import Query, Search
from respkv.tools.backup.history.source import History
from respkv.tools.backup.history.stored import StoredHistories
from respkv.tools.backup.history.survivors import history_of_directories
from respkv.tools.backup.history.writes import EVENT, Write, parse_command_name
from respkv.tools.backup.store import open_store
from respkv.tools.backup.times import format_deadline, format_time
from respkv.tools.http.codec.values import text_or_base64

KEYS_SHOWN: Final = 5
ARGUMENTS_SHOWN: Final = 50


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of the subcommand."""
    common.add_source_options(parser)
    common.add_period_options(parser, "writes")
    parser.add_argument(
        "--user",
        dest="users",
        type=option_type(common.parse_user),
        action="append",
        default=[],
        metavar="NAME",
        help="writes of this ACL user; may be repeated",
    )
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
        "--values",
        action="store_true",
        help="show arguments and expiry times, and with --match when keys expired; replays the log",
    )
    parser.add_argument(
        "--limit",
        type=option_type(_parse_limit),
        default=100,
        metavar="NUMBER",
        help="show only the last matches (default: 100; 0: all)",
    )
    parser.set_defaults(user="")


def _parse_limit(text: str) -> int:
    if not text.isdecimal():
        raise ValueError("use a number of writes, or 0 for all")
    return int(text)


def run(options: argparse.Namespace) -> int:
    """Print the matching writes, oldest first; return 1 if damage may hide others."""
    users = frozenset(map(os.fsencode, options.users))
    search = Search(
        Query(*common.period(options), frozenset(options.command), options.match, users)
    )
    last: deque[Write] = deque(maxlen=options.limit or None)
    count = 0
    damage: list[str] = []
    with ExitStack() as resources:
        for history in _histories(options, search.query, damage, resources):
            found: deque[Write] = deque(maxlen=last.maxlen)
            for write in search.writes(history):
                found.append(write)
                count += 1
            writes = list(found)
            if options.values and (found or (options.match and search.query.overlaps(history))):
                try:
                    writes = with_expiries(history, search, found)
                except BackupError as error:
                    damage.append(str(error))
            count += len(writes) - len(found)
            last += writes
            search.finish(history)
    lines = [f"{'id':18}  {'time':24}  {'db':>2}  {'user':10}  command"]
    lines += [_line(write, options.values) for write in last]
    fields = [_fields(write, options.values) for write in last]
    result = {"matches": count, "writes": fields, "unjudged": search.unjudged, "problems": damage}
    common.show(options, result, lines if last else ["no write matches"])
    if count > len(last):
        print(
            f"These are only the last {len(last):,} of {count:,} matches; --limit 0 shows all.",
            file=sys.stderr,
        )
    if search.unjudged:
        print(
            f"Could not judge {plural(search.unjudged, 'write')} from before respkv cluster "
            "upgrade, for which the log names no user; omit --user to see all.",
            file=sys.stderr,
        )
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
    stored = StoredHistories(store, catalog, resources)
    for history in stored.logs(query.since_ms, query.until_ms, options.values):
        damage += history.warnings
        yield history


def _show_reach(ranges: list[tuple[int, int]], warnings: list[str]) -> None:
    covered = [
        f"The log covers {format_time(start)} to {format_time(end)}." for start, end in ranges
    ]
    for line in warnings + covered:
        print(line, file=sys.stderr)


def _fields(write: Write, has_values: bool) -> dict[str, Any]:
    index = write.index_name()
    fields: dict[str, Any] = {
        "id": None if write.id.step == EVENT else str(write.id),
        "time": format_time(write.time_ms),
        "db": write.db,
        "user": text_or_base64(write.user) or None,
        "command": write.name.decode(errors="backslashreplace"),
        "subcommand": write.subcommand.decode(errors="backslashreplace") or None,
        "keys": list(map(text_or_base64, write.named_keys())),
        **({} if index is None else {"index": text_or_base64(index)}),
    }
    if has_values:
        fields["arguments"] = list(map(text_or_base64, write.argv[1:]))
        fields["expires"] = [format_deadline(each) if each else None for each in write.deadlines]
    return fields


def _line(write: Write, has_values: bool) -> str:
    if has_values:
        head, rest, limit, noun = [write.name], write.argv[1:], ARGUMENTS_SHOWN, "arguments"
    else:
        head, limit, noun = [write.name, *filter(None, [write.subcommand])], KEYS_SHOWN, "keys"
        rest = write.named_keys() if write.index_name() is None else write.argv[1:]
    words = list(map(_quoted, head + rest[:limit]))
    if len(rest) > limit:
        words.append(f"(and {len(rest) - limit:,} more {noun})")
    deadlines = [each for each in zip(write.named_keys(), write.deadlines, strict=False) if each[1]]
    words += [
        f" ({_quoted(key)} expires {format_deadline(at)})" for key, at in deadlines[:KEYS_SHOWN]
    ]
    time, user = format_time(write.time_ms), _quoted(write.user or b"-")
    write_id = "-" if write.id.step == EVENT else str(write.id)
    return f"{write_id:18}  {time}  {write.db:2}  {user:10}  {' '.join(words)}"


def _quoted(word: bytes) -> str:
    """Return a key or a name as one word that is safe to print at a terminal."""
    text = shown(word)
    return text[1:-1] if word and b" " not in word and text[1:-1].encode() == word else text
