"""`respkv backup`: creates, follows, inspects, copies and prunes backups."""

import argparse
import json
import signal
import sys
import threading
from contextlib import closing
from typing import Any, Final

from respkv.base.system import system
from respkv.cli.backup import common, log
from respkv.cli.backup.common import option_type, show
from respkv.data.log.spares import is_disk_full
from respkv.tools.admin.formatting import megabytes, plural
from respkv.tools.backup.capture.base import create_backup
from respkv.tools.backup.capture.follow import FollowOptions, follow
from respkv.tools.backup.capture.nodes import Nodes
from respkv.tools.backup.capture.upkeep import Keep
from respkv.tools.backup.catalog import find_missing, read_catalog, verify
from respkv.tools.backup.copying import copy_backup
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.generation import Head
from respkv.tools.backup.retention import prune, record_retention
from respkv.tools.backup.store import open_store
from respkv.tools.backup.times import format_duration, format_time, now_ms, parse_duration

_OFFLINE: Final = ("list", "verify", "copy", "prune", "log")


def backup(arguments: list[str]) -> int:
    """Run a subcommand; return 1 if it fails, or finds damage."""
    parser = _parser()
    options = common.parse(parser, arguments)
    if options.subcommand == "prune" and options.keep is None and options.keep_last is None:
        parser.error("state what to keep: --keep DURATION, --keep-last NUMBER, or both")
    if options.subcommand in _OFFLINE:
        common.check_offline(parser, options)
    return common.run_reporting_errors("respkv backup", options, options.run)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv backup",
        description="Back up a deployment while it serves clients. To restore, see respkv restore.",
    )
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    duration = option_type(parse_duration)

    def add(name: str, run: Any, summary: str, has_url: bool = True) -> argparse.ArgumentParser:
        shared = common.shared_options(is_offline=name in _OFFLINE)
        added = subcommands.add_parser(  # the --user of `log` replaces the login
            name, parents=[shared], help=summary, description=summary, conflict_handler="resolve"
        )
        added.set_defaults(run=run)
        if has_url:
            added.add_argument("url", metavar="URL", help=common.URL_HELP)
        return added

    common.add_timeout_option(add("create", _create, "store the current state"))
    following = add("follow", _follow, "keep storing every committed write, until stopped")
    common.add_timeout_option(following)
    following.add_argument(
        "--base-every",
        type=duration,
        default="24h",
        metavar="DURATION",
        help="take a new base at least this often, if there were writes (default: 24h)",
    )
    retention = following.add_mutually_exclusive_group()
    retention.add_argument(
        "--keep", type=duration, metavar="DURATION", help="also prune, with this retention"
    )
    retention.add_argument(
        "--min-keep",
        type=duration,
        metavar="DURATION",
        help="like --keep, but never shorten the retention that the backup has recorded",
    )
    add("list", _list, "show the time ranges that can be restored")
    add("verify", _verify, "read every object, and check its checksum")
    copying = add("copy", _copy, "copy a backup, also while it is being written")
    copying.add_argument("destination", metavar="DESTINATION", help="a URL that holds no backup")
    pruning = add("prune", _prune, "delete what a retention does not need")
    pruning.add_argument(
        "--keep", type=duration, metavar="DURATION", help="keep this much of the past, such as 7d"
    )
    pruning.add_argument(
        "--keep-last",
        type=option_type(_parse_count),
        metavar="NUMBER",
        help="keep at least this many generations (default: 1)",
    )
    pruning.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    log.add_options(add("log", log.run, "find writes, and print their IDs", False))
    add("release", _release, "after a backup was abandoned, stop keeping the log for it", False)
    return parser


def _parse_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise ValueError("use a number of at least 1: the newest generation is always kept")
    return int(text)


def _fields(head: Head) -> dict[str, Any]:
    return {
        "generation": head.number,
        "start": format_time(head.start_ms),
        "end": format_time(head.end_ms),
        "mode": head.mode,
        "partitions": len(head.ranges),
        "bytes": head.total_bytes,
    }


def _create(options: argparse.Namespace) -> int:
    store = open_store(options.url)
    head = create_backup(store, options.target, options.timeout)
    summary = (
        f"stored the state at {format_time(head.end_ms)} as generation {head.number} of "
        f"{store.url}: {plural(len(head.ranges), 'partition')}, {megabytes(head.total_bytes)}"
    )
    show(options, _fields(head), [summary])
    return 0


def _follow(options: argparse.Namespace) -> int:
    system.share_heap()
    stop = threading.Event()

    def handle_signal(number: int, _: object) -> None:
        signal.signal(number, signal.SIG_DFL)  # a second signal ends the process at once
        threading.Thread(target=stop.set).start()  # the interrupted code may hold the event's lock

    def report(event: str, message: str) -> None:
        time = format_time(now_ms())
        fields = {"time": time, "event": event, "message": message}
        line = json.dumps(fields) if options.json else f"{time} {message}"
        try:
            print(f"{line}\n", end="", flush=True)  # in one piece, because two threads report
        except OSError as error:
            if not is_disk_full(error):
                raise

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, handle_signal)
    if system.sighup and signal.getsignal(system.sighup) != signal.SIG_IGN:  # as under nohup
        signal.signal(system.sighup, handle_signal)
    keep_ms = options.keep if options.min_keep is None else options.min_keep
    keep = None if keep_ms is None else Keep(keep_ms, is_minimum=options.min_keep is not None)
    settings = FollowOptions(options.base_every, keep, options.timeout)
    follow(open_store(options.url), options.target, settings, stop, report)
    return 0


