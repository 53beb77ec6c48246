"""Commands that a node serves without confirming its ACL with a leader.

They neither reveal nor change data, and operators need them most when quorum is lost. CONFIG GET
then shows no secrets.
"""

from itertools import pairwise
from typing import Final

from respkv.data.acl.user import DEFAULT
from respkv.data.commands.table import Argv, Command

_NAMES: Final = frozenset(
    b"""
    PING ECHO TIME QUIT RESET SELECT READONLY READWRITE ASKING MULTI DISCARD UNWATCH
    UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE ACL|WHOAMI ACL|CAT ACL|GENPASS ACL|HELP
    CLIENT|ID CLIENT|INFO CLIENT|GETNAME CLIENT|SETNAME CLIENT|SETINFO CLIENT|REPLY CLIENT|LIST
    COMMAND COMMAND|COUNT COMMAND|DOCS COMMAND|INFO INFO ROLE SENTINEL LASTSAVE CONFIG|GET
    SLOWLOG|LEN LATENCY|LATEST LATENCY|HISTOGRAM
    CLUSTER|INFO CLUSTER|NODES CLUSTER|SLOTS CLUSTER|SHARDS CLUSTER|LINKS CLUSTER|MYID CLUSTER|KEYSLOT
    RESPKV.FORM RESPKV.PROBE RESPKV.CLUSTER RESPKV.SEMANTICS RESPKV.TAKEOVER
    SCRIPT|KILL FUNCTION|KILL FUNCTION|STATS SHUTDOWN
    """.split()
)
_CHANGES: Final = frozenset(
    b"""
    CONFIG|SET CONFIG|REWRITE CONFIG|RESETSTAT CLIENT|KILL CLIENT|PAUSE CLIENT|UNPAUSE CLIENT|UNBLOCK
    """.split()
)
ONLY_LOCAL: Final = (
    b"TRYAGAIN no leader has confirmed this login, so the command was not run. Without a leader, "
    b"send it from the node's own host, through 127.0.0.1 or the Unix socket"
)


def changes_node(command: Command, argv: Argv) -> bool:
    """Return whether a call changes the node's options or other clients.

    Without a confirmed ACL, only `default` on the node's own host may do that: an operator may
    need it to restore the quorum, as with a new certificate.
    """
    if command.name == b"RESPKV.CONFIG":
        return argv[1].upper() != b"SHARED"
    return command.name in _CHANGES


def allowed_without_quorum(command: Command, argv: Argv) -> bool:
    """Return whether the node's last known ACL is sufficient to authorize this call."""
    return command.name in _NAMES or (command.name == b"RESPKV.MEMBERS" and len(argv) == 1)


def grants_nothing(command: Command, argv: Argv) -> bool:
    """Return whether a call needs neither a login nor a permission, although its command does.

    A proxy sends these capabilities before it knows its client's user.
    """
    return command.name == b"CLIENT|CAPA" and all(
        [word.lower() in (b"kill-notice", b"remote") for word in argv[2:]]
    )


def needs_current_acl(command: Command, argv: Argv) -> bool:
    """Return whether a command concerns ACL users, and so needs the latest committed ACL."""
    names: list[bytes] = []
    if command.name == b"AUTH" and len(argv) > 2:
        names = argv[1:2]
    elif command.name == b"HELLO":
        names = [name for word, name in pairwise(argv) if word.upper() == b"AUTH"]
    return command.name[:4] == b"ACL|" or any([name != DEFAULT for name in names])
