"""EVAL of an entry that holds the script itself, with what its leader knew of memory and cluster."""

from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.key_specs import KeySpec
from respkv.commands.table import (
    INTERNAL,
    NO_MANDATORY_KEYS,
    NOSCRIPT,
    READONLY,
    SCRIPT,
    SKIP_MONITOR,
    STALE,
    WRITE,
    Argv,
    command,
)
from respkv.errors import CommandError
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.slots import slot_of
from respkv.scripts.legacy.caller import OUT_OF_MEMORY as REFUSED_GROWTH
from respkv.scripts.legacy.caller import Caller
from respkv.scripts.shebang import ALLOW_OOM, COMPATIBLE, NO_CLUSTER, NO_WRITES
from respkv.wire.reply import Reply

IN_CLUSTER: Final = 1  # its keys are those of one slot
OUT_OF_MEMORY: Final = 2  # what needs memory is refused


def keys_and_arguments(argv: Argv) -> tuple[list[bytes], list[bytes]]:
    """Return what the script gets as KEYS and ARGV.

    Raises:
        CommandError: the number of keys is none, or larger than what follows.
    """
    number = parse_int64(argv[2])
    if number > len(argv) - 3:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    if number < 0:
        raise CommandError(b"ERR Number of keys can't be negative")
    return argv[3 : 3 + number], argv[3 + number :]


def evaluate(keyspace: Keyspace, argv: Argv, read_only: bool, mode: int = 0) -> Reply:
    keys, arguments = keys_and_arguments(argv)
    if keyspace.effects is not None:  # run by the leader, before it is logged
        mode |= IN_CLUSTER if keyspace.limits.in_cluster else 0
        mode |= OUT_OF_MEMORY if keyspace.effects.refuses_growth else 0
    from respkv.scripts.legacy.engine import engine  # few logs need it, and it loads slowly

    lua = engine()
    script = lua.script(argv[1])
    if read_only and not script.flags & (COMPATIBLE | NO_WRITES):
        raise CommandError(b"ERR Can not execute a script with write flag using *_ro command.")
    refuses_growth = bool(mode & OUT_OF_MEMORY) and not script.flags & (ALLOW_OOM | NO_WRITES)
    if refuses_growth and not script.flags & COMPATIBLE:
        raise CommandError(REFUSED_GROWTH)
    slot = None
    if mode & IN_CLUSTER:
        if script.flags & NO_CLUSTER:
            raise CommandError(b"ERR Can not run script on cluster, 'no-cluster' flag is set.")
        slot = slot_of(keys[0]) if keys else -1
    caller = Caller(keyspace, read_only or script.flags & NO_WRITES != 0, refuses_growth, slot)
    return lua.run(script, keyspace, keys, arguments, caller)


_FLAGS = NOSCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS


@command(name="RESPKV.EVAL", arity=-4, flags=INTERNAL | WRITE | SCRIPT, group="scripting",
         specs=(KeySpec("RW access update", (3, 0, 1), counted=True),))  # fmt: skip
def eval_in_mode(keyspace: Keyspace, argv: Argv) -> Reply:
    """EVAL as its leader logged it: argv[1] is IN_CLUSTER and OUT_OF_MEMORY, if so."""
    return evaluate(keyspace, argv[1:], read_only=False, mode=int(argv[1]))


@command(name="RESPKV.EVAL_RO", arity=-4, flags=INTERNAL | READONLY | SCRIPT, group="scripting",
         specs=(KeySpec("RO access", (3, 0, 1), counted=True),))  # fmt: skip
def eval_ro_in_mode(keyspace: Keyspace, argv: Argv) -> Reply:
    return evaluate(keyspace, argv[1:], read_only=True, mode=int(argv[1]))
