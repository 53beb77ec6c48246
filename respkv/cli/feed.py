"""`respkv feed`: turns the change feed on and off, and shows it."""

import argparse
import json
import os
import sys
import time
from contextlib import closing

from respkv.cli.backup import common
from respkv.data.keyspace.feed import DEFAULT_KEEP
from respkv.tools.admin.feed import NOW, OLDEST, Cursor, StreamStatus
from respkv.tools.admin.formatting import megabytes, shown
from respkv.tools.http.codec.values import text_or_base64
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.feed.client import POLL_SECONDS, FeedClient


def feed(arguments: list[str]) -> int:
    """Run a subcommand; return 1 if it fails."""
    parser = _parser()
    options = common.parse(parser, arguments)
    for name in ("keep", "count"):
        if (number := getattr(options, name, None)) is not None and number < 1:
            parser.error(f"--{name} must be at least 1")
    return common.run_reporting_errors("respkv feed", options, _run)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv feed", description="Record every committed change of a key in a stream."
    )
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    shared = common.shared_options()
    common.add_timeout_option(shared)

    def add(name: str, summary: str) -> argparse.ArgumentParser:
        return subcommands.add_parser(name, parents=[shared], help=summary, description=summary)

    on = add("on", "start recording changes, or change the retention")
    on.add_argument(
        "--prefix",
        type=os.fsencode,
        nargs="+",
        action="extend",
        default=[],
        help="record only keys that start with this; may be repeated",
    )
    on.add_argument(
        "--keep",
        type=int,
        metavar="N",
        help=f"events to keep in each stream (default: {DEFAULT_KEEP:,} in all streams together)",
    )
    add("off", "stop recording, and discard the events and consumer groups")
    add("status", "list the streams and their settings")
    tail = add("tail", "print events as they are committed")
    tail.add_argument(
        "--from",
        dest="start",
        default=NOW,
        metavar="CURSOR",
        help=f"'{NOW}' (default), '{OLDEST}', or the cursor that --json printed with an event",
    )
    tail.add_argument("--count", type=int, metavar="N", help="exit after this many events")
    return parser


def _run(options: argparse.Namespace) -> int:
    with closing(FeedClient(options.target, options.timeout)) as client:
        if options.subcommand == "on":
            client.turn_on(options.keep, options.prefix)
        elif options.subcommand == "off":
            client.turn_off()
        (_tail if options.subcommand == "tail" else _show_status)(options, client)
    return 0


def _show_status(options: argparse.Namespace, client: FeedClient) -> None:
    statuses = client.statuses()
    named = zip(client.names, statuses, strict=True)
    streams = {name.decode(): status for name, status in named if status is not None}
    if len(streams) == len(client.names):
        state, advice = "on", ""
    elif streams:
        state, advice = "partly on", " Repeat 'respkv feed on' or 'respkv feed off'."
    else:
        state, advice = "off", " Turn it on with 'respkv feed on'."
    if options.subcommand not in ("status", state):
        raise MigrationError(
            f"the change feed is {state}: another command has changed it meanwhile"
        )
    described = [
        {"name": name, **status._asdict(), "prefixes": list(map(text_or_base64, status.prefixes))}
        for name, status in streams.items()
    ]
    lines = [f"The change feed is {state}.{advice}", *map(_describe, streams, streams.values())]
    common.show(options, {"state": state, "streams": described}, lines)


def _describe(name: str, status: StreamStatus) -> str:
    keys = "prefixes " + ", ".join(map(shown, status.prefixes)) if status.prefixes else "all keys"
    return (
        f"{name}  {status.length:,} of {status.keep:,} events ({megabytes(status.memory_bytes)}), "
        f"last ID {status.last_id}, {keys}"
    )


def _tail(options: argparse.Namespace, client: FeedClient) -> None:
    streams = client.require_on()
    try:
        cursor = Cursor(options.start, streams)
    except ValueError as error:
        raise MigrationError(f"invalid --from: {error}") from None
    left = options.count or sys.maxsize
    while left:
        events = client.read(cursor)[:left]
        left -= len(events)
        for event in events:
            cursor.advance(event)
            if options.json:
                more = {"key": text_or_base64(event.key), "cursor": str(cursor)}
                print(json.dumps(event._asdict() | more))
            else:
                print(event.id, f"db{event.db}", event.event, shown(event.key))
        sys.stdout.flush()
        if not events:
            time.sleep(POLL_SECONDS)
