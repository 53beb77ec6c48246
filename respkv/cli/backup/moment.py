"""Chooses a moment of a backup or of data directories, for `respkv restore` and `respkv export`."""

import argparse
from contextlib import ExitStack

from respkv.cli.backup import common
from respkv.cli.backup.common import option_type
from respkv.tools.backup.catalog import read_catalog
from respkv.tools.backup.history.cut import Cut, cut_at, cut_at_end, cut_before
from respkv.tools.backup.history.source import History
from respkv.tools.backup.history.stored import StoredHistories
from respkv.tools.backup.history.survivors import history_of_directories
from respkv.tools.backup.history.writes import parse_id
from respkv.tools.backup.store import open_store
from respkv.tools.backup.times import means_now, parse_time


def add_moment_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that `read_moment` uses, besides `url` and `from_dir`."""
    add, moment = parser.add_argument, parser.add_mutually_exclusive_group().add_argument
    moment("--at", type=option_type(_parse_at), metavar="TIME", help=common.TIME_HELP)
    moment(
        "--before",
        type=option_type(parse_id),
        metavar="ID",
        help="the state before a write that respkv backup log has shown",
    )
    moment(
        "--every-write",
        action="store_true",
        help="each partition up to its last stored write, instead of one moment for all",
    )
    add("--generation", type=int, metavar="NUMBER", help="use only this generation of the backup")
    add("--accept-loss", action="store_true", help="with --from-dir: use damaged directories")


def check_moment_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    """Exit with a usage error if an option does not apply to the source."""
    if options.generation is not None and options.from_dir:
        parser.error("--generation applies only to a backup, not to --from-dir")
    if options.accept_loss and not options.from_dir:
        parser.error("--accept-loss applies only to --from-dir; omit it")


def _parse_at(text: str) -> tuple[str, int, str]:
    return text, *parse_time(text)


def read_moment(
    options: argparse.Namespace, time_ms: int | None, resources: ExitStack
) -> tuple[History, Cut]:
    """Read and verify the source. `time_ms` is that of --at, or of the restore to be continued."""
    is_now = bool(options.at) and means_now(options.at[0])  # no history reaches that far
    if options.from_dir:
        history = history_of_directories(options.from_dir, options.accept_loss, resources)
        if options.before:
            return history, cut_before(history, options.before)
        if options.at and time_ms is not None and not is_now:
            return history, cut_at(history, time_ms)
        return history, cut_at_end(history)
    store = open_store(options.url)
    catalog = read_catalog(store)
    if options.generation is not None:
        catalog = catalog.only(options.generation)
    stored = StoredHistories(store, catalog, resources)
    if options.before:
        return stored.before(options.before)
    if time_ms is not None and is_now and all([each.end_ms < time_ms for each in catalog.heads]):
        time_ms = None
    if time_ms is None or options.every_write:
        return stored.latest(options.every_write)
    return stored.at(time_ms)
