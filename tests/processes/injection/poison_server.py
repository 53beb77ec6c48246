"""Runs `respkv server` with poison commands: APPEND of "fatal" crashes it, "endless" hangs it.

Once the file that it names exists, APPEND of "fatal:FILE" crashes it too, and "slow:FILE" takes
longer than the watchdog allows.

python -m tests.processes.injection.poison_server OPTIONS OF respkv server
"""

import os
import signal
import sys
import time

from respkv.cli.server import server
from respkv.data.commands.table import Argv, lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.server.node.host import watchdog


def main(arguments: list[str]) -> int:
    """Serve until SIGTERM, or until a poison command is applied."""
    watchdog.TURN_SECONDS_MAX = 2.0
    command = lookup(b"APPEND")
    assert command is not None
    append = command.handler

    def append_or_die(keyspace: Keyspace, argv: Argv) -> Reply:
        kind, _, file = argv[2].partition(b":")
        is_armed = not file or os.path.exists(file)
        if kind == b"fatal" and is_armed:
            os.kill(os.getpid(), signal.SIGKILL)
        if kind == b"slow" and is_armed:
            end = time.process_time() + 1.5 * watchdog.TURN_SECONDS_MAX
            while time.process_time() < end:
                pass
        if argv[2] == b"endless":
            while True:
                pass
        return append(keyspace, argv)

    command.handler = append_or_die
    return server(arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
