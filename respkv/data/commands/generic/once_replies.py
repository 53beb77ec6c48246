"""Makes the reply that RESPKV.ONCE stores depend on its content alone.

A reply in steps is never stored, but whether a handler returns one depends on the form of the value
and on the cache. Those differ between replicas, whose records of requests must be equal.
"""

from functools import partial
from typing import Any, Final

from respkv.data.wire.reply import (
    LARGE_BYTES,
    ArrayInParts,
    DoubleText,
    MapReply,
    PairMap,
    Pairs,
    PerProtocol,
    Reply,
    SetReply,
    SteppedReply,
    format_17_digits,
    stepped_if_large,
)
from respkv.data.wire.streamed_reply import LONG_ITEMS, is_long

ARRAY_BYTES_MAX: Final = 1 << 20  # of its strings; it is stored in both RESP versions


def settled(reply: Reply) -> Reply:
    """Return an equal reply, which is in steps only if its content is too large to be stored."""
    if reply is None or isinstance(reply, (bytes, int, str, bytearray)):
        return reply
    if isinstance(reply, SteppedReply) and reply.items_min < LONG_ITEMS:
        if isinstance(reply, ArrayInParts):
            array, is_large = _read_ahead(reply)
            return array if is_large else array.result()
        result = reply.result()
        if isinstance(result, PerProtocol):  # a long pop, which can be built only once
            return stepped_if_large(result, LARGE_BYTES)
        return settled(result)
    if is_long(reply):
        return reply
    return stepped_if_large(reply, LARGE_BYTES) if _bytes_in(reply) > ARRAY_BYTES_MAX else reply


def _read_ahead(array: ArrayInParts) -> tuple[ArrayInParts, bool]:
    """Return an array that replaces this one, and whether it is too large."""
    parts: list[list[Any]] = []
    left, size = array.count * (2 if array.is_pairs else 1), 0
    while left and size <= ARRAY_BYTES_MAX:
        parts.append(array.take())
        left -= len(parts[-1])
        size += _bytes_in(parts[-1])
    parts.reverse()
    take = partial(_next_part, parts, array)
    return ArrayInParts(array.count, take, array.is_set, array.is_pairs), size > ARRAY_BYTES_MAX


def _next_part(read: list[list[Any]], rest: ArrayInParts) -> list[Any]:
    return read.pop() if read else rest.take()


def _bytes_in(reply: Reply) -> int:
    if isinstance(reply, (bytes, bytearray)):
        return len(reply)
    if isinstance(reply, (list, tuple)):
        size = 0
        for item in reply:
            size += _bytes_in(item)
        return size
    if isinstance(reply, MapReply):
        return _bytes_in(reply.keys) + _bytes_in(reply.values)
    if isinstance(reply, Pairs):
        return _bytes_in(reply.items) + _bytes_in(reply.values)
    return _bytes_in(reply.items) if isinstance(reply, (SetReply, PairMap)) else 0


def with_17_digits(reply: Reply) -> Reply:
    """Return a reply that is not in steps, with its doubles as stored before ANSWER_SEMANTICS."""
    if isinstance(reply, float):
        return DoubleText(format_17_digits(reply))
    if isinstance(reply, (list, tuple)):
        return [with_17_digits(item) for item in reply]
    if isinstance(reply, Pairs):
        return Pairs(reply.items, [with_17_digits(value) for value in reply.values])
    if isinstance(reply, dict):
        return {name: with_17_digits(value) for name, value in reply.items()}
    if isinstance(reply, MapReply):
        return MapReply(reply.keys, with_17_digits(reply.values))
    if isinstance(reply, PerProtocol):
        return PerProtocol(partial(_built_with_17_digits, reply))
    return reply


def _built_with_17_digits(reply: PerProtocol, resp: int) -> Reply:
    return with_17_digits(reply.build(resp))
