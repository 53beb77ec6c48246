"""`respkv restore --undo-user`: reverts one user's writes, and reports the keys that it leaves."""

import argparse
import os
import re
import shlex
import sys
from contextlib import ExitStack, closing
from typing import Any, Final

from respkv.cli.backup import common
from respkv.cli.backup.undo_values import Values
from respkv.tools.admin.formatting import plural, shown
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.fence import Fence
from respkv.tools.backup.restore import unfinished_restore
from respkv.tools.backup.store import open_store
from respkv.tools.backup.times import format_time
from respkv.tools.backup.undo.live_log import LiveLog
from respkv.tools.backup.undo.pause import Pause
from respkv.tools.backup.undo.trace import RUN_PREFIX, Selection
from respkv.tools.backup.undo.undo import Conflict, Undo, UndoOutcome
from respkv.tools.http.codec.values import text_or_base64
from respkv.tools.remote.layout import target_status
from respkv.tools.remote.router import Router

INCOMPLETE: Final = 3  # the exit status if some of the user's writes remain, or may
_KEYS_SHOWN: Final = 100
_COPIES: Final = {
    "": "",
    "written": "; its old state {verb} in {name}",
    "absent": "; it did not exist before, or would have expired",
    "taken": "; {name} has another value, so choose another prefix",
}


def run(options: argparse.Namespace) -> int:
    """Undo, and return the exit status."""
    since_ms, until_ms = common.period(options)
    assert since_ms is not None
    selection = Selection(os.fsencode(options.undo_user), since_ms, until_ms, options.match)
    with ExitStack() as resources:
        router = resources.enter_context(closing(Router(options.target, options.timeout)))
        target_status(router)  # which refuses a target that cannot undo
        fence = Fence(router, RUN_PREFIX)
        unfinished_restore(router, None)
        log = LiveLog(open_store(options.url), since_ms, options.target, options.timeout, resources)
        values = resources.enter_context(closing(Values(options.json)))
        shows_values = options.dry_run and options.replay
        if options.dry_run:
            on_undone = values.add if shows_values else None
            undo = Undo(log, selection, router, None, resources, on_undone=on_undone)
            undo.run(os.fsencode(options.prefix or ""))
        else:
            pause = Pause(router) if options.pause else None
            undo = Undo(log, selection, router, fence, resources, pause)
            _run_fenced(undo, fence, options)
        findings = undo.outcome.findings
        may_have_written = findings.has_user or findings.unjudged or log.gaps
        if not may_have_written and selection.user not in router.call(b"ACL", b"USERS"):
            raise BackupError(
                f"there is no user {options.undo_user!r}, and the log has no write of that name in "
                "that time: respkv backup log shows who wrote when"
            )
        outcome, end_ms = undo.outcome, min(log.gaps.values(), default=None)
        earlier = _earlier_writes(log, selection)
    is_cut_short = end_ms is not None and (until_ms is None or until_ms > end_ms)
    warnings = _warnings(outcome, end_ms if is_cut_short else None)
    is_complete = not (outcome.conflicts or warnings)
    warnings += earlier  # the period is the operator's choice
    result = {
        "restored": outcome.restored,
        "deleted": outcome.deleted,
        "unchanged": outcome.unchanged,
        "replayed": outcome.replayed,
        "increments": outcome.increments,
        **({"values": values.listed()} if shows_values else {}),
        "conflicts": [_fields(each, options) for each in outcome.conflicts],
        "unjudged": outcome.findings.unjudged,
        "complete": is_complete,
        "warnings": warnings,
        "dry_run": options.dry_run,
    }
    lines = _summary(outcome, options, [] if options.json else values.listed())
    lines += [f"Warning: {each}" for each in warnings]
    common.show(options, result, lines)
    return 0 if is_complete else INCOMPLETE


def _run_fenced(undo: Undo, fence: Fence, options: argparse.Namespace) -> None:
    try:
        fence.begin("")
        undo.run(os.fsencode(options.prefix or ""))
        fence.finish(has_marker=False)
    except BaseException as error:
        fence.abort()
        note = f"Some keys may be undone already: run the command again, with {_period(options)}."
        error.add_note(note)
        if isinstance(error, KeyboardInterrupt):
            print(f"respkv restore: interrupted. {note}", file=sys.stderr)
        raise


def _earlier_writes(log: LiveLog, selection: Selection) -> list[str]:
    """Return a warning if the user has written before the period. The undo itself is over."""
    try:
        time_ms = log.first_write_ms(selection.user, selection.since_ms)
    except (BackupError, OSError) as error:
        return [f"Could not search the backup for earlier writes of this user: {error}."]
    if time_ms is None:
        return []
    warning = "This user also wrote before --since, which this run leaves as it is."
    earliest_ms = log.earliest_since_ms
    if earliest_ms <= time_ms:
        warning += f" To undo those writes too, repeat with --since {format_time(time_ms)}"
    else:
        warning += f" The backup lacks the state before the first write, at {format_time(time_ms)}."
        if earliest_ms < selection.since_ms:
            warning += (
                f" To undo all that it allows, repeat with --since {format_time(earliest_ms)}"
            )
    return [warning]


