"""CLIENT NO-TOUCH: reads that do not count as accesses for LRU and LFU."""

from functools import cache

from respkv.data.commands.table import CONNECTION, READONLY, SCRIPT, WRITE, Argv, Command
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply


@cache
def without_touch(command: Command) -> Command:
    """Return a read command that records no access; any other command is returned as it is."""
    is_read = command.flags & (READONLY | WRITE | SCRIPT | CONNECTION) == READONLY
    if not is_read or command.name.startswith((b"TOUCH", b"OBJECT")):
        return command

    def read(keyspace: Keyspace, argv: Argv) -> Reply:
        keyspace.local.accesses = None
        try:
            return command.handler(keyspace, argv)
        finally:
            keyspace.local.accesses = keyspace.node.access_tracker

    return command.with_handler(read)
