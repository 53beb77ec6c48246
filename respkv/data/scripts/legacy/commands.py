"""Replays a legacy EVAL entry, under the memory and cluster conditions that its leader logged."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import slot_of
from respkv.data.scripts.legacy.caller import OUT_OF_MEMORY as REFUSED_GROWTH
from respkv.data.scripts.legacy.caller import Caller
from respkv.data.scripts.shebang import ALLOW_OOM, COMPATIBLE, NO_CLUSTER, NO_WRITES
from respkv.data.wire.reply import Reply

IN_CLUSTER: Final = 1  # mode bit: all keys must be in one slot
OUT_OF_MEMORY: Final = 2  # mode bit: commands that need memory are refused


def keys_and_arguments(argv: Argv) -> tuple[list[bytes], list[bytes]]:
    """Return the script's KEYS and ARGV.

    Raises:
        CommandError: `numkeys` is not an integer, is negative, or exceeds the number of arguments.
    """
    number = parse_int64(argv[2])
    if number > len(argv) - 3:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    if number < 0:
        raise CommandError(b"ERR Number of keys can't be negative")
    return argv[3 : 3 + number], argv[3 + number :]


def evaluate(keyspace: Keyspace, argv: Argv, read_only: bool, mode: int = 0) -> Reply:
    keys, arguments = keys_and_arguments(argv)
    if keyspace.context.effects is not None:  # speculative execution on the leader
        mode |= IN_CLUSTER if keyspace.node.in_cluster else 0
        mode |= OUT_OF_MEMORY if keyspace.context.effects.growth_refusal else 0
    from respkv.data.scripts.legacy.engine import engine  # slow to import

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
