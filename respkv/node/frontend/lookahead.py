"""Looks at a pipeline's requests before any of them runs, so that they can be kept together."""

from typing import Final

from respkv.acl.prepared import PreparedPermissions
from respkv.commands.common.blocking import may_wait
from respkv.commands.generic.sort import is_logged
from respkv.commands.routing import slot_of_command
from respkv.commands.table import (
    ADMIN,
    BLOCKING,
    CONNECTION,
    INTERNAL,
    MAY_STORE,
    NO_AUTH,
    NOT_ORDINARY,
    READONLY,
    SCRIPT,
    SPECULATIVE,
    TABLE,
    WRITE,
    Command,
    lookup,
)
from respkv.errors import CommandError
from respkv.node.acl.conditional import is_checked_by_replica
from respkv.node.clients.session import Session
from respkv.node.cluster_service import Mode
from respkv.node.frontend import once
from respkv.replica.apply.transaction import PUBLISHES
from respkv.replica.pipeline import BYTES_MAX, COMMANDS_MAX, Pipeline
from respkv.wire.run import Argv, Run

NEVER_FAST: Final = INTERNAL | NO_AUTH | ADMIN  # these have checks of their own
_NOT_PLAIN: Final = NOT_ORDINARY | SPECULATIVE | INTERNAL
_ONCE: Final = once.ONCE


def describe(runs: list[Run]) -> Pipeline:
    """Return the pipeline of these requests. Of a long one, only the first runs are examined."""
    pipeline = Pipeline(False, 0)
    pipeline.is_plain, pipeline.last_run = len(runs) <= COMMANDS_MAX, runs[-1][0]
    commands = size = 0
    has_message = False
    is_queued = writes = False  # within MULTI, and whether that transaction writes
    for argvs, raw in runs if len(runs) <= COMMANDS_MAX else runs[:COMMANDS_MAX]:
        commands += len(argvs)
        size += len(raw)
        command = TABLE.get(argvs[0][0])
        if command is not None and not (command.flags & _NOT_PLAIN or command.subcommands):
            if command.flags & WRITE:
                pipeline.reads_before_write, writes = pipeline.has_reads, True
                pipeline.publishes_before_write = has_message
            elif not is_queued:
                pipeline.has_reads = True
            continue
        pipeline.is_plain = False
        command = _command_of(argvs[0])
        if command is None:
            continue
        if command.flags & CONNECTION:
            if command.name == b"MULTI":
                is_queued, writes = True, False
            elif command.name == b"EXEC":
                pipeline.has_reads |= is_queued and not writes
                is_queued = False
            else:
                pipeline.has_node_commands = True
                has_message |= not is_queued and command.name in PUBLISHES
            continue
        pipeline.has_scripts |= _is_speculative(command, argvs)
        if _writes(command, argvs):
            pipeline.reads_before_write = pipeline.has_reads
            pipeline.publishes_before_write = has_message
            pipeline.scripts_may_publish |= _may_publish(command, argvs)
            writes = True
        elif not is_queued:
            pipeline.has_reads = True
        if len(runs) > COMMANDS_MAX and not is_queued and _suspends(command, argvs[0]):
            break
    pipeline.size = size
    pipeline.is_short = max(commands, len(runs)) <= COMMANDS_MAX and size <= BYTES_MAX
    return pipeline


def until_blocking(runs: list[Run]) -> list[Run]:
    """Return the runs up to an early blocking call, after which the connection resumes anew."""
    for position in range(min(len(runs) - 1, COMMANDS_MAX)):
        argv = runs[position][0][0]
        command = lookup(argv[0])
        if command is None or command.name == b"MULTI":
            break
        if _suspends(command, argv):
            return runs[: position + 1]
    return runs


def _suspends(command: Command, argv: Argv) -> bool:
    return command.flags & BLOCKING != 0 and command.accepts(len(argv)) and may_wait(command, argv)


def has_publishing_script(argvs: list[Argv]) -> bool:
    """Return whether a run calls a script that may publish a message."""
    command = lookup(argvs[0][0])
    return command is not None and _may_publish(command, argvs)