def _period(options: argparse.Namespace) -> str:
    """Return the times as absolute ones: a relative time would mean another period by now."""
    given = {"--since": options.since, "--until": options.until}
    return " ".join([f"{name} {format_time(time[0])}" for name, time in given.items() if time])


def _history_command(conflicts: list[Conflict], options: argparse.Namespace) -> str:
    words = ["respkv", "backup", "log", options.url, "--values", "--limit", "0"]
    words += ["--since", format_time(options.since[0])]
    for key in dict.fromkeys([each.key for each in conflicts]):
        words += ["--match", _pattern_of(key)]
    return shlex.join(words)


def _pattern_of(key: bytes) -> str:
    """Return a pattern that matches a key. Each byte that cannot be printed becomes a wildcard."""
    escaped = os.fsdecode(re.sub(rb"[][*?\\]|^-", rb"\\\g<0>", key))
    return "".join([at if at.isprintable() else "?" * len(os.fsencode(at)) for at in escaped])


def _fields(conflict: Conflict, options: argparse.Namespace) -> dict[str, Any]:
    return vars(conflict) | {
        "key": text_or_base64(conflict.key),
        "copy": conflict.copy or None,
        "history": _history_command([conflict], options),
    }


def _summary(outcome: UndoOutcome, options: argparse.Namespace, values: list[str]) -> list[str]:
    is_dry_run, conflicts = options.dry_run, outcome.conflicts
    restored, deleted = plural(outcome.restored, "key"), plural(outcome.deleted, "key")
    lines = [f"Restored {restored}, and deleted {deleted}."]
    if is_dry_run:
        lines = [f"Nothing was written. This would restore {restored}, and delete {deleted}."]
    if outcome.unchanged:
        lines.append(f"Already in the old state: {plural(outcome.unchanged, 'key')}.")
    if outcome.replayed:
        increments, keys = plural(outcome.increments, "increment"), plural(outcome.replayed, "key")
        lines.append(f"{'It would replay' if is_dry_run else 'Replayed'} {increments} on {keys}.")
    if values:
        lines += ["Each key's present and resulting value; --json gives them whole:", *values]
    if not (outcome.restored or outcome.deleted or outcome.unchanged or conflicts):
        lines.append(
            f"Found no write of {options.undo_user!r} in that time that is left to undo. respkv "
            "backup log shows who wrote when."
        )
    if not conflicts:
        return lines
    lines.append(
        f"{'This would leave' if is_dry_run else 'Left'} {plural(len(conflicts), 'key')} alone:"
    )
    for each in conflicts[:_KEYS_SHOWN]:
        name = shown(os.fsencode(options.prefix or "") + each.key)
        copy = _COPIES[each.copy].format(name=name, verb="would be" if is_dry_run else "is")
        place = f" in database {each.db}" if each.db else ""
        lines.append(f"  {shown(each.key)}{place}: {each.reason}{copy}")
    if len(conflicts) > _KEYS_SHOWN:
        lines.append(f"  These are the first {_KEYS_SHOWN}; --json lists all.")
    lines.append("This shows their history, as far as the backup has it:")
    lines.append(f"  {_history_command(conflicts[:_KEYS_SHOWN], options)}")
    if outcome.findings.has_unmatched:
        lines.append(
            "To keep later increments on top of the old states, name those keys with --replay "
            "--match PATTERN, and check the result with --dry-run."
        )
    if not options.prefix:
        lines.append(f"To get their old states too, repeat with {_period(options)} --prefix old:")
    return lines


def _warnings(outcome: UndoOutcome, end_ms: int | None) -> list[str]:
    """Return why the undo is incomplete, apart from its conflicts."""
    findings = outcome.findings
    warnings = [
        f"{shown(each.key)} was undone just after another write ({each.reason}). That write had "
        "changed nothing, but may be needed now."
        for each in outcome.overtaken
    ]
    if end_ms is not None:
        warnings.append(
            f"The backup has no log directly after {format_time(end_ms)}, and neither have the "
            "nodes, so later writes of this user are not undone. respkv backup follow prevents that."
        )
    if findings.unjudged:
        warnings.append(
            f"Could not judge {plural(findings.unjudged, 'write')} from before respkv cluster "
            "upgrade, for which the log names no user. Such writes are not undone."
        )
    if findings.others:
        warnings.append(
            f"This user also changed {', '.join(sorted(findings.others))}. Only keys are undone."
        )
    return warnings
