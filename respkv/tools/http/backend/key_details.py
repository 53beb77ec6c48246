"""Reads the type, TTL and size of many keys, without reading their values."""

from typing import Any, Final, NotRequired, TypedDict

from redis.exceptions import ResponseError

from respkv.data.keyspace.slots import slot_of
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.codec.values import text_or_base64

type Key = str | dict[str, str]  # a binary key is {"base64": ...}

_COMMANDS: Final = ((b"TYPE",), (b"PTTL",), (b"MEMORY", b"USAGE"))


class KeyDetails(TypedDict):
    """Facts about a key. A field is null if the user may not read it."""

    key: Key
    type: str | None  # "none" if the key does not exist
    ttl_ms: int | None  # -1 if the key does not expire
    memory_bytes: int | None
    etag: NotRequired[str | None]  # on request; also null if the value is too large


async def key_details(nodes: Nodes, keys: list[bytes]) -> list[KeyDetails]:
    """Return the details of each key, in order.

    Raises:
        Problem: the partition of some key is unavailable.
    """
    by_slot = sorted(keys, key=slot_of)  # so that each partition takes one round trip
    replies = await nodes.pipeline([[*words, key] for key in by_slot for words in _COMMANDS])
    replies = _allowed(replies)
    columns = zip(by_slot, replies[::3], replies[1::3], replies[2::3], strict=True)
    found = {
        key: KeyDetails(
            key=text_or_base64(key), type=kind and kind.decode(), ttl_ms=ttl, memory_bytes=size
        )
        for key, kind, ttl, size in columns
    }
    return [found[key] for key in keys]


async def key_sizes(nodes: Nodes, keys: list[bytes]) -> list[int]:
    """Return the memory of each key, or 0 if it is absent or hidden; raises like `key_details`."""
    sizes = await read_each(nodes, {key: [b"MEMORY", b"USAGE"] for key in keys})
    return [sizes[key] or 0 for key in keys]


async def read_each(nodes: Nodes, commands: dict[bytes, list[bytes]]) -> dict[bytes, Any]:
    """Call a command on each key, with None for an error reply; raises like `key_details`."""
    by_slot = sorted(commands, key=slot_of)
    replies = await nodes.pipeline([[*commands[key], key] for key in by_slot]) if commands else []
    return dict(zip(by_slot, _allowed(replies), strict=True))


def _allowed(replies: list[Any]) -> list[Any]:
    """Replace error replies by None, and raise other failures."""
    replies = [None if isinstance(reply, ResponseError) else reply for reply in replies]
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    return replies