def _list(options: argparse.Namespace) -> int:
    store = open_store(options.url)
    catalog = read_catalog(store)
    ranges, gaps = catalog.ranges(), list(catalog.gaps())
    damage = find_missing(store, catalog)
    lines = [f"{'generation':>10}  {'from':24}  {'to':24}  {'size':>12}"]
    lines += [
        f"{head.number:10}  {format_time(head.start_ms)}  {format_time(head.end_ms)}  "
        f"{megabytes(head.total_bytes):>12}"
        for head in catalog.heads
    ]
    lines.append("")
    timeline = [(start, end, "restorable:", "") for start, end in ranges]
    timeline += [(start, end, "gap:", f" ({cause})") for start, end, cause in gaps]
    for start, end, kind, cause in sorted(timeline):
        lines.append(f"{kind:11} {format_time(start)} to {format_time(end)}{cause}")
    age_ms = max(0, now_ms() - ranges[-1][1]) if ranges else None
    if age_ms is not None:
        lines.append(f"The latest state is {format_duration(age_ms)} old.")
    later_ms = catalog.heads[-1].later_writes_ms if catalog.heads else None
    if later_ms is not None:
        lines.append(
            f"Some partitions have writes until {format_time(later_ms)}; see respkv restore "
            "--every-write."
        )
    result = {
        "ranges": [{"start": format_time(start), "end": format_time(end)} for start, end in ranges],
        "gaps": [
            {"start": format_time(start), "end": format_time(end), "cause": cause}
            for start, end, cause in gaps
        ],
        "age_seconds": None if age_ms is None else age_ms / 1000,
        "generations": list(map(_fields, catalog.heads)),
        "problems": damage,
    }
    show(options, result, lines)
    return _report_damage(damage)


def _verify(options: argparse.Namespace) -> int:
    store = open_store(options.url)
    catalog = read_catalog(store)
    objects, problems = verify(store, catalog)
    size = sum([head.total_bytes for head in catalog.heads])
    summary = (
        f"{plural(len(catalog.heads), 'generation')}, {plural(objects, 'object')}, "
        f"{megabytes(size)}: {plural(len(problems), 'problem') if problems else 'all are intact'}"
    )
    result = {"ok": not problems, "objects": objects, "bytes": size, "problems": problems}
    show(options, result, [summary])
    return _report_damage(problems)


def _report_damage(problems: list[str]) -> int:
    for problem in problems:
        print(f"respkv backup: {problem}", file=sys.stderr)
    if problems:
        print(
            "Copy these objects back from a copy of the backup. Otherwise, make a new backup at "
            "another URL; respkv restore --dry-run shows what this one can still restore.",
            file=sys.stderr,
        )
    return 1 if problems else 0


def _copy(options: argparse.Namespace) -> int:
    destination = open_store(options.destination)
    heads = copy_backup(open_store(options.url), destination)
    summary = (
        f"copied {plural(len(heads), 'generation')} to {destination.url}, up to the state at "
        f"{format_time(heads[-1].end_ms)}"
    )
    show(options, {"generations": list(map(_fields, heads))}, [summary])
    return 0


def _prune(options: argparse.Namespace) -> int:
    store = open_store(options.url)
    heads = prune(store, options.keep or 0, options.keep_last or 1, options.dry_run)
    if options.keep is not None and not options.dry_run:
        try:
            record_retention(store, options.keep)
        except BackupError as error:  # the generations are deleted, so the result must be shown
            print(f"respkv backup: the retention was not recorded: {error}", file=sys.stderr)
    action = "would delete" if options.dry_run else "deleted"
    lines = [
        f"{action} generation {head.number}: {format_time(head.start_ms)} to "
        f"{format_time(head.end_ms)}, {megabytes(head.total_bytes)}"
        for head in heads
    ]
    result = {"deleted": list(map(_fields, heads)), "dry_run": options.dry_run}
    show(options, result, lines or ["nothing to delete"])
    return 0


def _release(options: argparse.Namespace) -> int:
    with closing(Nodes(options.target, [])) as nodes:
        nodes.connect()
        poll = nodes.poll()
        for status in poll.nodes:
            status.link.submit("RELEASE").result()
    released = [status.link.address for status in poll.nodes]
    lines = [f"{address} no longer keeps the log for backups" for address in released]
    lines += [f"not released, run this again later: {problem}" for problem in poll.problems]
    show(options, {"released": released, "problems": poll.problems}, lines)
    return 1 if poll.problems else 0
