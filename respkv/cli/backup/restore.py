"""`respkv restore`: writes a past state into a running deployment."""

import argparse
import gc
import os
import shlex
import sys
from contextlib import ExitStack, closing
from dataclasses import asdict
from typing import Final

from respkv.cli.backup import common, undo
from respkv.cli.backup.moment import add_moment_options, check_moment_options, read_moment
from respkv.tools.admin.formatting import megabytes, number_ranges, plural, shown
from respkv.tools.backup.errors import BackupError, OutOfRange
from respkv.tools.backup.fence import open_fence
from respkv.tools.backup.history.cut import Cut, exactness
from respkv.tools.backup.history.source import History
from respkv.tools.backup.restore import Outcome, Restore, RestoreOptions, unfinished_restore
from respkv.tools.backup.times import format_duration, format_time
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.errors import FLUSHALL_ADVICE
from respkv.tools.remote.refusals import code_of
from respkv.tools.remote.router import Router

_INCOMPLETE: Final = (
    "The restore is incomplete, and the target has only some of the keys: run the same command "
    "again."
)
_NO_DEFAULT_USER: Final = (
    "All keys are restored, but the user 'default' may not be: check it with ACL GETUSER default, "
    "and set it with ACL SETUSER."
)
_NOT_FOR_UNDO: Final = (
    "from-dir", "at", "before", "every-write", "generation", "keep-existing", "db",
    "shift-deadlines", "no-users", "no-indexes",
)  # fmt: skip
_KEYS_SHOWN: Final = 20
_START_OVER: Final = f"empty the target with {FLUSHALL_ADVICE}, and run this command again"


def restore(arguments: list[str]) -> int:
    """Run a restore; return 1 if it fails, and 3 if an undo is incomplete."""
    parser = _parser()
    options = common.parse(parser, arguments)
    _check_undo_options(parser, options)
    check_moment_options(parser, options)
    if options.keep_existing and options.match is None:
        parser.error("--keep-existing requires --match; use --match '*' for all keys")
    if options.prefix == "":
        parser.error("--prefix is empty; omit it to restore the keys under their own names")
    if options.prefix and options.match is None and not options.undo_user:
        parser.error("--prefix requires --match; use --match '*' for all keys")
    gc.disable()  # collections would take longer than the replay; see `Restore.run`
    return common.run_reporting_errors("respkv restore", options, _run)


def _check_undo_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    if options.pause and not options.replay:
        parser.error("--pause requires --replay; no other restore needs to pause clients")
    if options.replay and not (options.undo_user and options.match):
        parser.error(
            "--replay requires --undo-user, and --match for the keys whose increments may be "
            "replayed; use --match '*' for all keys"
        )
    if not options.undo_user:
        if options.since or options.until:
            parser.error("--since and --until require --undo-user; choose a moment with --at")
        return
    if not options.since:
        parser.error("--undo-user requires --since TIME; respkv backup log --user finds it")
    if options.match and not options.replay:
        parser.error("--match cannot be combined with --undo-user, except for --replay")
    for name in _NOT_FOR_UNDO:
        value = getattr(options, name.replace("-", "_"))
        if value is not None and value is not False:
            parser.error(f"--{name} cannot be combined with --undo-user; omit one of them")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv restore",
        description="Write a past state into a running respkv, which must be empty unless --match "
        "or --undo-user is given. The source is never changed. By default, its latest state is restored.",
        parents=[common.shared_options()],
    )
    common.add_source_options(parser)
    add_moment_options(parser)
    add = parser.add_argument
    common.add_match_option(
        parser,
        "restore only these keys, into a live deployment, replacing keys of the same name; with "
        "--replay: the keys whose increments may be replayed",
    )
    add("--keep-existing", action="store_true", help="with --match: do not replace any key")
    add(
        "--undo-user",
        type=common.option_type(common.parse_user),
        metavar="USER",
        help="return the keys that this ACL user changed to their earlier state, unless they were "
        "written since; exit with 3 if any such conflicts remain",
    )
    common.add_period_options(parser, "with --undo-user: the writes")
    add(
        "--replay",
        action="store_true",
        help="with --undo-user and --match: give a key that was only incremented since its old "
        "state plus those increments",
    )
    add(
        "--pause",
        action="store_true",
        help="with --replay: if keys are too busy, pause writes for at most a second per partition",
    )
    add(
        "--prefix",
        metavar="TEXT",
        help="with --match: put this before each key's name; with --undo-user: restore the old "
        "states of the conflicts under such names",
    )
    add("--db", type=int, metavar="NUMBER", help="only this database; in cluster mode it becomes 0")
    add("--shift-deadlines", action="store_true", help="give each key the TTL that it had then")
    add("--no-users", action="store_true", help="do not restore ACL users")
    add("--no-indexes", action="store_true", help="do not restore search indexes")
    add("--dry-run", action="store_true", help="check everything, and show what would be restored")
    common.add_timeout_option(parser)
    return parser