def asks_peers(mode: Mode, argvs: list[Argv]) -> bool:
    """Return whether a call of a run suspends the connection until the other nodes answer."""
    for argv in argvs:
        command = _command_of(argv)
        if command is not None and mode.asks_peers(command, argv):
            return True
    return False


def uses_keyspace(argvs: list[Argv]) -> bool:
    """Return whether a run is of a data command."""
    command = _command_of(argvs[0])
    return command is not None and not command.flags & CONNECTION


def written_slots(runs: list[Run]) -> list[int]:
    """Return the slots of the writes that `describe` has seen."""
    slots: list[int] = []
    for argvs, _ in runs[:COMMANDS_MAX]:
        command = _command_of(argvs[0])
        if command is not None and not command.flags & CONNECTION and _writes(command, argvs):
            for argv in argvs[:COMMANDS_MAX]:
                if command.accepts(len(argv)):
                    try:  # `suppress` is interpreted, and would cost more than the slot
                        slots.append(slot_of_command(command, argv))
                    except CommandError:
                        continue
    return slots


def first_write(client: Session, runs: list[Run]) -> Argv | None:
    """Return the first write that these requests would submit, if any. Queued ones need an EXEC."""
    transaction = client.transaction
    is_queued = transaction is not None
    queued = transaction.commands[0][1] if transaction and transaction.writes else None
    for argvs, _ in runs:
        command = _command_of(argvs[0])
        if command is None:
            continue
        if command.name in (b"MULTI", b"EXEC") or (is_queued and command is _ONCE):
            if queued is not None:
                return queued
            is_queued = command.name == b"MULTI"
        elif not command.flags & CONNECTION and _writes(command, argvs):
            if not is_queued:
                return argvs[0]
            queued = queued or argvs[0]
    return None


def needs_confirmed_acl(client: Session, prepared: PreparedPermissions, runs: list[Run]) -> bool:
    """Return whether one of a restricted user's requests cannot be a conditional command."""
    for argvs, _ in runs:
        command = TABLE.get(argvs[0][0])
        if command is _ONCE:
            calls = once.wrapped_calls(argvs)
            command = TABLE.get(calls[0][0]) if calls and not once.is_mixed(argvs) else None
            argvs = calls
            if command is None or command.flags & (NOT_ORDINARY | WRITE) != WRITE:
                return True
        if (
            command is None
            or command.flags & NEVER_FAST
            or command.subcommands
            or not command.accepts(len(argvs[0]))
            or not all([prepared.surely_allows(command, argv) for argv in argvs])
        ):
            return True
        # The queued commands decide for EXEC. The others may divide a pipeline anyway.
        is_exempt = command.name in (b"EXEC", b"WATCH") or command.flags & BLOCKING != 0
        if not (is_exempt or is_checked_by_replica(client, command, argvs)):
            return True
    return False


def _command_of(argv: Argv) -> Command | None:
    command = lookup(argv[0])
    if command is not None and command.subcommands and len(argv) > 1:
        return command.subcommands.get(argv[1].upper())
    return command


def _writes(command: Command, argvs: list[Argv]) -> bool:
    flags = command.flags
    if flags & SCRIPT:
        return not flags & READONLY
    if flags & MAY_STORE:
        return any([is_logged(command, argv) for argv in argvs])
    return flags & WRITE != 0


def _may_publish(command: Command, argvs: list[Argv]) -> bool:
    if command is _ONCE:
        return any([flags & SCRIPT != 0 for flags in once.wrapped_flags(argvs)])
    return command.flags & (SCRIPT | READONLY) == SCRIPT


def _is_speculative(command: Command, argvs: list[Argv]) -> bool:
    if command is not _ONCE:
        return command.flags & SPECULATIVE != 0 and (
            not command.accepts(len(argvs[0])) or command.is_speculative(argvs)
        )
    kinds = SPECULATIVE | MAY_STORE | WRITE  # the leader also logs the reply of a read
    return any([flags & kinds != WRITE for flags in once.wrapped_flags(argvs)])
