"""Effects replication for commands whose result may differ between machines.

Geo distances depend on the C library's sin, cos and asin, so replicas that computed them could
diverge. The leader alone runs such a command, speculatively, and the log entry holds ordinary
commands that store the result.
"""

from respkv.base.errors import InvariantViolation
from respkv.data.commands.common.import_guard import write_refusal
from respkv.data.commands.table import Argv, lookup
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply


def run_logged(keyspace: Keyspace, argv: Argv) -> Reply:
    """Record a command as an effect for the log, and apply it exactly as the replicas will."""
    command = lookup(argv[0])
    if command is None or keyspace.context.effects is None:
        raise InvariantViolation(f"cannot log {argv[0]!r}: unknown, or not in a speculation")
    if keyspace.watches_writes and (refused := write_refusal(keyspace, argv)):
        raise refused  # as the replicas would
    keyspace.context.effects.add(keyspace.db_index, argv)
    outer = keyspace.context.enter(WRITING)
    try:
        return command.handler(keyspace, argv)
    finally:
        keyspace.context.leave(outer)
        keyspace.context.position += 1
