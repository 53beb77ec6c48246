"""Turns the reply to RESPKV.SEAL into the replies of a batch that a failure has interrupted."""

from typing import Final

from respkv.proxy.calls import LOOSE, QUEUED, UNKNOWN, WRITE, Call
from respkv.proxy.errors import NODE_FAILED, WAS_REFUSED, unknown_outcome
from respkv.proxy.frames import NULLS, items_of

NOTHING_RAN: Final = b"*1\r\n:-1\r\n"
ALL_MAY_HAVE_RUN: Final = b"*1\r\n:%d\r\n" % (1 << 62)
_UNKNOWN_OUTCOME: Final = unknown_outcome(NODE_FAILED)
_LOCAL_REPLIES: Final = {b"PUBLISH": b":0\r\n", b"SPUBLISH": b":0\r\n", b"UNWATCH": b"+OK\r\n"}


def settle(calls: list[Call], outcome: bytes, transaction: list[Call] | None) -> None:
    """Give a `reply` to each call that must not be sent again.

    Those are the calls up to the last write that has run or may have: even a read among them would
    now see what that write has let other clients do.

    Args:
        outcome: the last step whose reply was dropped, and then steps with their replies.
        transaction: the one that is open before the first call.
    """
    first, *pairs = items_of(outcome)
    dropped = int(first[1:])
    stored = {int(pairs[at][1:]): pairs[at + 1] for at in range(0, len(pairs), 2)}
    count = 0
    for position, call in enumerate(calls):
        if call.role == WRITE and (call.step in stored or call.step <= dropped):
            count = position + 1
        elif call.role == UNKNOWN:
            call.reply = _UNKNOWN_OUTCOME
        elif call.name in (b"PUBLISH", b"SPUBLISH") or (call.name == b"EXEC" and call.step < 0):
            call.may_have_run = True
    queued = list(transaction or [])
    for call in calls[:count]:
        if call.role == QUEUED:
            call.reply = b"+OK\r\n" if call.name in (b"MULTI", b"DISCARD") else b"+QUEUED\r\n"
            queued = [] if call.name == b"DISCARD" else queued
            queued += [] if call.name == b"DISCARD" else [call]
        elif call.role != LOOSE:
            lost = _UNKNOWN_OUTCOME if call.step <= dropped else WAS_REFUSED
            call.reply = stored.get(call.step, lost)
            if call.name == b"EXEC":
                call.reply, queued = _with_local_replies(queued[1:], call.reply), []


def _with_local_replies(queued: list[Call], stored: bytes) -> bytes:
    """Return the reply to EXEC. A node stores none for the commands that the connection runs."""
    if not stored.startswith(b"*") or stored in NULLS:
        return stored
    replies = items_of(stored)
    if len(replies) == len(queued):
        return stored
    if len(replies) != sum([call.kind <= WRITE for call in queued]):
        return _UNKNOWN_OUTCOME
    replies.reverse()
    parts = [replies.pop() if call.kind <= WRITE else _local_reply(call) for call in queued]
    return b"*%d\r\n%b" % (len(parts), b"".join(parts))


def _local_reply(call: Call) -> bytes:
    if call.name not in (b"PING", b"ECHO") or len(call.argv) > 2:
        return _LOCAL_REPLIES.get(call.name, _UNKNOWN_OUTCOME)
    text = call.argv[-1]
    return b"$%d\r\n%b\r\n" % (len(text), text) if len(call.argv) == 2 else b"+PONG\r\n"
