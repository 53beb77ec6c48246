"""EVAL and its kin (as in Redis 7.0). SCRIPT is in respkv.node, which keeps the known scripts.

Only the leader runs a script, and the log holds the commands it called; see `keyspace/effects.py`.
"""

from respkv.commands.key_specs import KeySpec
from respkv.commands.table import (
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
from respkv.errors import NoScript
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts.engine import engine
from respkv.scripts.invoke import call, count_of_keys
from respkv.scripts.legacy import commands as released
from respkv.wire.reply import Reply


def _evaluate(keyspace: Keyspace, argv: Argv, read_only: bool) -> Reply:
    if keyspace.effects is None and keyspace.applying:  # an entry that holds the script itself
        return released.evaluate(keyspace, argv, read_only)
    count = count_of_keys(argv)
    return call(keyspace, engine().script(argv[1]), count, argv, read_only)


_FLAGS = NOSCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS


@command(arity=-3, flags=_FLAGS | WRITE | SCRIPT, group="scripting",
         specs=(KeySpec("RW access update", (2, 0, 1), counted=True),))  # fmt: skip
def eval_(keyspace: Keyspace, argv: Argv) -> Reply:
    return _evaluate(keyspace, argv, read_only=False)


@command(arity=-3, flags=_FLAGS | WRITE | SCRIPT, group="scripting",
         specs=(KeySpec("RW access update", (2, 0, 1), counted=True),))  # fmt: skip
@command(name="EVALSHA_RO", arity=-3, flags=_FLAGS | READONLY | SCRIPT, group="scripting",
         specs=(KeySpec("RO access", (2, 0, 1), counted=True),))  # fmt: skip
def evalsha(_: Keyspace, argv: Argv) -> Reply:
    """Answer for an unknown script; for a known one the node runs EVAL or EVAL_RO instead."""
    count_of_keys(argv)
    raise NoScript


@command(arity=-3, flags=_FLAGS | READONLY | SCRIPT, group="scripting",
         specs=(KeySpec("RO access", (2, 0, 1), counted=True),))  # fmt: skip
def eval_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _evaluate(keyspace, argv, read_only=True)
