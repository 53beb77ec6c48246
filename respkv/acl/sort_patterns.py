"""What SORT reads beyond its key: the keys that its patterns lead to."""

from typing import Final

from respkv.acl.user import User
from respkv.commands.table import Argv, Command

_WORDS: Final = {b"LIMIT": 3, b"STORE": 2, b"BY": 2, b"GET": 2}  # an option with its arguments
_TEXT: Final = b"ERR %b option of SORT denied due to insufficient ACL permissions."


def sort_refusal(user: User, command: Command, argv: Argv) -> bytes:
    """Return why a user may not sort like this; empty if it may."""
    if command.name not in (b"SORT", b"SORT_RO") or user.reads_all_keys(command):
        return b""
    at = 2
    while at + 1 < len(argv):
        option = argv[at].upper()
        if option == b"GET" or (option == b"BY" and b"*" in argv[at + 1]):
            return _TEXT % option
        at += _WORDS.get(option, 1)
    return b""
