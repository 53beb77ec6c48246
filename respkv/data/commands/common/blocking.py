"""Support for blocking commands: how a call blocks, is served, times out or is cancelled.

A handler that finds no data returns `block(...)`. When one of the keys changes, the function
registered with `serves` answers the oldest blocked call, or returns NOT_SERVED.

Blocked calls are replicated state, so only a log entry can end one. Timeouts, CLIENT UNBLOCK and
disconnects therefore go through the internal commands at the end of this module.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError, NotAFloat, Unblocked
from respkv.base.semantics import CALLER_SEMANTICS
from respkv.data.commands.arguments import INT32_MAX, INT64_MAX, SMALL_INT_MAX, int64_or_none
from respkv.data.commands.common import long_double
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.table import BLOCKING, INTERNAL, WRITE, Argv, Command, command
from respkv.data.keyspace.blocked import BlockedCall
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import NULL_ARRAY, Reply

# (keyspace, argv of the blocked call, ready key) -> reply, or NOT_SERVED if nothing was changed.
ServeFunction = Callable[[Keyspace, Argv, bytes], Reply]

NOT_SERVED: Final = object()
# The blocking commands whose reply is the only copy of what they have taken.
LIST_POPS: Final = (b"BLPOP", b"BRPOP", b"BLMPOP")
POPS: Final = (*LIST_POPS, b"BZPOPMIN", b"BZPOPMAX", b"BZMPOP")
UNBLOCKED: Final = b"UNBLOCKED client unblocked via CLIENT UNBLOCK"
CLIENT_CLOSED: Final = b"UNBLOCKED not executed, because the client has closed the connection"
_NEGATIVE: Final = b"ERR timeout is negative"
_OUT_OF_RANGE: Final = b"ERR timeout is out of range"

# Command name -> (the type of value that the command waits for, its serve function).
SERVE_FUNCTIONS: Final[dict[bytes, tuple[str, ServeFunction]]] = {}


class BlockedReply:
    """Placeholder for the reply of a blocked call. A `timeout_ms` of 0 means no timeout."""

    def __init__(self, timeout_ms: int) -> None:
        self.timeout_ms = timeout_ms


def block(
    keyspace: Keyspace,
    argv: Argv,
    keys: list[bytes],
    timeout_ms: int,
    null: Reply = NULL_ARRAY,
    *,
    bound: bool = False,
) -> Reply:
    """Block the call until one of `keys` is ready, or return `null` if it may not block (MULTI).

    A `bound` call fails with an error as soon as one of its keys is deleted or changes type.
    """
    if not keyspace.block(keys, argv, bound):
        return null
    if timeout_ms and keyspace.context.semantics >= CALLER_SEMANTICS:
        call = keyspace.blocked.by_id[keyspace.context.index, keyspace.context.position]
        call.deadline_ms = keyspace.now_ms + timeout_ms
    return BlockedReply(timeout_ms)


def first_served(keys: list[bytes], serve: Callable[[bytes], Reply]) -> Reply:
    """Return `serve(key)` for the first key that can be served, or NOT_SERVED."""
    for key in keys:
        reply = serve(key)
        if reply is not NOT_SERVED:
            return reply
    return NOT_SERVED


def serve_or_block(
    keyspace: Keyspace,
    argv: Argv,
    keys: list[bytes],
    timeout_ms: int,
    serve: Callable[[bytes], Reply],
) -> Reply:
    """Return `serve(key)` for the first key that can be served, or else block the call."""
    reply = first_served(keys, serve)
    return block(keyspace, argv, keys, timeout_ms) if reply is NOT_SERVED else reply


def serves[ServeFunctionT: ServeFunction](
    *names: str, type_name: str
) -> Callable[[ServeFunctionT], ServeFunctionT]:
    """Register the function that serves blocked calls of these commands when a key is ready."""

    def declare(serve: ServeFunctionT) -> ServeFunctionT:
        for name in names:
            SERVE_FUNCTIONS[name.encode()] = (type_name, serve)
        return serve

    return declare


def is_blocking(called: Command, argv: Argv) -> bool:
    """Return whether a call may block. XREAD and XREADGROUP do so only with BLOCK."""
    if not called.flags & BLOCKING:
        return False
    return (called.flags & WRITE != 0 and called.name != b"XREADGROUP") or has_block_option(argv)


def has_block_option(argv: Argv) -> bool:
    """Return whether XREAD or XREADGROUP has BLOCK as an option, rather than as a name."""
    at = 1
    while at < len(argv):
        option = argv[at].upper()
        if option in (b"BLOCK", b"STREAMS"):
            return option == b"BLOCK"
        at += 3 if option == b"GROUP" else 1
    return False


def parse_timeout(keyspace: Keyspace, raw: bytes) -> int:
    """Parse a timeout in seconds and return milliseconds, rounded up; 0 means no timeout.

    Raises:
        CommandError: the timeout is not a number, is negative or is too large.
    """
    whole = int64_or_none(raw)
    if whole is not None and 0 <= whole <= INT32_MAX:
        return whole * 1000
    try:
        seconds = long_double.parse(raw)
    except NotAFloat:
        raise CommandError(b"ERR timeout is not a float or out of range") from None
    is_old = answers_as_redis_7(keyspace)
    if seconds is None:  # infinite
        raise CommandError(_NEGATIVE if is_old or raw[:1] == b"-" else _OUT_OF_RANGE)
    timeout_ms = -(-seconds[0] * 1000 // seconds[1])
    if timeout_ms < 0 or (is_old and (seconds[0] < 0 or timeout_ms > INT64_MAX)):
        raise CommandError(_NEGATIVE)
    check_timeout(keyspace, timeout_ms)
    return timeout_ms


def check_timeout(keyspace: Keyspace, timeout_ms: int) -> None:
    """Raise a CommandError if the time at which a timeout ends does not fit in 64 bits."""
    if (
        timeout_ms > SMALL_INT_MAX
        and timeout_ms + keyspace.to_unix_ms(keyspace.now_ms) > INT64_MAX
        and not answers_as_redis_7(keyspace)
    ):
        raise CommandError(_OUT_OF_RANGE)


def parse_timeout_ms(raw: bytes) -> int:
    """Parse a timeout in milliseconds; 0 means no timeout.

    Raises:
        CommandError: the timeout is negative or not an integer.
    """
    timeout_ms = int64_or_none(raw)
    if timeout_ms is None:
        raise CommandError(b"ERR timeout is not an integer or out of range")
    if timeout_ms < 0:
        raise CommandError(_NEGATIVE)
    return timeout_ms


@command(name="RESPKV.UNPARK", arity=4, flags=WRITE | INTERNAL, group="internal")
def unblock(keyspace: Keyspace, argv: Argv) -> Reply:
    """Unblock a call. Arguments: entry index, position in the entry, reason.

    The reason is TIMEOUT, ERROR (CLIENT UNBLOCK ... ERROR), GONE (the client disconnected) or LOST
    (the client's node may be down; if it is alive, it blocks the call again). Position -1 means
    every call that the entry blocked.

    Does nothing if the call has been served in the meantime.
    """
    calls = keyspace.blocked
    call_id = (int(argv[1]), int(argv[2]))
    if call_id[1] < 0:
        for blocked in calls.blocked_by(call_id[0]):
            calls.answer(blocked, Unblocked())
        return None
    call = calls.by_id.get(call_id)
    if call is not None:
        _unblock_call(keyspace, call, argv[3])
    return None


@command(name="RESPKV.CALLER", arity=-3, flags=WRITE | INTERNAL, group="internal")
def caller(keyspace: Keyspace, argv: Argv) -> Reply:
    """Attach the token argv[1] to the preceding command of this entry.

    argv[2] is the remaining timeout in milliseconds of a call that is blocked again, or 0. A pop of
    `redeliver-keys` also has its mask, and then tokens to confirm, as by RESPKV.CONFIRM.
    """
    mask = argv[3] if len(argv) > 3 else b""
    keyspace.deliveries.record(argv[1], mask, keyspace.backing)
    for at in range(4, len(argv)):
        keyspace.deliveries.remove(argv[at])
    call = keyspace.blocked.by_id.get((keyspace.context.index, keyspace.context.position - 1))
    if call is not None:
        keyspace.blocked.set_token(call, argv[1])
        call.mask = mask
        if left_ms := int(argv[2]):
            call.deadline_ms = keyspace.now_ms + left_ms
    return None


@command(name="RESPKV.CANCEL", arity=3, flags=WRITE | INTERNAL, group="internal")
def cancel(keyspace: Keyspace, argv: Argv) -> Reply:
    """Unblock a call as RESPKV.UNPARK does, but identify the call by its token.

    The client's node can therefore log this before it knows the call's index and position.
    """
    call = keyspace.blocked.by_token.get(argv[1])
    if call is not None:
        _unblock_call(keyspace, call, argv[2])
    return None


def _unblock_call(keyspace: Keyspace, call: BlockedCall, reason: bytes) -> None:
    if reason == b"GONE":
        keyspace.blocked.remove((call.index, call.position))
    else:
        keyspace.blocked.answer(call, unblock_reply(reason))


def unblock_reply(reason: bytes) -> Reply:
    """Return the reply to a call that is unblocked for `reason` without being served."""
    if reason == b"TIMEOUT":
        return NULL_ARRAY
    if reason == b"LOST":
        return Unblocked()
    return Unblocked(CLIENT_CLOSED if reason == b"GONE" else UNBLOCKED)
