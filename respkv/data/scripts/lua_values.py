"""Converts command replies to Lua values, and script results to replies.

Values cross the boundary as flat sequences of *words*; `lua/replies.lua` describes the encoding.
"""

from collections.abc import Iterator, Sequence
from math import isfinite
from typing import Any, Final

from respkv.base.errors import CommandError, quoted
from respkv.base.number_text import number_text
from respkv.data.scripts.preemption import checkpoint
from respkv.data.wire.reply import (
    BigNumber,
    DoubleText,
    MapReply,
    NullArray,
    PairMap,
    Pairs,
    PerProtocol,
    Reply,
    SetReply,
    Verbatim,
    format_double,
    one_line,
)

INTEGER_MIN: Final = -(1 << 63)
EXACT_MAX: Final = 1 << 53  # a double can hold every integer up to here
PORTION: Final = 1_000  # values passed to Lua at once; its stack is limited to 8,000
PLAIN_BYTES_MAX: Final = 16_000  # a `PORTION` of such strings is still a small reply
WORDS_AT_ONCE: Final = 10_000  # between two preemption checkpoints
NUMBER, OKAY, ERROR, DOUBLE, MAP, SET, BIG_NUMBER, VERBATIM, NIL, TRUE, FALSE = range(-1, -12, -1)

Words = list[Any]


def append_plain(reply: Reply, values: list[Any]) -> bool:
    """Append the items of a RESP2 reply if it is a short, flat array; return whether it is one.

    Lua makes a table of them in one instruction, whereas it reads words one by one.
    """
    if isinstance(reply, MapReply):
        return _append_pairs(reply.keys, reply.values, values)
    if isinstance(reply, Pairs):
        return _append_pairs(reply.items, reply.values, values)
    items = reply.items if isinstance(reply, SetReply) else reply
    if not isinstance(items, list) or len(items) > PORTION:
        return False
    return all(_append_item(item, values) for item in items)


def _append_pairs(firsts: list[Any], seconds: Sequence[Any], values: list[Any]) -> bool:
    if 2 * len(firsts) > PORTION:
        return False
    for position, first in enumerate(firsts):
        if not _append_item(first, values) or not _append_item(seconds[position], values):
            return False
    return True


def _append_item(item: object, values: list[Any]) -> bool:
    if isinstance(item, bytes):
        values.append(item)
        return len(item) <= PLAIN_BYTES_MAX
    if item is None:
        values.append(False)
    elif isinstance(item, float):
        values.append(format_double(item))
    elif is_exact_integer(item):
        values.append(item)
    else:
        return False
    return True


def is_exact_integer(value: object) -> bool:
    """Return whether a value is an integer that a Lua number holds exactly."""
    return (
        isinstance(value, int) and not isinstance(value, bool) and -EXACT_MAX <= value <= EXACT_MAX
    )


def words_of(reply: Reply, resp: int) -> Words:
    """Return a reply as Redis shows it to scripts that speak RESP `resp`."""
    words: Words = []
    _describe(reply, resp, words)
    return words


def _describe(reply: Reply, resp: int, words: Words) -> None:
    if isinstance(reply, bytes):
        words.append(reply)
    elif reply is None or isinstance(reply, NullArray):
        if resp == 2:  # in one expression, the compiled build would make both integers
            words.append(False)
        else:
            words.append(NIL)
    elif isinstance(reply, bool):
        words += (TRUE if reply else FALSE,) if resp == 3 else (NUMBER, int(reply))
    elif isinstance(reply, int):
        words += (NUMBER, number_of(reply))
    elif isinstance(reply, str):
        words += (OKAY, reply.encode())
    elif isinstance(reply, (list, tuple)):
        _describe_list(reply, resp, words)
    elif isinstance(reply, bytearray):
        words.append(bytes(reply))
    elif isinstance(reply, float):
        words += (DOUBLE, reply) if resp == 3 else (format_double(reply),)
    elif isinstance(reply, DoubleText):
        words += (DOUBLE, float(reply.text)) if resp == 3 else (reply.text,)
    elif isinstance(reply, CommandError):
        words += (ERROR, reply.text)
    elif isinstance(reply, BigNumber):
        words += (BIG_NUMBER, reply.text) if resp == 3 else (reply.text,)
    elif isinstance(reply, Verbatim):
        words += (VERBATIM, reply.text_format, reply.text) if resp == 3 else (reply.text,)
    elif isinstance(reply, SetReply):
        _describe_list(reply.items, resp, words, SET if resp == 3 else 0)
    elif isinstance(reply, PerProtocol):
        _describe(reply.build(resp), resp, words)
    else:
        _describe_pairs(reply, resp, words)


