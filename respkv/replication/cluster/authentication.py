"""Keeps a node without a password out of a cluster that has one (sans-io).

ACL users are replicated, but `requirepass` is an option of each node until CONFIG SET shares one. So
before nodes bootstrap or join, they ask each other how they authenticate the user `default`.
Passwords are not compared: nodes may have different ones, as they do while one is being changed.
"""

from typing import Final

REQUIREPASS: Final = b"requirepass"
SHARED: Final = b"shared"  # a requirepass in the log, which a new node adopts before it serves
ACL: Final = b"acl"  # the ACL rules of `default` require a password, or disable the user
OPEN: Final = b"open"
OPEN_BY_FILE: Final = b"open-by-file"  # open, and the node's ACL file is about to replace all users

# A member's answer and a new node's, if the new node could serve without the member's password.
_OPENING: Final = ((REQUIREPASS, OPEN), (REQUIREPASS, OPEN_BY_FILE), (SHARED, OPEN_BY_FILE))


def asks_password(answer: bytes) -> bool:
    """Return whether a node that has given this answer requires a login."""
    return answer in (REQUIREPASS, SHARED, ACL)


def join_refusal(own: bytes, members: dict[str, bytes]) -> str:
    """Return why a node must not join; empty if it may. `members` has each answer by address."""
    for address, theirs in members.items():
        if (theirs, own) in _OPENING:
            return (
                f"this node does not join: {address} has requirepass, and this node would serve the "
                "same data without a password. Start it with --requirepass or RESPKV_REQUIREPASS"
            )
        if theirs == ACL and own == OPEN_BY_FILE:
            return (
                f"this node does not join: its users would replace those of {address}, and leave "
                "the user default without a password. Start it with the cluster's aclfile, or "
                "without aclfile and user lines"
            )
    return ""


def bootstrap_refusal(nodes: dict[str, bytes]) -> str:
    """Return why the nodes must not bootstrap a cluster; empty if they may."""
    closed = [address for address, answer in nodes.items() if answer == REQUIREPASS]
    opened = [address for address, answer in nodes.items() if answer in (OPEN, OPEN_BY_FILE)]
    if not (closed and opened):
        return ""
    return (
        f"requirepass is set at {' and '.join(closed)}, but {' and '.join(opened)} would serve the "
        "same data without a password. Set requirepass on all nodes"
    )
