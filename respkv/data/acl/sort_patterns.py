"""ACL check for SORT's BY and GET patterns, which can read any key."""

from typing import Final

from respkv.data.acl.user import User
from respkv.data.commands.table import Argv, Command

_WORDS: Final = {b"LIMIT": 3, b"STORE": 2, b"BY": 2, b"GET": 2}  # an option with its arguments
_DENIED: Final = b"ERR %b option of SORT denied due to insufficient ACL permissions."


def sort_denial(user: User, command: Command, argv: Argv) -> bytes:
    """Return the error if the user may not use this SORT's patterns; empty if allowed."""
    if command.name not in (b"SORT", b"SORT_RO") or user.reads_all_keys(command):
        return b""
    at = 2
    while at + 1 < len(argv):
        option = argv[at].upper()
        if option == b"GET" or (option == b"BY" and b"*" in argv[at + 1]):
            return _DENIED % option
        at += _WORDS.get(option, 1)
    return b""