def _run(options: argparse.Namespace) -> int:
    try:
        return undo.run(options) if options.undo_user else _restore(options)
    except ErrorReply as refusal:
        if code_of(refusal) != "FENCED":
            raise
        raise BackupError(
            f"{str(refusal).removeprefix('FENCED ').rstrip('.')}. This run has not restored all its "
            "keys: if you still need them, run it again once nothing else changes the target"
        ) from None


def _resumed_moment(
    options: argparse.Namespace, begun_ms: int, resources: ExitStack
) -> tuple[History, Cut]:
    """Read the moment of an unfinished restore. Another would leave keys that it has deleted."""
    unfinished = f"the target holds an unfinished restore of the state at {format_time(begun_ms)}"
    try:
        history, cut = read_moment(options, begun_ms, resources)
    except OutOfRange:
        raise BackupError(f"{unfinished}, which the source no longer has: {_START_OVER}") from None
    except BackupError as error:
        error.add_note(
            f"Also, {unfinished}: before you restore another, empty it with {FLUSHALL_ADVICE}."
        )
        raise
    if (options.every_write or options.from_dir) and cut.time_ms != begun_ms:
        raise BackupError(f"{unfinished}, and the source has changed since: {_START_OVER}")
    return history, cut


def _restore(options: argparse.Namespace) -> int:
    request = _request(options)
    with ExitStack() as resources:
        time_ms = options.at[1] if options.at else None
        if options.at:
            print(options.at[2], file=sys.stderr if options.json else sys.stdout, flush=True)
        router = resources.enter_context(closing(Router(options.target, options.timeout)))
        fence = open_fence(router)
        begun_ms = unfinished_restore(router, None if options.match else request)
        if begun_ms is None:
            history, cut = read_moment(options, time_ms, resources)
        else:
            history, cut = _resumed_moment(options, begun_ms, resources)
        plan = _plan(history, cut, is_repeat=begun_ms is not None)
        print("\n".join(plan), file=sys.stderr if options.json else sys.stdout, flush=True)
        settings = RestoreOptions(
            options.match, options.keep_existing, options.db, options.shift_deadlines,
            not options.no_users, options.dry_run, not options.no_indexes,
            os.fsencode(options.prefix or ""),
        )  # fmt: skip
        run = Restore(history, cut, router, fence, settings)
        try:
            run.run(request, is_repeat=begun_ms is not None)
        except BaseException as error:
            if fence is not None and not options.dry_run:
                fence.abort()
            if run.outcome.has_begun:
                note = _NO_DEFAULT_USER if run.outcome.has_all_keys else _INCOMPLETE
                error.add_note(note)
                if isinstance(error, KeyboardInterrupt):
                    print(f"respkv restore: interrupted. {note}", file=sys.stderr)
            raise
    if history.has_password and run.outcome.is_open and options.match is None:
        run.outcome.warnings.append(
            "The source required a password, and the target does not: set its requirepass."
        )
    result = asdict(run.outcome) | {
        "time": format_time(cut.time_ms),
        "exactness": exactness(history, cut),
        "partitions": [each.number for each in history.partitions],
        "partition_count": history.layout.count,
        "warnings": history.warnings + run.outcome.warnings,
        "existing_keys": [
            each._asdict() | {"key": each.key.decode(errors="backslashreplace")}
            for each in run.outcome.existing_keys
        ],
        "dry_run": options.dry_run,
    }
    del result["has_begun"], result["has_all_keys"], result["is_open"]
    common.show(options, result, _summary(run.outcome, options))
    return 0


