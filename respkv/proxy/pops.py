"""Returns the elements of a pop whose client no longer waits for them."""

from typing import Final

from respkv.data.wire.run import Argv
from respkv.proxy.calls import Call
from respkv.proxy.frames import ERROR, NULLS, items_of, text_of

DELIVERING_POPS: Final = (b"BLPOP", b"BRPOP", b"BLMPOP")  # on `redeliver-keys`
_LIST_POPS: Final = (b"LPOP", b"RPOP", b"LMPOP")
_SORTED_SET_POPS: Final = (b"ZPOPMIN", b"ZPOPMAX", b"ZMPOP")


def is_pop(call: Call) -> bool:
    """Return whether only its reply has the elements that a call takes."""
    name = call.name.removeprefix(b"B")
    return name in _LIST_POPS or name in _SORTED_SET_POPS or name == b"SPOP"


def last_pops(calls: list[Call]) -> list[Call]:
    """Return the pops at the end. Any other command may have depended on those before it."""
    start = len(calls)
    while start and is_pop(calls[start - 1]):
        start -= 1
    return calls[start:]


def push_back(call: Call, reply: bytes) -> Argv:
    """Return the command that undoes a pop; nothing for another call, or if it took nothing."""
    if not is_pop(call) or reply[0] == ERROR:
        return []
    name, words = call.name.removeprefix(b"B"), _leaves(reply)
    if not words:
        return []
    key = words.pop(0) if name != call.name or name.endswith(b"MPOP") else call.argv[1]
    if name == b"SPOP":
        return [b"SADD", key, *words]
    if name in _SORTED_SET_POPS:  # members and scores alternate
        return [b"ZADD", key, b"NX", *reversed(words)]
    end = name
    if name == b"LMPOP":
        count_at = 1 if name == call.name else 2
        end = call.argv[count_at + int(call.argv[count_at]) + 1].upper()
    return [end[:1] + b"PUSH", key, *reversed(words)]


def _leaves(frame: bytes) -> list[bytes]:
    if frame in NULLS:
        return []
    if frame[0] in b"*~":
        return [leaf for item in items_of(frame) for leaf in _leaves(item)]
    return [text_of(frame)]
