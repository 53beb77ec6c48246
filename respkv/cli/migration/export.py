"""`respkv export`: writes one moment as an RDB file, or keeps another server up to date."""

import argparse
import gc
import signal
from contextlib import ExitStack, closing
from dataclasses import asdict
from functools import partial
from pathlib import Path

from respkv.cli.backup import common
from respkv.cli.backup.moment import add_moment_options, check_moment_options, read_moment
from respkv.cli.migration.common import TARGET_PASSWORD, URL_HELP, EventPrinter, parse_server
from respkv.data.keyspace.rdb.dialects import parse_dialect
from respkv.tools.admin.formatting import megabytes
from respkv.tools.backup.history.cut import exactness
from respkv.tools.backup.times import format_time
from respkv.tools.migration.export import current_history, export_history, new_file
from respkv.tools.migration.feed.client import FeedClient
from respkv.tools.migration.feed.mirror import LiveExport
from respkv.tools.migration.server import Server


def export(arguments: list[str]) -> int:
    """Run an export; return 1 if it fails."""
    parser = _parser()
    options = common.parse(parser, arguments, needs_source=False)
    has_moment = options.at or options.before or options.every_write
    if (has_moment and not (options.url or options.from_dir)) or (
        options.generation is not None and not options.url
    ):
        parser.error("a past moment requires --from-backup URL")
    check_moment_options(parser, options)
    if options.url or options.from_dir:
        common.check_offline(parser, options)
    if options.follow is not None:
        server = parse_server(parser, options.follow, TARGET_PASSWORD)
        if options.file or options.dialect or server.db:
            parser.error("--follow copies all databases to a server: omit FILE, --for and /DB")
        return common.run_reporting_errors("respkv export", options, partial(_follow, server))
    if options.file in (None, "-") or "://" in options.file:
        parser.error("name a file to write, such as dump.rdb, or a server with --follow URL")
    gc.disable()  # collections would take longer than the replay
    return common.run_reporting_errors("respkv export", options, _run)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv export",
        description="Write one moment of a running respkv, or of a backup, as an RDB file that Redis "
        "and Valkey load; or keep one of them up to date.",
        epilog=f"{URL_HELP} The password may also be in {TARGET_PASSWORD}.",
        parents=[common.shared_options()],
    )
    add, source = parser.add_argument, parser.add_mutually_exclusive_group().add_argument
    add("file", nargs="?", metavar="FILE", help="the file to write, such as dump.rdb")
    add(
        "--for",
        dest="dialect",
        type=_dialect,
        metavar="SERVER",
        help="redis, valkey, or an older release such as redis-7.4: the server that will load the "
        "file; required if servers store the data differently, as they do field deadlines",
    )
    add("--force", action="store_true", help="replace an existing file, or a server's keys")
    source("--follow", metavar="URL", help="keep this server up to date from the change feed")
    source("--from-backup", dest="url", metavar="URL", help=f"read a backup: {common.URL_HELP}")
    source("--from-dir", nargs="+", metavar="DIR", help="read the directories of stopped nodes")
    add_moment_options(parser)
    common.add_timeout_option(parser)
    return parser


def _dialect(name: str) -> str:
    try:
        parse_dialect(name)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"invalid choice {name!r}: {error}") from None
    return name


def _follow(server: Server, options: argparse.Namespace) -> int:
    with (
        closing(FeedClient(options.target, options.timeout)) as source,
        closing(EventPrinter(options.json)) as printer,
    ):
        live = LiveExport(source, server, printer)
        live.check(options.force)

        def stop(number: int, _: object) -> None:
            signal.signal(number, signal.SIG_DFL)
            live.is_stopping = True

        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, stop)
        live.run(options.timeout)
    return 0


def _run(options: argparse.Namespace) -> int:
    with ExitStack() as resources, new_file(Path(options.file), options.force) as file:
        if options.url or options.from_dir:
            history, cut = read_moment(options, options.at[1] if options.at else None, resources)
        else:
            history, cut = current_history(options.target, options.timeout, resources)
        exported = export_history(history, cut, file, options.dialect)
    lines = [
        f"Source: {history.origin}; {cut.description}.",
        exactness(history, cut),
        f"Wrote {exported.keys:,} key{'s' * (exported.keys != 1)} to {options.file} "
        f"({megabytes(exported.bytes)}), for {exported.readers}.",
        *[f"Warning: {warning}" for warning in exported.warnings],
    ]
    moment = {"time": format_time(cut.time_ms), "exactness": exactness(history, cut)}
    common.show(options, asdict(exported) | moment, lines)
    return 0
