"""`respkv import`: copies the data of Redis or Valkey, from files or from a running server."""

import argparse
import os
import re
import shlex
import sys
from contextlib import closing
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Final

from respkv.cli.backup import common
from respkv.cli.migration.common import SOURCE_PASSWORD, URL_HELP, EventPrinter, parse_server
from respkv.tools.migration.copy import import_by_scan, import_files
from respkv.tools.migration.errors import ImportEnded, MigrationError
from respkv.tools.migration.inventory import Inventory
from respkv.tools.migration.live.cutover import PAUSE_HOURS, Cutover, CutoverOptions
from respkv.tools.migration.live.followers import STATUS_SECONDS, Followers, inspect_source
from respkv.tools.migration.live.link import SCAN_LIMITS
from respkv.tools.migration.server import Server
from respkv.tools.migration.target.deployment import FINISHED, Deployment, Request
from respkv.tools.remote.errors import FLUSHALL_ADVICE

_ADDRESS: Final = re.compile(r"[^/]+:\d+")


def import_(arguments: list[str]) -> int:
    """Run an import; return 1 if it fails."""
    parser = _parser()
    options = common.parse(parser, arguments)
    urls = [each for each in options.sources if _is_url(each)]
    if not (options.sources or options.finish or options.abort):
        parser.error("name an RDB file, an appendonlydir, or a running server as redis://HOST:PORT")
    if urls and len(options.sources) > 1:
        parser.error("give one URL; for a cluster, that of any node")
    if (options.scan or options.finish) and options.sources and not urls:
        parser.error("--scan and --finish apply to a running server, not to files")
    if (options.no_pause or options.no_compare) and not options.finish:
        parser.error("--no-pause and --no-compare require --finish")
    if options.dry_run and (options.finish or options.abort):
        parser.error("--dry-run cannot be combined with --finish or --abort")
    if options.abort and (options.sources or options.db is not None or options.skip_unsupported):
        parser.error("--abort ends the whole import: omit SOURCE, --db and --skip-unsupported")
    server = parse_server(parser, urls[0], SOURCE_PASSWORD) if urls else None
    if server is not None and options.db is None:
        options.db = server.db
    if options.db is not None and options.db < 0:
        parser.error("the number of a database cannot be negative")
    try:
        return common.run_reporting_errors("respkv import", options, partial(_run, parser, server))
    except KeyboardInterrupt as interrupt:
        print("respkv import: interrupted.", *getattr(interrupt, "__notes__", ()), file=sys.stderr)
        raise


def _is_url(source: str) -> bool:
    return "://" in source or bool(_ADDRESS.fullmatch(source) and not os.path.exists(source))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv import",
        description="Copy the data of Redis or Valkey into a running, empty respkv, which --host and "
        "--port name. A server or cluster is followed as by a replica, until --finish cuts over. "
        "The target refuses the writes of clients until the import ends.",
        epilog=f"{URL_HELP} Its password may also be in {SOURCE_PASSWORD}.",
        parents=[common.shared_options()],
    )
    add, action = parser.add_argument, parser.add_mutually_exclusive_group().add_argument
    add(
        "sources",
        nargs="*",
        metavar="SOURCE",
        help="RDB files (one for each master of a cluster), an appendonlydir, an AOF, or a URL",
    )
    add("--db", type=int, metavar="NUMBER", help="only this database; in cluster mode it becomes 0")
    add("--skip-unsupported", action="store_true", help="leave out what the target cannot take")
    add("--dry-run", action="store_true", help="check everything, and show what would be imported")
    action("--scan", action="store_true", help="copy once by SCAN, if the source refuses PSYNC")
    action("--finish", action="store_true", help="pause the source's writes, drain, and compare")
    action("--abort", action="store_true", help="end an unfinished import, and keep its keys")
    add("--no-pause", action="store_true", help="with --finish: you have stopped all writers")
    add("--no-compare", action="store_true", help="with --finish: do not compare the two sides")
    common.add_timeout_option(parser)
    return parser


def _run(
    parser: argparse.ArgumentParser, server: Server | None, options: argparse.Namespace
) -> int:
    origin = server.url if server else shlex.join(map(os.path.abspath, options.sources))
    is_live = options.finish or (server is not None and not options.scan)
    request = Request(
        origin + " --scan" * options.scan, is_live, options.db, options.skip_unsupported
    )
    with closing(Deployment(options.target, options.timeout)) as deployment:
        if options.abort:
            _abort(deployment, options)
        elif options.finish:
            if server is None and deployment.is_finished():
                raise MigrationError("the target holds no live import: the last one has finished")
            request = _continued(request, deployment.open_request())
            server = server or parse_server(parser, request.origin, SOURCE_PASSWORD)
            _finish(server, deployment, request, options)
        elif server is not None and is_live:
            _follow(server, deployment, request, options)
        else:
            _copy(server, deployment, request, options)
    return 0


