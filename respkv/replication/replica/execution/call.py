"""Runs one handler, and turns its exception into a reply. Every loop over commands uses this."""

import logging
from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import (
    CommandError,
    DataDamaged,
    DataUnreadable,
    InvariantViolation,
    LogTimeBehind,
    ScriptTooSlow,
    ScriptUndone,
    drop_frames,
)
from respkv.data.commands.common.lost_values import lost_error, spread_loss
from respkv.data.commands.routing import spanning_keys
from respkv.data.commands.table import SCRIPT, Argv, Command, keys_of
from respkv.data.keyspace.cross_slot import ScriptFinding
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.storage.damage import RecordDamaged, RecordLost, RecordUnreadable
from respkv.data.wire.reply import Reply, note_call
from respkv.replication.replica.client import Client

logger = logging.getLogger(__name__)

_RERAISED: Final = (
    *(MemoryError, RecursionError, OSError, ImportError, SystemError, InvariantViolation),
    *(LogTimeBehind, ScriptTooSlow, ScriptUndone),
)
_ITSELF: Final = object()
_SAMPLE_STRIDE: Final = 61  # a prime, so that clients which take turns all appear

internal_errors = 0  # unexpected exceptions in handlers, which are bugs; CI fails if not 0
last_failed_command = ""


def error_reply(
    error: Exception, argv: list[bytes], keyspace: Keyspace | None = None
) -> CommandError:
    """Return the error reply for a handler's exception, whether a client error or a bug.

    The caller of a handler that may be logged passes its `keyspace`.

    Raises:
        MemoryError, RecursionError, OSError, ImportError, SystemError, InvariantViolation: the
            failure may not occur on other replicas, so this replica must stop.
        LogTimeBehind, ScriptTooSlow: the read must be retried as part of a batch.
        ScriptUndone: the batch must run again.
    """
    global internal_errors, last_failed_command
    if isinstance(error, CommandError):
        return error.without_frames()
    if isinstance(error, RecordLost):
        if keyspace is not None and keyspace.context.applying:
            spread_loss(keyspace, argv)
        return lost_error(drop_frames(error))
    if isinstance(error, RecordUnreadable):  # never raised while a logged command runs
        return DataUnreadable()
    if isinstance(error, _RERAISED):
        try:
            raise error
        finally:
            # Its traceback refers to this frame. With `del`, mypyc 2.5 emits code that crashes.
            error = Exception()
    internal_errors += 1
    last_failed_command = argv[0][:64].decode(errors="replace") if argv else "?"
    logger.error("internal error in %s", last_failed_command, exc_info=error)
    return CommandError(b"ERR internal error")


def execute(
    handler: Callable[[Any, list[bytes]], Reply],
    subject: object,
    argv: list[bytes],
    counted_as: object = _ITSELF,
) -> Reply:
    """Run one handler and convert its exception to an error reply, as `error_reply` does.

    A data command that raises counts as a failed call of the handler `counted_as`, unless None.
    """
    try:
        reply = handler(subject, argv)
    except Exception as error:
        if isinstance(subject, Keyspace):
            reply = error_reply(error, argv, subject)
            if counted_as is not None:
                subject.node.command_stats.fail(
                    handler if counted_as is _ITSELF else counted_as, argv
                )
            return reply
        # No other replica runs a command of the connection.
        return DataDamaged() if type(error) is RecordDamaged else error_reply(error, argv)
    note_call(reply, argv)
    return reply


def count_script_calls(keyspace: Keyspace, client: Client | None) -> None:
    """Add the calls of the scripts that have just run to their client's commands."""
    calls, keyspace.context.script_calls = keyspace.context.script_calls, 0
    if client is not None:
        client.count_script_calls(calls)


def count_cross_slot(
    node: NodeEnvironment, client: Client, command: Command, argvs: list[Argv]
) -> None:
    """Count the calls whose keys are in several slots. Scripts are counted when they run."""
    if not command.flags & SCRIPT:
        for argv in argvs:
            if keys := spanning_keys(keys_of(command, argv)):
                kind = (command.inner or command).display_name, b"", client.principal.name
                node.count_cross_slot(kind, client.describe(), keys)


def count_cross_slot_scripts(
    keyspace: Keyspace, user: bytes, client: Client | None
) -> list[ScriptFinding]:
    """Count the scripts that have just left their slot; return a sample of them."""
    findings, keyspace.context.cross_slot = keyspace.context.cross_slot, []
    described = "" if client is None else client.describe()
    sample: list[ScriptFinding] = []
    for finding in findings:
        count = keyspace.node.count_cross_slot(
            (finding[0], finding[1], user), described, finding[2]
        )
        if count < _SAMPLE_STRIDE or count % _SAMPLE_STRIDE == 0:
            sample.append(finding)
    return sample