def _describe_list(
    items: list[Any] | tuple[Any, ...], resp: int, words: Words, kind: int = 0
) -> None:
    if kind:
        words.append(kind)
    words.append(len(items))
    for position, item in enumerate(items, 1):
        if type(item) is bytes:
            words.append(item)
        else:
            _describe(item, resp, words)
        if position % WORDS_AT_ONCE == 0:
            checkpoint()


def _describe_pairs(reply: Any, resp: int, words: Words) -> None:
    keys_differ = True
    if isinstance(reply, dict):
        pairs: Any = reply.items()
    elif isinstance(reply, MapReply):
        pairs = zip(reply.keys, reply.values, strict=True)
    elif isinstance(reply, Pairs):
        pairs, keys_differ = zip(reply.items, reply.values, strict=True), False
    elif isinstance(reply, PairMap):
        if resp == 2:
            _describe_list(reply.items, resp, words)
            return
        pairs = reply.items
    else:
        raise TypeError(f"no Lua value for {type(reply)}")
    if resp == 2:
        _describe_list([part for pair in pairs for part in pair], resp, words)
    elif keys_differ:
        pairs = list(pairs)
        words += (MAP, len(pairs))
        for pair in pairs:
            _describe(pair[0], resp, words)
            _describe(pair[1], resp, words)
    else:
        _describe_list(list(pairs), resp, words)


def number_of(number: int) -> float:
    """Return an integer as Lua gets it."""
    return number if -EXACT_MAX <= number <= EXACT_MAX else float(number)


def argument(value: Any) -> bytes | None:
    """Return an argument of redis.call as a command gets it; None if its type is not allowed."""
    if type(value) is bytes:
        return value
    if is_exact_integer(value):
        number: int = value
        return b"%d" % number
    if type(value) not in (int, float):
        return None
    return number_text(float(value))


def integer(number: Any) -> int:
    """Convert a Lua number to an integer reply, truncating like a C cast."""
    if isinstance(number, int):  # lupa passes those that fit in 64 bits
        return number
    if not isfinite(number):
        return INTEGER_MIN
    whole = int(number)
    return whole if -(1 << 63) <= whole < 1 << 63 else INTEGER_MIN


def reply_of(words: Iterator[Any], resp: int) -> Reply:
    """Return the reply that a script's words encode; `words` holds exactly one reply."""
    return _read(words, resp, next(words))


def _read(words: Iterator[Any], resp: int, word: Any) -> Reply:
    if type(word) is bytes:
        return word
    if word is not True:
        return integer(word)
    kind: bytes = next(words)
    if kind == b"list":
        return _read_items(words, resp, next(words))
    if kind == b"nil":
        return None
    if kind in (b"true", b"false"):
        if resp == 3:
            return kind == b"true"
        return 1 if kind == b"true" else None
    if kind == b"err":
        return CommandError(quoted(next(words)))
    if kind == b"ok":
        return status(next(words))
    if kind == b"double":
        return float(next(words))
    if kind == b"big_number":
        return BigNumber(next(words))
    if kind == b"map":
        items = _read_items(words, resp, 2 * next(words))
        return MapReply(items[::2], items[1::2])
    if kind == b"set":
        return SetReply(_read_items(words, resp, next(words)))
    text_format = next(words)
    return Verbatim(next(words), text_format)


def _read_items(words: Iterator[Any], resp: int, count: int) -> list[Any]:
    items = []
    for position in range(count):
        items.append(_read(words, resp, next(words)))
        if position % WORDS_AT_ONCE == WORDS_AT_ONCE - 1:
            checkpoint()
    return items


def status(message: bytes) -> str:
    """Return a one-line status reply, truncated at the first NUL byte like a C string."""
    return one_line(quoted(message)).decode("utf-8", "surrogateescape")
