"""Lets a follower learn early of the commit of an entry that serves one of its blocked calls.

The leader vouches for such an entry as for the follower's own writes, which saves a round trip.
"""

import re
from typing import Final

from respkv.replication.replica.core.base import ReplicaBase

SEARCHED_BYTES: Final = 2_048  # of an entry; an idle worker's job usually has an entry to itself
STREAM_READERS: Final = 8  # the oldest calls on a stream, all of which an XADD may serve
_PUSH_OR_SELECT: Final = re.compile(
    rb"\$[456]\r\n((?i:[LR]PUSH|[XZ]ADD|SELECT))\r\n\$\d+\r\n([^\r]*)\r"
)


def await_pushes(replica: ReplicaBase, index: int, payload: bytes) -> None:
    """Guess whose calls a proposed entry will serve. An error costs a message or a round trip."""
    db = 0
    pushes: dict[tuple[int, bytes], int] = {}
    for name, word in _PUSH_OR_SELECT.findall(payload, 0, SEARCHED_BYTES):
        if name.upper() != b"SELECT":
            served = STREAM_READERS if name.upper() == b"XADD" else 1
            pushes[db, word] = pushes.get((db, word), 0) + served
        elif word.isdigit():
            db = int(word[:10])
    for db_key, count in pushes.items():
        for call in replica.keyspace.blocked.next_of(db_key, 0, count):
            replica.raft.mark_awaited(call.node, index)


def await_served(replica: ReplicaBase, index: int) -> None:
    """Like `await_pushes` for an entry that has just run speculatively, so that no guess is needed."""
    nodes = replica.keyspace.blocked.answered_nodes
    while nodes:
        replica.raft.mark_awaited(nodes.pop(), index)
