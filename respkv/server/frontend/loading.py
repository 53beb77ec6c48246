"""Runs the commands that need no data while the node loads, when no replica would answer them."""

from respkv.data.commands.table import Handler
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.execution.call import execute
from respkv.server.node.node import Node


def run_without_data(node: Node, handler: Handler, argv: Argv) -> Reply:
    """Run a command that is allowed during loading, or a transaction of such commands."""
    keyspace = Keyspace(node.config["databases"])
    keyspace.attach(node.environment)
    return execute(handler, keyspace, argv)
