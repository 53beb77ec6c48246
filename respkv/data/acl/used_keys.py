"""Finds the keys that a call actually uses, for ACL checks.

As in Redis, key specifications locate some keys by a preceding keyword. An argument that equals the
keyword, or a repeated keyword, makes them find other keys than the command uses.
"""

from typing import Final

from respkv.data.commands.introspection.key_access import accesses
from respkv.data.commands.table import Argv, Command

_OF_GEO: Final = {b"COUNT": 1, b"STORE": 1, b"STOREDIST": 1}
# Where a command's options begin, and how many arguments each of them has.
_OPTIONS: Final = {
    b"SORT": (2, {b"LIMIT": 2, b"BY": 1, b"GET": 1, b"STORE": 1}),
    b"GEORADIUS": (6, _OF_GEO),
    b"GEORADIUSBYMEMBER": (5, _OF_GEO),
    b"XREADGROUP": (1, {b"GROUP": 2, b"COUNT": 1, b"BLOCK": 1}),
}


def has_undeclared_keys(command: Command) -> bool:
    """Return whether the command may use keys that its key specifications miss."""
    return command.name in _OPTIONS


def used_keys(command: Command, argv: Argv) -> list[tuple[int, str]]:
    """Return the result of `accesses`, plus the keys that the key specifications miss."""
    found = accesses(command, argv)
    if not has_undeclared_keys(command):
        return found
    at, arguments = _OPTIONS[command.name]
    stored: list[tuple[int, str]] = []
    while at + 1 < len(argv):
        option = argv[at].upper()
        at += 1
        if option == b"STREAMS":
            return found + [(at + each, "RO access") for each in range((len(argv) - at) // 2)]
        if option.startswith(b"STORE"):
            stored = [(at, "OW update")]
        at += arguments.get(option, 0)
    return found + stored
