"""`respkv server` without a cycle collector, whose LOLWUT counts closed connections in memory.

python -m tests.processes.injection.leak_server OPTIONS OF respkv server

The product collects only young objects, so a cycle that outlives one collection stays for ever. Here
every cycle does.
"""

import gc
import sys

import respkv.server.commands  # noqa: F401 - declares LOLWUT
from respkv.cli.server import server
from respkv.commands.table import Argv, lookup
from respkv.frontend.client_session import ClientSession


def count_closed(session: ClientSession, argv: Argv) -> int:
    gc.unfreeze()
    clients = session.node.clients
    return sum(type(each) is ClientSession and each.id not in clients for each in gc.get_objects())


def main(arguments: list[str]) -> int:
    """Serve until SIGTERM."""
    gc.collect = lambda generation=2: 0
    command = lookup(b"LOLWUT")
    assert command is not None
    command.handler = count_closed
    return server(arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
