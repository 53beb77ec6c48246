"""Runs arbitrary Redis commands over shared connections: validation, fan-out and pipelining."""

import re
from functools import partial
from itertools import groupby
from typing import Any, Final

from redis.exceptions import ResponseError

from respkv.data.commands.common.blocking import has_block_option
from respkv.data.commands.table import Argv
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.tools.http.backend.client import Nodes, not_sent
from respkv.tools.http.backend.connection import checked
from respkv.tools.http.backend.key_order import in_order
from respkv.tools.http.problems import Problem

_NAME: Final = re.compile(rb"[A-Za-z][A-Za-z0-9_.-]*")

_MESSAGES: Final = "it needs a persistent connection; use a Redis client"
_TRANSACTION: Final = "send the whole transaction to POST /upstash/multi-exec, or use EVAL"
_WAITS: Final = "it would block a shared connection; poll instead, or use a Redis client"
_STATE: Final = "it changes connection state, and HTTP requests share connections"
_REFUSED: Final = {
    b"SELECT": "add ?db=NUMBER to the URL instead",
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
            b"BZMPOP", b"WAIT", b"WAITAOF",
        ),
        _WAITS,
    ),
    **dict.fromkeys(
        (
            b"AUTH", b"HELLO", b"QUIT", b"RESET", b"READONLY", b"READWRITE", b"ASKING",
            b"CLIENT REPLY", b"CLIENT TRACKING", b"CLIENT CACHING", b"CLIENT SETNAME",
            b"CLIENT SETINFO", b"CLIENT NO-EVICT", b"CLIENT NO-TOUCH", b"SCRIPT DEBUG",
        ),
        _STATE,
    ),
}  # fmt: skip
# Multi-key commands that can be split by key, because their replies are counts that add up.
_COUNTS: Final = frozenset((b"DEL", b"UNLINK", b"EXISTS", b"TOUCH"))
_PER_NODE: Final = frozenset((b"SCAN", b"DBSIZE", b"KEYS", b"SCRIPT"))
_SPLIT_IN_CLUSTER: Final = _COUNTS | _PER_NODE | {b"MGET"}


def check_supported(words: Argv) -> None:
    """Raise a `Problem` unless the command can run on a shared connection."""
    if not _NAME.fullmatch(words[0]):
        raise Problem(400, "The first element must be just the command name, such as GET")
    words = unwrapped(words)
    name = words[0].upper()
    reason = _REFUSED.get(name)
    if reason is None and len(words) > 1:
        reason = _REFUSED.get(b"%b %b" % (name, words[1].upper()))
    if name in (b"XREAD", b"XREADGROUP") and has_block_option(words):
        reason = f"with BLOCK {_WAITS}"
    if reason is not None:
        raise Problem(400, f"{name.decode()} is not supported over HTTP: {reason}")


async def run(nodes: Nodes, words: Argv) -> Any:
    """Run a command, fanning it out to several nodes if necessary, and return the reply.

    Raises:
        Problem, ResponseError: as `Nodes.call`.
    """
    name = words[0].upper()
    if name == b"SCAN":
        for at in range(2, len(words), 2):
            if words[at].upper() == b"WITHTYPE":
                return await _scan_with_types(nodes, words[:at] + words[at + 1 :])
        return await _scan(nodes, words)
    if name in _PER_NODE and await nodes.is_cluster_mode():
        return _combined(words, await nodes.call_all(words))
    try:
        return await nodes.call(*words)
    except ResponseError as error:
        if name not in _SPLIT_IN_CLUSTER or not str(error).startswith("CROSSSLOT"):
            raise
    if name == b"MGET":
        return [reply[0] for reply in await _for_each_key(nodes, name, words[1:])]
    return await _count(nodes, name, words[1:])


async def run_all(nodes: Nodes, commands: list[Argv]) -> list[Any]:
    """Run commands like `run`, in order; return replies and errors as `Nodes.pipeline` does."""
    alone = _SPLIT_IN_CLUSTER if await nodes.is_cluster_mode() else {b"SCAN"}
    replies: list[Any] = []
    for is_alone, group in groupby(commands, lambda words: words[0].upper() in alone and object()):
        try:
            if is_alone:
                replies.append(await run(nodes, next(group)))
            else:
                replies += await nodes.pipeline(list(group))
        except (ResponseError, Problem) as error:
            replies.append(error)
        if isinstance(replies[-1], Problem):
            break
    return replies + [not_sent()] * (len(commands) - len(replies))


async def _for_each_key(nodes: Nodes, name: bytes, keys: list[bytes]) -> list[Any]:
    return await in_order([(key, partial(nodes.call, name, key)) for key in keys])


async def _count(nodes: Nodes, name: bytes, keys: list[bytes]) -> int:
    done = 0
    for key in keys:
        try:
            done += await nodes.call(name, key)
        except Problem, ResponseError:
            if done and name in (b"DEL", b"UNLINK"):
                raise Problem(
                    504, f"{name.decode()} failed after deleting {done} of the keys. Send it again"
                ) from None
            raise
    return done


def _combined(words: Argv, replies: list[Any]) -> Any:
    """Merge the replies to a command that each cluster node answers only for itself."""
    name = [word.upper() for word in words[:2]]
    if name == [b"SCRIPT", b"KILL"] and b"OK" in replies:
        return b"OK"
    replies = [checked(reply) for reply in replies]
    if name[0] == b"DBSIZE":
        return sum(replies)
    if name[0] == b"KEYS":
        return list(dict.fromkeys([key for reply in replies for key in reply]))
    if name == [b"SCRIPT", b"EXISTS"]:
        return [min(flags) for flags in zip(*replies, strict=True)]
    return replies[0]


async def _scan_with_types(nodes: Nodes, words: Argv) -> Any:
    """Run Upstash's SCAN WITHTYPE, in whose reply each key is followed by its type."""
    cursor, keys = await _scan(nodes, words)
    pairs = zip(keys, await _for_each_key(nodes, b"TYPE", keys), strict=True)
    return [cursor, [word for pair in pairs if pair[1] != b"none" for word in pair]]


async def _scan(nodes: Nodes, words: Argv) -> Any:
    """Scan the keys of all nodes."""
    has_cursor = len(words) > 1 and re.fullmatch(rb"[0-9]{1,19}", words[1])
    if not has_cursor or not await nodes.is_cluster_mode():
        return await nodes.call(*words)
    following, keys = await nodes.scan(int(words[1]), *words[2:])
    return [b"%d" % following, keys]
