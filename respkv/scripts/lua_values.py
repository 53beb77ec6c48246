"""Converts command replies to Lua values, and script results to replies.

Values cross the boundary as flat sequences of *words*; `lua/replies.lua` describes the encoding.
"""

from collections.abc import Iterator
from math import isfinite
from typing import Any, Final

from respkv.errors import CommandError, quoted
from respkv.scripts.preemption import checkpoint
from respkv.wire.reply import (
    BigNumber,
    DoubleText,
    MapReply,
    NullArray,
    PairMap,
    Pairs,
    Reply,
    SetReply,
    Verbatim,
    format_double,
)

INTEGER_MIN: Final = -(1 << 63)
EXACT_MAX: Final = 1 << 53  # a double can hold every integer up to here
WORDS_AT_ONCE: Final = 10_000  # between two preemption checkpoints
NUMBER, OKAY, ERROR, DOUBLE, MAP, SET, BIG_NUMBER, VERBATIM, NIL, TRUE, FALSE = range(-1, -12, -1)

Words = list[Any]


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
    if type(value) is int:
        return b"%d" % value if abs(value) < EXACT_MAX else b"%.17g" % value
    if type(value) is float:
        if value != value:
            return b"-nan" if str(value).startswith("-") else b"nan"
        return b"%.17g" % value
    return None


def integer(number: float) -> int:
    """Convert a Lua number to an integer reply, truncating like a C cast."""
    if isinstance(number, float) and not isfinite(number):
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
    kind = next(words)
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
    line = quoted(message).replace(b"\r", b" ").replace(b"\n", b" ")
    return line.decode("utf-8", "surrogateescape")
