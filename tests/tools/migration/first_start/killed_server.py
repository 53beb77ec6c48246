"""Runs `respkv server`, and kills it before it replaces the record or a manifest for the Nth time."""

import os
import signal
import sys

from respkv.cli.server import server

renames_left = int(sys.argv[1])


def count(event, arguments):
    global renames_left
    if event == "os.rename" and any(
        name in os.fspath(arguments[1]) for name in ("redis-import.json", ".manifest")
    ):
        renames_left -= 1
        if not renames_left:
            os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    sys.addaudithook(count)
    sys.exit(server(sys.argv[2:]))
