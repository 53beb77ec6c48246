"""EVAL, EVALSHA and their _RO variants. SCRIPT is in `daemon/commands/scripts.py`.

Only the leader runs a script, and the log holds the commands it called; see `keyspace/context.py`.
"""

from respkv.base.errors import NoScript
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import UNPREDICTABLE
from respkv.data.commands.table import (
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
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.engine import engine
from respkv.data.scripts.invoke import call, count_of_keys
from respkv.data.wire.reply import Reply


def _evaluate_legacy(keyspace: Keyspace, argv: Argv, read_only: bool, mode: int = 0) -> Reply:
    from respkv.data.scripts.legacy.commands import evaluate  # only logs of release 0.1.0 need it

    return evaluate(keyspace, argv, read_only, mode)


def _evaluate(keyspace: Keyspace, argv: Argv, read_only: bool) -> Reply:
    if (
        keyspace.context.effects is None and keyspace.context.applying
    ):  # a legacy entry that holds the script
        return _evaluate_legacy(keyspace, argv, read_only)
    count = count_of_keys(argv)
    return call(keyspace, engine().script(argv[1]), count, argv, read_only)


@command(name="RESPKV.EVAL", arity=-4, flags=INTERNAL | WRITE | SCRIPT, group="scripting",
         specs=(KeySpec("RW access update", (3, 0, 1), counted=True),))  # fmt: skip
def eval_in_mode(keyspace: Keyspace, argv: Argv) -> Reply:
    """Replay an EVAL of release 0.1.0; argv[1] holds the mode bits of `legacy/commands.py`."""
    return _evaluate_legacy(keyspace, argv[1:], read_only=False, mode=int(argv[1]))


@command(name="RESPKV.EVAL_RO", arity=-4, flags=INTERNAL | READONLY | SCRIPT, group="scripting",
         specs=(KeySpec("RO access", (3, 0, 1), counted=True),))  # fmt: skip
def eval_ro_in_mode(keyspace: Keyspace, argv: Argv) -> Reply:
    return _evaluate_legacy(keyspace, argv[1:], read_only=True, mode=int(argv[1]))


_FLAGS = NOSCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS
_SHA_DIGITS = 40


@command(arity=-3, flags=_FLAGS | WRITE | SCRIPT, group="scripting",
         specs=(KeySpec("RW access update", (2, 0, 1), counted=True),), size=UNPREDICTABLE)  # fmt: skip
def eval_(keyspace: Keyspace, argv: Argv) -> Reply:
    return _evaluate(keyspace, argv, read_only=False)


@command(arity=-3, flags=_FLAGS | WRITE | SCRIPT, group="scripting",
         specs=(KeySpec("RW access update", (2, 0, 1), counted=True),), size=UNPREDICTABLE)  # fmt: skip
@command(name="EVALSHA_RO", arity=-3, flags=_FLAGS | READONLY | SCRIPT, group="scripting",
         specs=(KeySpec("RO access", (2, 0, 1), counted=True),), size=UNPREDICTABLE)  # fmt: skip
def evalsha(_: Keyspace, argv: Argv) -> Reply:
    """Reply NOSCRIPT; for a cached script the node runs EVAL or EVAL_RO instead."""
    if len(argv[1]) == _SHA_DIGITS:
        count_of_keys(argv)
    raise NoScript


@command(arity=-3, flags=_FLAGS | READONLY | SCRIPT, group="scripting",
         specs=(KeySpec("RO access", (2, 0, 1), counted=True),), size=UNPREDICTABLE)  # fmt: skip
def eval_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _evaluate(keyspace, argv, read_only=True)
