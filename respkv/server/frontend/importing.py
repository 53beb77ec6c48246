"""Refuses clients' changes to functions and search indexes while an import is unfinished.

The tool sends the same commands, and the log does not say which connection has sent one. All other
writes are refused at their place in the log, by `commands/common/import_guard.py`.
"""

from respkv.base.errors import CommandError
from respkv.data.commands.common.import_guard import IMPORTING
from respkv.data.commands.table import Command
from respkv.data.keyspace.positions.imports import REFUSE, TOOL_NAME
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node


def check_definition(session: Session, node: Node, write: Command) -> None:
    """Raise if a write changes a function or an index, which the next copy would replace."""
    if not write.name.startswith((b"FUNCTION|", b"FT.")) or session.name == TOOL_NAME:
        return
    # A follower may not have applied the end of the import yet, so a leader's state comes first.
    replicas = [each for each in node.replicas() if each.leads] or node.replicas()
    if any([each.keyspace.imports.write_policy == REFUSE for each in replicas]):
        raise CommandError(IMPORTING)
