"""Runs the commands that need no data while the node loads, when no replica would answer them."""

from respkv.commands.table import Handler
from respkv.keyspace.keyspace import Keyspace
from respkv.node.node import Node
from respkv.replica.execution.call import execute
from respkv.wire.reply import Reply
from respkv.wire.run import Argv


def run_without_data(node: Node, handler: Handler, argv: Argv) -> Reply:
    """Run a command that is allowed during loading, or a transaction of such commands."""
    keyspace = Keyspace(node.config["databases"])
    keyspace.attach(node.environment)
    return execute(handler, keyspace, argv)
