"""What commands that wait have in common: how they are parked, and how they are served later.

A handler that finds nothing returns `park(...)`. When a key that it waits for has changed, the
function declared with `serves` answers the oldest waiter, or returns NOT_SERVED.
"""

from collections.abc import Callable
from typing import Final, TypeVar

from respkv.commands.arguments import INT64_MAX, int64_or_none
from respkv.commands.common import long_double
from respkv.commands.table import BLOCKING, INTERNAL, WRITE, Argv, Command, command
from respkv.errors import CommandError, NotAFloat, Unblocked
from respkv.keyspace.blocked import CALLER_SEMANTICS, Waiter
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.reply import NULL_ARRAY, Reply

# (keyspace, the parked argv, the key that is ready) -> reply. NOT_SERVED: it changed nothing.
Server = Callable[[Keyspace, Argv, bytes], Reply]
ServerT = TypeVar("ServerT", bound=Server)

NOT_SERVED: Final = object()
UNBLOCKED: Final = b"UNBLOCKED client unblocked via CLIENT UNBLOCK"
CLIENT_CLOSED: Final = b"UNBLOCKED not executed, because the client has closed the connection"

# By command name: the type that the command waits for, and the function that serves it.
SERVERS: Final[dict[bytes, tuple[str, Server]]] = {}


class Parked:
    """Stands for the reply that a parked call does not have yet. `timeout_ms` 0 means for ever."""

    def __init__(self, timeout_ms: int) -> None:
        self.timeout_ms = timeout_ms


def park(
    keyspace: Keyspace,
    argv: Argv,
    keys: list[bytes],
    timeout_ms: int,
    null: Reply = NULL_ARRAY,
    *,
    bound: bool = False,
) -> Reply:
    """Park the call until one of `keys` is ready; if it may not wait (MULTI), return `null`.

    A `bound` call ends with an error as soon as a key is gone or holds another type.
    """
    if not keyspace.park(keys, argv, bound):
        return null
    if timeout_ms and keyspace.semantics >= CALLER_SEMANTICS:
        waiter = keyspace.waiters.by_id[keyspace.index, keyspace.position]
        waiter.deadline_ms = keyspace.now_ms + timeout_ms
    return Parked(timeout_ms)


def first_served(keys: list[bytes], serve: Callable[[bytes], Reply]) -> Reply:
    """Return `serve(key)` for the first key that can be served, NOT_SERVED if none can."""
    for key in keys:
        reply = serve(key)
        if reply is not NOT_SERVED:
            return reply
    return NOT_SERVED


def serve_or_park(
    keyspace: Keyspace,
    argv: Argv,
    keys: list[bytes],
    timeout_ms: int,
    serve: Callable[[bytes], Reply],
) -> Reply:
    """Return `serve(key)` for the first key that can be served; if none can, park the call."""
    reply = first_served(keys, serve)
    return park(keyspace, argv, keys, timeout_ms) if reply is NOT_SERVED else reply


def serves(*names: str, type_name: str) -> Callable[[ServerT], ServerT]:
    """Declare the function that serves these commands' parked calls when such a key is ready."""

    def declare(server: ServerT) -> ServerT:
        for name in names:
            SERVERS[name.encode()] = (type_name, server)
        return server

    return declare


def may_wait(called: Command, argv: Argv) -> bool:
    """Return whether this call may wait; a command that only reads does so with BLOCK."""
    if not called.flags & BLOCKING:
        return False
    return called.flags & WRITE != 0 or any([word.upper() == b"BLOCK" for word in argv[1:]])


def is_blocking(called: Command, argv: Argv) -> bool:
    """Return whether a call asks to block; unlike `may_wait`, XREADGROUP does only with BLOCK."""
    if called.name == b"XREADGROUP":
        return any([word.upper() == b"BLOCK" for word in argv[4:]])
    return may_wait(called, argv)


def parse_timeout(text: bytes) -> int:
    """Return a timeout given in seconds as milliseconds, rounded up; 0 waits for ever.

    Raises:
        CommandError: it is not a number, negative or too large.
    """
    try:
        seconds = long_double.parse(text)
    except NotAFloat:
        raise CommandError(b"ERR timeout is not a float or out of range") from None
    if seconds is None or not 0 <= seconds[0] * 1000 <= INT64_MAX * seconds[1]:
        # Redis answers this as well if the number is too large: in C it becomes negative.
        raise CommandError(b"ERR timeout is negative")
    return -(-seconds[0] * 1000 // seconds[1])


def parse_timeout_ms(text: bytes) -> int:
    """Return a timeout given in milliseconds; 0 waits for ever.

    Raises:
        CommandError: it is not an integer, or negative.
    """
    timeout_ms = int64_or_none(text)
    if timeout_ms is None:
        raise CommandError(b"ERR timeout is not an integer or out of range")
    if timeout_ms < 0:
        raise CommandError(b"ERR timeout is negative")
    return timeout_ms


@command(name="RESPKV.UNPARK", arity=4, flags=WRITE | INTERNAL, group="internal")
def unpark(keyspace: Keyspace, argv: Argv) -> Reply:
    """End the wait of the call parked at (entry, position): TIMEOUT, ERROR, GONE or LOST.

    LOST: the node of its client may be gone; if it is not, it has the call wait again. Position -1
    means all calls that the entry has parked.

    If the call was served in the meantime, nothing happens.
    """
    waiters = keyspace.waiters
    waiter_id = (int(argv[1]), int(argv[2]))
    if waiter_id[1] < 0:
        for parked in waiters.parked_by(waiter_id[0]):
            waiters.answer(parked, Unblocked())
        return None
    waiter = waiters.by_id.get(waiter_id)
    if waiter is not None:
        _end_wait(keyspace, waiter, argv[3])
    return None


@command(name="RESPKV.CALLER", arity=3, flags=WRITE | INTERNAL, group="internal")
def caller(keyspace: Keyspace, argv: Argv) -> Reply:
    """Give a token to the call that the command before this one has parked, if it has.

    The second argument is what is left of the timeout of a call that is parked again, or 0.
    """
    waiter = keyspace.waiters.by_id.get((keyspace.index, keyspace.position - 1))
    if waiter is not None:
        keyspace.waiters.name(waiter, argv[1])
        if left_ms := int(argv[2]):
            waiter.deadline_ms = keyspace.now_ms + left_ms
    return None


@command(name="RESPKV.CANCEL", arity=3, flags=WRITE | INTERNAL, group="internal")
def cancel(keyspace: Keyspace, argv: Argv) -> Reply:
    """Do what RESPKV.UNPARK does, for the call with a token.

    Its node can log this before it has learnt where the call is parked.
    """
    waiter = keyspace.waiters.by_token.get(argv[1])
    if waiter is not None:
        _end_wait(keyspace, waiter, argv[2])
    return None


def _end_wait(keyspace: Keyspace, waiter: Waiter, reason: bytes) -> None:
    if reason == b"GONE":
        keyspace.waiters.remove((waiter.index, waiter.position))
    else:
        keyspace.waiters.answer(waiter, reply_for(reason))


def reply_for(reason: bytes) -> Reply:
    """Return the reply to a call whose wait is ended for this reason."""
    if reason == b"TIMEOUT":
        return NULL_ARRAY
    if reason == b"LOST":
        return Unblocked()
    return Unblocked(CLIENT_CLOSED if reason == b"GONE" else UNBLOCKED)
