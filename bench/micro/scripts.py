"""Breakdown of the CPU time of one EVAL, in process, without a socket or a log.

python bench/micro/scripts.py
"""

import time
from collections.abc import Callable
from typing import Any

from respkv.commands.table import Argv, lookup
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.apply import replay as _declares_commands  # noqa: F401
from respkv.scripts.engine import engine
from respkv.scripts.redis_call import Caller

SECONDS = 0.05  # minimum CPU time of one sample
ITEMS = 1_000_000


class DiscardedEffects:
    """An effects log that discards every command."""

    refuses_growth = False

    def add(self, db: int, argv: Argv) -> None:
        """Discard a command."""


def show(name: str, function: Callable[..., Any], *arguments: Any) -> None:
    """Print the best time per call over several samples of at least SECONDS each."""
    best, count, left = 1e9, 1, 10.0
    while left > 0:
        begin = time.process_time()
        for _ in range(count):
            function(*arguments)
        taken = time.process_time() - begin
        if taken < SECONDS:
            count *= 2
        else:
            best = min(best, taken / count)
            left -= max(1, taken / SECONDS / 5)
    print(f"{name:56} {best * 1e6:12.2f} us")


def main() -> None:
    """Time the parts of an empty script, then scripts that call commands."""
    keyspace = Keyspace()
    keyspace.begin_entry(1, 1, 1)
    keyspace.context.effects = DiscardedEffects()
    load = lookup(b"FUNCTION")
    assert load is not None
    load.handler(keyspace, [b"FUNCTION", b"LOAD", LIBRARY])
    source = b"return 1"
    script = engine().script(source)
    caller = Caller(keyspace, read_only=False, refuses_growth=False, slot=None)
    show("a Caller", Caller, keyspace, False, False, None)
    show(
        "engine.run of 'return 1'",
        engine().run,
        script,
        keyspace,
        0,
        [b"EVAL", source, b"0"],
        caller,
    )
    for name, argv in (
        ("GET alone", [b"GET", b"key"]),
        ("SET alone", [b"SET", b"key", b"value"]),
        ("EVAL return 1", [b"EVAL", source, b"0"]),
        ("EVAL of a GET", [b"EVAL", b"return redis.call('get', KEYS[1])", b"1", b"key"]),
        ("FCALL of a GET", [b"FCALL", b"get", b"1", b"key"]),
        (
            "EVAL of a SET",
            [b"EVAL", b"return redis.call('set', KEYS[1], ARGV[1])", b"1", b"key", b"value"],
        ),
        ("EVAL of LRANGE, 100 items", [b"EVAL", LRANGE % 99, b"1", b"list"]),
        (f"EVAL of LRANGE, {ITEMS:,} items", [b"EVAL", b"return #redis.call('lrange', KEYS[1], 0, -1)", b"1", b"list"]),
    ):  # fmt: skip
        command = lookup(argv[0])
        assert command is not None
        if argv[-1] == b"list" and keyspace.lookup(b"list") is None:
            push = lookup(b"RPUSH")
            assert push is not None
            keyspace.context.applying = True
            push.handler(keyspace, [b"RPUSH", b"list", *(b"%020d" % n for n in range(ITEMS))])
        keyspace.context.applying = argv[0] == b"SET"
        show(name, command.handler, keyspace, argv)
        keyspace.context.applying = False


LIBRARY = b"""#!lua name=lib
redis.register_function('get', function(keys) return redis.call('get', keys[1]) end)"""
LRANGE = b"return redis.call('lrange', KEYS[1], 0, %d)"

if __name__ == "__main__":
    main()
