"""Whether a call is a write. The flags decide, except for SORT, which writes only with STORE."""

from typing import Final

from respkv.data.commands.table import MAY_STORE, WRITE, Argv, Command

_SKIPPED: Final = {b"LIMIT": 2, b"GET": 1, b"BY": 1, b"STORE": 1}


def store_position(argv: Argv) -> list[int]:
    """Return the position of the STORE destination in a list, if any; the last STORE wins."""
    found: list[int] = []
    position = 2
    while position < len(argv):
        option = argv[position].upper()
        if option == b"STORE" and position + 1 < len(argv):
            found = [position + 1]
        position += 1 + _SKIPPED.get(option, 0)
    return found


def is_logged(command: Command, argv: Argv) -> bool:
    """Return whether a call may change the keyspace, and so must go through the log."""
    if command.flags & MAY_STORE:
        return bool(store_position(argv))
    return command.flags & WRITE != 0