def _request(options: argparse.Namespace) -> str:
    """Return the options that decide which keys are restored."""
    if options.from_dir:
        words = ["--from-dir", *sorted(map(os.path.abspath, options.from_dir))]
    else:
        words = [options.url if "://" in options.url else os.path.abspath(options.url)]
    given = {
        "--at": options.at and options.at[0],
        "--before": options.before,
        "--generation": options.generation,
        "--db": options.db,
    }
    words += [word for name, value in given.items() if value is not None for word in (name, value)]
    return shlex.join(map(str, words + ["--every-write"] * options.every_write))


def _plan(history: History, cut: Cut, is_repeat: bool) -> list[str]:
    present, count = [each.number for each in history.partitions], history.layout.count
    partitions = plural(count, "partition")
    if len(present) < count:
        partitions = f"partition {number_ranges(present)} of {count}"
    elif count > 1:
        partitions = f"all {partitions}"
    lines = [f"Source: {history.origin}, {partitions}; {cut.description}.", exactness(history, cut)]
    if is_repeat:
        lines.append("The target holds an unfinished run of this restore, which is repeated.")
    return lines + [f"Warning: {warning}" for warning in history.warnings]


def _conflicts(outcome: Outcome, is_dry_run: bool, has_prefix: bool) -> list[str]:
    lines = []
    if outcome.replaced:
        verb = "This would replace" if is_dry_run else "Replaced"
        lines.append(f"{verb} the target's value of {plural(outcome.replaced, 'key')}.")
    if outcome.kept:
        verb = "This would keep" if is_dry_run else "Kept"
        lines.append(f"{verb} the target's value for {plural(outcome.kept, 'key')}.")
    for each in outcome.existing_keys[:_KEYS_SHOWN]:
        place = f" in database {each.db}" if each.db else ""
        size = f": {each.elements:,} elements in the source" if each.elements > 1 else ""
        lines.append(f"  {shown(each.key)}{place}{size}")
    if len(outcome.existing_keys) > _KEYS_SHOWN:
        lines.append("  These are the largest; --json names more.")
    if outcome.existing_keys and has_prefix:
        lines.append("To have both values, choose a prefix that the target does not use.")
    elif outcome.existing_keys:
        lines.append("To have both values, restore such keys under new names: --prefix restored:")
    return lines


def _summary(outcome: Outcome, options: argparse.Namespace) -> list[str]:
    parts = [f"{outcome.keys:,} key{'s' * (outcome.keys != 1)}"]
    if outcome.libraries:
        parts.append(f"the function libraries {', '.join(outcome.libraries)}")
    if outcome.indexes:
        parts.append(f"the search indexes {', '.join(outcome.indexes)}")
    if outcome.users:
        parts.append(f"the users {', '.join(outcome.users)}")
    target = f"{options.host}:{options.port}"
    if not options.dry_run:
        lines = [f"Restored into {target}: {'; '.join(parts)}."]
    else:
        lines = [f"Nothing was written. This would restore into {target}: {'; '.join(parts)}."]
        if options.match is None:
            lines.append(f"The data takes about {megabytes(outcome.memory_bytes)} of memory.")
        elif outcome.unchanged:
            lines.append(f"That leaves out {outcome.unchanged:,} whose state would not change.")
        elif not (outcome.replaced or outcome.kept):
            lines.append("None of these keys was found in the target, so none would be replaced.")
    if not (outcome.keys or outcome.kept or outcome.expired or outcome.unchanged):
        lines.append(
            "No key existed at that moment, or none was selected. respkv backup log shows when "
            "keys were written and deleted."
        )
    lines += _conflicts(outcome, options.dry_run, bool(options.prefix))
    if outcome.kept_users:
        lines.append(f"The target keeps its own users {', '.join(outcome.kept_users)}.")
    if options.shift_deadlines:
        lines.append(f"Deadlines are {format_duration(outcome.shift_ms)} later than they were.")
    elif outcome.expired:
        lines.append(
            f"Left out {plural(outcome.expired, 'key')} whose deadline has passed since then; "
            "--shift-deadlines restores each key with the TTL that it had."
        )
    return lines + [f"Warning: {warning}" for warning in outcome.warnings]