def _copy(
    server: Server | None, deployment: Deployment, request: Request, options: argparse.Namespace
) -> None:
    say = partial(print, file=sys.stderr if options.json else sys.stdout, flush=True)

    def report(inventory: Inventory) -> None:
        say(inventory.describe())

    if server is None:
        paths = list(map(Path, options.sources))
        inventory = import_files(paths, deployment, request, options.dry_run, report)
    else:
        say(f"This is a one-time copy. {SCAN_LIMITS}.")
        inventory = import_by_scan(server, deployment, request, options.dry_run)
        report(inventory)
    keys = inventory.databases.total()
    what = f"{keys:,} key{'s' * (keys != 1)}"
    what += f" and {inventory.commands:,} commands" * bool(inventory.commands)
    done = "Nothing was written. This would import" if options.dry_run else "Imported"
    warnings = [f"Warning: {each}." for each in inventory.warnings]
    summary = f"{done} {what} into {options.host}:{options.port}."
    common.show(options, inventory.fields() | {"dry_run": options.dry_run}, [summary, *warnings])


def _follow(
    server: Server, deployment: Deployment, request: Request, options: argparse.Namespace
) -> None:
    with closing(EventPrinter(options.json)) as report:
        if options.dry_run:
            inspect_source(server, deployment, request, report)
            report("checked", "nothing was written; the import can begin", {})
            return
        try:
            with closing(Followers(server, deployment, request, report)) as followers:
                finish = f"respkv import --finish --host {options.host} --port {options.port}"
                if options.password or options.target.tls:
                    finish += ", with the same login and TLS options"
                report("started", f"importing {server.name}; to cut over, run {finish}", {})
                while True:
                    followers.watch(STATUS_SECONDS)
        except ImportEnded as ended:
            if ended.outcome != FINISHED:
                raise
            report("finished", str(ended), {})
        except KeyboardInterrupt as interrupt:
            interrupt.add_note("Continue with the same command, or end the import with --abort.")
            raise


def _continued(given: Request, begun: Request | None) -> Request:
    """Return the request of --finish, which need not repeat the URL and the options."""
    if begun is None or not begun.is_live:
        if given.origin:
            return given
        raise MigrationError(
            "the target holds no live import to finish: start one with respkv import "
            "redis://HOST:PORT"
        )
    return replace(
        begun,
        origin=given.origin or begun.origin,
        only_db=begun.only_db if given.only_db is None else given.only_db,
        skips_unsupported=given.skips_unsupported or begun.skips_unsupported,
    )


def _finish(
    server: Server, deployment: Deployment, request: Request, options: argparse.Namespace
) -> None:
    settings = CutoverOptions(not options.no_pause, not options.no_compare, options.timeout)
    with (
        closing(EventPrinter(options.json)) as report,
        closing(Cutover(server, deployment, request, report)) as cutover,
    ):
        try:
            outcome = cutover.run(settings)
        except BaseException as error:
            error.add_note(
                "A cut-over has finished meanwhile, so clients may switch to the target."
                if cutover.is_finished()
                else "Do not switch clients: the source remains in use."
            )
            raise
    scope = "the source" if request.only_db is None else f"the source's database {request.only_db}"
    writes = "supported write" if request.skips_unsupported else "write"
    lines = [f"The target has every {writes} of {scope}, after {outcome.drain_seconds:.2f} s."]
    if outcome.compared_keys is not None:
        verdict = (
            "Nothing supported differs" if request.skips_unsupported else "Both sides are equal"
        )
        lines.append(
            f"{verdict}: {outcome.compared_keys:,} keys, compared in "
            f"{outcome.compare_seconds:.2f} s."
        )
    lines += [f"Warning: {each}." for each in outcome.warnings]
    lines.append(f"Clients may switch to {options.host}:{options.port} now.")
    if settings.pauses:
        lines.append(
            f"The source's writes stay paused for {PAUSE_HOURS} hours, or until it restarts. To "
            "stay with the source instead, run CLIENT UNPAUSE on each of its masters."
        )
    common.show(
        options, {"event": "finished", "database": request.only_db, **asdict(outcome)}, lines
    )


def _abort(deployment: Deployment, options: argparse.Namespace) -> None:
    begun = deployment.open_request()
    summary = "The target holds no unfinished import."
    if begun is not None:
        deployment.abort()
        summary = (
            f"Aborted the import of {begun.origin}. The target keeps the keys that it has, which "
            f"may not be all; {FLUSHALL_ADVICE} removes them."
        )
    common.show(options, {"aborted": begun and begun.origin}, [summary])
