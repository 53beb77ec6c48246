"""Checks a script's or function's flags against the node's state, then runs it for a client."""

from typing import Any

from respkv.base.errors import CommandError, copy_of
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.routing import spanning_keys
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import slot_of
from respkv.data.scripts.engine import engine
from respkv.data.scripts.redis_call import Caller
from respkv.data.scripts.shebang import ALLOW_OOM, COMPATIBLE, NO_CLUSTER, NO_WRITES, Program
from respkv.data.wire.reply import Reply


def count_of_keys(argv: Argv) -> int:
    """Parse and validate `numkeys`, the third argument of EVAL and FCALL.

    Raises:
        CommandError: it is not an integer, is negative, or exceeds the number of arguments.
    """
    number = parse_int64(argv[2])
    if number > len(argv) - 3:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    if number < 0:
        raise CommandError(b"ERR Number of keys can't be negative")
    return number


def call(keyspace: Keyspace, program: Program, count: int, argv: Argv, read_only: bool) -> Reply:
    """Run a program for the command `argv`, which passes `count` keys; return its reply.

    Raises:
        CommandError: its flags conflict with a read-only command, `maxmemory` or cluster mode.
    """
    flags = program.flags
    if read_only and not flags & (COMPATIBLE | NO_WRITES):
        raise CommandError(b"ERR Can not execute a script with write flag using *_ro command.")
    effects = keyspace.context.effects
    is_exempt = flags & (ALLOW_OOM | NO_WRITES) != 0 or keyspace.context.must_finish
    refusal = b"" if effects is None or is_exempt else effects.growth_refusal
    if refusal and not flags & COMPATIBLE:
        raise CommandError(refusal)
    slot, counted_as = None, ""
    if keyspace.node.in_cluster:
        if flags & NO_CLUSTER:
            raise CommandError(b"ERR Can not run script on cluster, 'no-cluster' flag is set.")
        slot = slot_of(argv[3]) if count else -1
    elif keyspace.node.cross_slot:
        counted_as = "fcall" if argv[0][:1] in b"Ff" else "eval"
        declared = argv[3 : 3 + count]
        spanning = spanning_keys(declared)
        if spanning or flags & NO_CLUSTER:
            keyspace.context.cross_slot.append((counted_as, program.name, spanning or declared[:1]))
        else:
            slot = slot_of(argv[3]) if count else -1
    caller = Caller(keyspace, argv, read_only or flags & NO_WRITES != 0, refusal, slot)
    if counted_as:
        caller.counted_as, caller.script = counted_as, program.name
    if keyspace.node.monitor_script is None:
        reply = engine().run(program, keyspace, count, argv, caller)
    else:
        reply = _run_monitored(keyspace.node.monitor_script, program, keyspace, count, argv, caller)
    if effects is None and isinstance(reply, CommandError):
        raise copy_of(reply)  # the read path counts only raised errors as failed calls
    return reply


def _run_monitored(
    monitor: Any, program: Program, keyspace: Keyspace, count: int, argv: Argv, caller: Caller
) -> Reply:
    with monitor(keyspace.db_index, argv, keyspace.context.logs_replies) as on_call:
        caller.on_call = on_call
        return engine().run(program, keyspace, count, argv, caller)
