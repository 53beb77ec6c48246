"""Runs arbitrary Redis commands over shared connections: validation, fan-out and pipelining."""

import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from redis.exceptions import ClusterCrossSlotError

from respkv.commands.table import READONLY, keys_of, resolve
from respkv.errors import CommandError
from respkv.http.backend.client import Nodes
from respkv.http.backend.key_order import in_order
from respkv.http.problems import Problem, unknown_outcome

WORDS_MAX: Final = 1_000_000
_NAME: Final = re.compile(rb"[A-Za-z][A-Za-z0-9_.-]*")  # redis-py would split a name with a space

_MESSAGES: Final = "it needs a persistent connection; use a Redis client"
_TRANSACTION: Final = "send the whole transaction to POST /upstash/multi-exec, or use EVAL"
_WAITS: Final = "it would block a shared connection; poll instead, or use a Redis client"
_STATE: Final = "it changes connection state, and HTTP requests share connections"
_REFUSED: Final = {
    **dict.fromkeys(
        (
            b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE", b"UNSUBSCRIBE", b"PUNSUBSCRIBE",
            b"SUNSUBSCRIBE", b"MONITOR", b"SYNC", b"PSYNC", b"REPLCONF",
        ),
        _MESSAGES,
    ),
    **dict.fromkeys((b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"UNWATCH"), _TRANSACTION),
    **dict.fromkeys(
        (
            b"BLPOP", b"BRPOP", b"BLMOVE", b"BLMPOP", b"BRPOPLPUSH", b"BZPOPMIN", b"BZPOPMAX",
            b"BZMPOP", b"WAIT",
        ),
        _WAITS,
    ),
    **dict.fromkeys(
        (
            b"AUTH", b"HELLO", b"SELECT", b"QUIT", b"RESET", b"READONLY", b"READWRITE", b"ASKING",
            b"CLIENT REPLY", b"CLIENT TRACKING", b"CLIENT CACHING", b"CLIENT SETNAME",
            b"CLIENT SETINFO", b"CLIENT NO-EVICT", b"CLIENT NO-TOUCH", b"SCRIPT DEBUG",
        ),
        _STATE,
    ),
}  # fmt: skip
# Multi-key commands that can be split by key, because their replies are counts that add up.
_COUNTS: Final = frozenset((b"DEL", b"UNLINK", b"EXISTS", b"TOUCH"))


def words_of(command: Any, from_object: Callable[[Any], bytes] | None = None) -> list[bytes]:
    """Convert a JSON array to an argv; `from_object` converts the non-scalar arguments.

    Raises:
        Problem: the array is not a command, or the command is not supported over HTTP.
    """
    if not isinstance(command, list) or not command:
        raise Problem(400, 'Send a command as an array, such as ["SET", "greeting", "hello"]')
    if len(command) > WORDS_MAX:
        raise Problem(400, f"A command can have at most {WORDS_MAX:,} arguments")
    words = [_word(argument, from_object) for argument in command]
    if not _NAME.fullmatch(words[0]):
        raise Problem(400, "The first element must be just the command name, such as GET")
    name = words[0].upper()
    reason = _REFUSED.get(name)
    if reason is None and len(words) > 1:
        reason = _REFUSED.get(b"%b %b" % (name, words[1].upper()))
    if name in (b"XREAD", b"XREADGROUP"):
        options = [word.upper() for word in words]
        end = options.index(b"STREAMS") if b"STREAMS" in options else len(options)
        reason = f"with BLOCK {_WAITS}" if b"BLOCK" in options[:end] else None
    if reason is not None:
        raise Problem(400, f"{name.decode()} is not supported over HTTP: {reason}")
    return words


def _word(argument: Any, from_object: Callable[[Any], bytes] | None) -> bytes:
    if isinstance(argument, str):
        try:
            return argument.encode()
        except UnicodeEncodeError:
            raise Problem(400, "An argument contains an unpaired surrogate") from None
    if isinstance(argument, bool):
        return b"true" if argument else b"false"
    if isinstance(argument, int | float):
        return repr(argument).encode()
    if from_object is not None:
        return from_object(argument)
    raise Problem(400, "Command arguments must be strings or numbers")


async def run(nodes: Nodes, words: list[bytes]) -> Any:
    """Run a command, fanning it out to several nodes if necessary, and return the reply.

    Raises:
        Problem, ResponseError: as `Nodes.call`.
    """
    if (
        words[0].upper() in (b"SCAN", b"DBSIZE", b"KEYS", b"SCRIPT")
        and await nodes.is_cluster_mode()
    ):
        return await _run_on_all(nodes, words[0].upper(), words)
    try:
        return await (nodes.read if _is_read(words) else nodes.call)(*words)
    except ClusterCrossSlotError:
        name = words[0].upper()
        if name == b"MGET":
            replies = await in_order([(key, partial(nodes.read, name, key)) for key in words[1:]])
            return [reply[0] for reply in replies]
        if name in _COUNTS:
            return await _count(nodes, name, words[1:])
        raise


def _is_read(words: list[bytes]) -> bool:
    try:
        return bool(resolve(words).flags & READONLY)
    except CommandError:
        return False


async def _count(nodes: Nodes, name: bytes, keys: list[bytes]) -> int:
    done = 0
    for key in keys:
        try:
            done += await nodes.call(name, key)
        except Problem as problem:
            if done and problem.status == 503:
                raise unknown_outcome() from None  # partially applied
            raise
    return done


async def _run_on_all(nodes: Nodes, name: bytes, words: list[bytes]) -> Any:
    """Fan out a command that each cluster node answers only for its own keys."""
    if name == b"SCAN":
        return await _scan(nodes, words)
    replies = await nodes.call_all(*words)
    if name == b"DBSIZE":
        return sum(replies)
    if name == b"KEYS":
        return [key for reply in replies for key in reply]
    return replies[0]


async def _scan(nodes: Nodes, words: list[bytes]) -> Any:
    """Scan partition by partition; the cursor is position * partitions + partition."""
    if len(words) < 2 or not re.fullmatch(rb"[0-9]{1,19}", words[1]):
        return await nodes.call(*words)  # let the node report the error
    partitions = await nodes.partitions()
    position, partition = divmod(int(words[1]), partitions)
    next_position, keys = await nodes.scan(partition, position, *words[2:])
    following = (
        next_position * partitions + partition if next_position else (partition + 1) % partitions
    )
    return [b"%d" % following, keys]


async def run_all(
    commands: list[list[bytes]], each: Callable[[list[bytes]], Awaitable[Any]]
) -> list[Any]:
    """Run a pipeline with the same effect as running its commands in order.

    Consecutive single-key commands run concurrently, in order per key, so that writes share fsyncs.
    """
    results: list[Any] = []
    together: list[tuple[bytes, Callable[[], Awaitable[Any]]]] = []
    for words in commands:
        try:
            keys = keys_of(resolve(words), words)
        except CommandError:
            keys = []
        if len(keys) != 1:
            results += await in_order(together)
            together = []
            results.append(await each(words))
        else:
            together.append((keys[0], partial(each, words)))
    return results + await in_order(together)
