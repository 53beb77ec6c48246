"""The errors that the proxy sends, and those of a node that it acts on.

Its own have the code ERR, on which no library sends a command again.
"""

from typing import Final

from respkv.replication.replica.protocol.forward import LOST_WITH_SCRIPT

KILLED: Final = b"-KILLED the server closes this connection"  # unlike a failure
EXPIRED: Final = b"-ONCEEXPIRED "
TOO_MANY_CLIENTS: Final = b"-ERR max number of clients"
_DISCARDED: Final = b"-EXECABORT Transaction discarded because of: "
_TRANSIENT: Final = (b"MASTERDOWN ", b"TRYAGAIN ", b"LOADING ", b"STOPPING ")

NO_NODE: Final = b"no node was available in time"
REPEATED_FAILURES: Final = b"its node has failed each time that it was sent"
CLOSING: Final = b"respkv proxy is closing the connection"
TOO_MUCH_INPUT: Final = b"over 1 GiB of the client's input is waiting"
CLIENT_CLOSED: Final = b"the client has closed during a failure"
DROPPED: Final = b"the client has closed, and its node has then closed without a reply"
CROWDED: Final = b"the client has closed while many clients waited for a connection to a node"
OTHER_DEPLOYMENT: Final = b"another deployment has replaced the nodes"
NODE_FAILED: Final = b"its node has failed"
WAS_REFUSED: Final = b"-ERR the command was refused, and its node failed before it said why\r\n"
NEEDS_LOGIN: Final = b"-ERR Protocol error: unauthenticated bulk length\r\n"


def not_run(cause: bytes) -> bytes:
    """Return the reply to a command that has had no effect, and never will."""
    return b"-ERR the command was not run: %b\r\n" % cause


def unknown_outcome(cause: bytes) -> bytes:
    """Return the reply to a command that may have had an effect."""
    return b"-ERR the outcome of the command is unknown: %b\r\n" % cause


def is_transient(error: bytes) -> bool:
    """Return whether another node, or a later attempt, may serve a command that got this reply."""
    text = error[len(_DISCARDED) if error.startswith(_DISCARDED) else 1 :]
    return text.startswith(_TRANSIENT) and not text.startswith(LOST_WITH_SCRIPT)


def is_expired(error: bytes) -> bool:
    """Return whether a node has refused a ticket because it may have forgotten its record."""
    return error.startswith((EXPIRED, _DISCARDED + EXPIRED[1:]))
