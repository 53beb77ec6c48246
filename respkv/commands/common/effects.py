"""Commands whose result may differ between machines: the log has the data they store instead.

Distances depend on the C library's sin, cos and asin. So only the leader computes them, before the
entry is logged. The log then has ordinary commands with all arguments.
"""

from respkv.commands.table import Argv, lookup
from respkv.errors import InvariantViolation
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.reply import Reply


def run_logged(keyspace: Keyspace, argv: Argv) -> Reply:
    """Record an ordinary command for the log, and run it as the replicas will."""
    command = lookup(argv[0])
    if command is None or keyspace.effects is None:
        raise InvariantViolation(f"{argv[0]!r} has no place in the log here")
    keyspace.effects.add(keyspace.db_index, argv)
    keyspace.applying = True
    try:
        return command.handler(keyspace, argv)
    finally:
        keyspace.applying = False
        keyspace.position += 1
