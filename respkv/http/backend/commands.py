"""Any Redis command without a connection of one's own: what is refused, and what needs many nodes."""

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
_NAME: Final = re.compile(rb"[A-Za-z][A-Za-z0-9_.-]*")  # redis-py would split one with a space

_MESSAGES: Final = "messages need a connection that stays open: use a Redis client"
_TRANSACTION: Final = "send the whole transaction to POST /upstash/multi-exec, or use EVAL"
_WAITS: Final = (
    "it would keep a connection that others need. Ask again instead, or use a Redis client"
)
_STATE: Final = "it changes a connection, and requests share theirs"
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
# What may be done slot by slot: each reply is a count.
_COUNTS: Final = frozenset((b"DEL", b"UNLINK", b"EXISTS", b"TOUCH"))


def words_of(command: Any, from_object: Callable[[Any], bytes] | None = None) -> list[bytes]:
    """Return the arguments of a command that came as JSON; `from_object` reads what is no scalar.

    Raises:
        Problem: it is none, or one that is refused, with the reason.
    """
    if not isinstance(command, list) or not command:
        raise Problem(400, 'Send a command as an array, such as ["SET", "greeting", "hello"]')
    if len(command) > WORDS_MAX:
        raise Problem(400, f"A command has {WORDS_MAX:,} arguments at most")
    words = [_word(argument, from_object) for argument in command]
    if not _NAME.fullmatch(words[0]):
        raise Problem(400, "The first element is the name of the command alone, such as GET")
    name = words[0].upper()
    reason = _REFUSED.get(name)
    if reason is None and len(words) > 1:
        reason = _REFUSED.get(b"%b %b" % (name, words[1].upper()))
    if name in (b"XREAD", b"XREADGROUP"):
        options = [word.upper() for word in words]
        end = options.index(b"STREAMS") if b"STREAMS" in options else len(options)
        reason = f"with BLOCK {_WAITS}" if b"BLOCK" in options[:end] else None
    if reason is not None:
        raise Problem(400, f"{name.decode()} is not run here: {reason}")
    return words


def _word(argument: Any, from_object: Callable[[Any], bytes] | None) -> bytes:
    if isinstance(argument, str):
        try:
            return argument.encode()
        except UnicodeEncodeError:
            raise Problem(400, "An argument has half of a surrogate pair: it is no text") from None
    if isinstance(argument, bool):
        return b"true" if argument else b"false"
    if isinstance(argument, int | float):
        return repr(argument).encode()
    if from_object is not None:
        return from_object(argument)
    raise Problem(400, "The arguments of a command are texts and numbers")


async def run(nodes: Nodes, words: list[bytes]) -> Any:
    """Run a command on whatever nodes it concerns, and return the reply.

    Raises:
        Problem, ResponseError: as `Nodes.call`.
    """
    if words[0].upper() in (b"SCAN", b"DBSIZE", b"KEYS", b"SCRIPT") and await nodes.has_many():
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
                raise unknown_outcome() from None  # a part of it was done
            raise
    return done


async def _run_on_all(nodes: Nodes, name: bytes, words: list[bytes]) -> Any:
    """Run what a node of a cluster answers for its own keys alone."""
    if name == b"SCAN":
        return await _scan(nodes, words)
    replies = await nodes.call_all(*words)
    if name == b"DBSIZE":
        return sum(replies)
    if name == b"KEYS":
        return [key for reply in replies for key in reply]
    return replies[0]


async def _scan(nodes: Nodes, words: list[bytes]) -> Any:
    """Go through the partitions; the cursor is (position * partitions + partition), as a node's."""
    if len(words) < 2 or not re.fullmatch(rb"[0-9]{1,19}", words[1]):
        return await nodes.call(*words)  # it will say what is wrong
    partitions = await nodes.partitions()
    position, partition = divmod(int(words[1]), partitions)
    then, keys = await nodes.scan(partition, position, *words[2:])
    following = then * partitions + partition if then else (partition + 1) % partitions
    return [b"%d" % following, keys]


async def run_all(
    commands: list[list[bytes]], each: Callable[[list[bytes]], Awaitable[Any]]
) -> list[Any]:
    """Run commands with the effects that they have one after another.

    Those that have one key each run at the same time, so that a hundred writes share few syncs.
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
