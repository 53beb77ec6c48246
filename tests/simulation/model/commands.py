"""Lets the handlers of the workloads' writes take virtual CPU time, and meet faults of the machine."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps

from respkv.data.commands.table import Argv, Handler, lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.replication.replica.execution import replay

WRITES = (b"SET", b"GETSET", b"INCR", b"INCRBY", b"DEL", b"HSET", b"RPUSH", b"LPUSH", b"XADD")


@contextmanager
def observed_writes(before: Callable[[Keyspace, Argv], None]) -> Iterator[None]:
    """Call `before` at the beginning of each such handler, in this process."""

    def observed(handler: Handler) -> Handler:
        @wraps(handler)
        def run(keyspace: Keyspace, argv: Argv) -> Reply:
            before(keyspace, argv)
            return handler(keyspace, argv)

        return run

    commands = [command for command in map(lookup, WRITES) if command is not None]
    handlers = [command.handler for command in commands]
    try:
        for command in commands:
            command.handler = observed(command.handler)
        replay._handlers.clear()
        yield
    finally:
        for command, handler in zip(commands, handlers, strict=True):
            command.handler = handler
        replay._handlers.clear()
