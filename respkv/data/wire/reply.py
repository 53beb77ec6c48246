"""Reply values and their bytes in RESP2 and RESP3.

value                     RESP2              RESP3
str                       simple string      simple string
bytes, bytearray          bulk string        bulk string
int                       integer            integer
float                     bulk string        double
DoubleText                bulk string        double
bool                      integer 1 or 0     boolean
None                      null bulk          null
NULL_ARRAY                null array         null
list, tuple               array              array
dict, MapReply            flat array         map
SetReply                  array              set
Pairs                     flat array         array of arrays of two
PairMap                   array of arrays    map
Verbatim                  bulk string        verbatim string
BigNumber                 bulk string        big number
Push                      array              push
Several                   one after another  one after another
CommandError              error              error
SteppedReply              what its steps return
ArrayInParts              array              array
EncodedReply              its bytes
PerProtocol               what it builds for each version
"""

from collections.abc import Callable, Sequence
from math import copysign, floor
from typing import Any, Final

from librt.strings import BytesWriter, write_u16_le

from respkv.base.errors import CommandError, quoted
from respkv.base.number_text import fraction_text, number_text
from respkv.base.steps import Steps, finish

# The type is recursive, and mypyc needs a simple one. The table above lists what is allowed.
Reply = Any

OK: Final = "OK"
OK_RESP: Final = b"+OK\r\n"
QUEUED: Final = "QUEUED"
_COMMON_STATUSES: Final = {OK: OK_RESP, "PONG": b"+PONG\r\n"}
NULL_RESP2: Final = b"$-1\r\n"
NULL_RESP3: Final = b"_\r\n"


class NullArray:
    """A null array: for EXEC if a watched key has changed, or for a blocking pop that timed out."""


NULL_ARRAY: Final = NullArray()


class DoubleText:
    """A double that its command has already formatted, such as a coordinate with all decimals."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class SetReply:
    """An unordered collection without duplicates."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items


class Pairs:
    """Items with a value each, in two lists of the same order; in RESP2 they alternate."""

    def __init__(self, items: list[Any], values: Sequence[Any]) -> None:
        self.items = items
        self.values = values


class MapReply:
    """Distinct keys with a value each, in two lists of the same order."""

    def __init__(self, keys: list[Any], values: list[Any]) -> None:
        self.keys = keys
        self.values = values


class PairMap:
    """Keys with a value each; RESP2 sends each pair as an array. A key may come twice (XREAD)."""

    def __init__(self, items: list[tuple[Any, Any]]) -> None:
        self.items = items


class SteppedReply:
    """A reply that is computed incrementally, from a point-in-time copy of the data.

    `held` has the longest lists that the steps work on; the steps may add to it, but not the lists
    that they return. These lists are also freed incrementally, even if the steps fail or the client
    has disconnected. `looks_up` means that the steps also read other keys, in their current state.
    """

    def __init__(self, steps: Steps[Any], held: list[list[Any]], looks_up: bool = False) -> None:
        self.steps = steps
        self.held = held
        self.looks_up = looks_up
        self.call: list[bytes] | None = None  # the command to which the time of the steps counts
        self.items_min: int = 0  # that the result is known to have

    def finish(self) -> Reply:
        """Run all remaining steps without yielding, and return the reply."""
        reply = self.result()
        return reply.finish() if isinstance(reply, SteppedReply) else reply

    def result(self) -> Reply:
        """Like `finish`, but the reply may have steps of its own."""
        try:
            return finish(self.steps)
        except CommandError as error:
            return error.without_frames()


def note_call(reply: Reply, argv: list[bytes]) -> None:
    """Let any steps of a reply count towards this command."""
    if isinstance(reply, SteppedReply):
        reply.call = argv


class ArrayInParts(SteppedReply):
    """An array of `count` items produced while it is sent: `take` returns the next ones.

    It may stand for a `SetReply`, or for `count` `Pairs`, of which each item precedes its value.
    """

    def __init__(
        self,
        count: int,
        take: Callable[[], list[Any]],
        is_set: bool = False,
        is_pairs: bool = False,
    ) -> None:
        super().__init__(_all_taken(count, take, is_set, is_pairs), [])
        self.count: int = count
        self.items_min = count
        self.take = take
        self.is_set = is_set
        self.is_pairs = is_pairs


def _all_taken(
    count: int, take: Callable[[], list[Any]], is_set: bool, is_pairs: bool
) -> Steps[Reply]:
    items: list[Any] = []
    while len(items) < (2 * count if is_pairs else count):
        items += take()
        yield 0
    if is_pairs:
        return Pairs(items[::2], items[1::2])
    return SetReply(items) if is_set else items


LARGE_BYTES: Final = 4 << 20  # encoding this much takes a few milliseconds


def stepped_if_large(reply: Reply, size: int) -> Reply:
    """Return the reply, wrapped for incremental encoding if `size` reaches `LARGE_BYTES`."""
    return SteppedReply(_as_steps(reply), []) if size >= LARGE_BYTES else reply


def _as_steps(reply: Reply) -> Steps[Reply]:
    yield 0
    return reply


class Replies:
    """The replies to one transaction's commands, some of them very long."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items


class Verbatim:
    """Text with its format, such as `txt`. The format is cut or padded to three bytes."""

    def __init__(self, text: bytes, text_format: bytes = b"txt") -> None:
        self.text = text
        self.text_format = text_format


class BigNumber:
    """An integer of any length, as text."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class Push:
    """Out-of-band data: messages of subscribed channels, invalidations."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items


class EncodedReply:
    """A reply that is encoded already: in the client's protocol version, or in both."""

    def __init__(self, encoded: bytes, in_resp3: bytes = b"") -> None:
        self.encoded = encoded
        self.in_resp3 = in_resp3 or encoded


class PerProtocol:
    """A reply whose shape depends on the protocol version; `build` must use immutable data only."""

    def __init__(self, build: Callable[[int], Reply]) -> None:
        self.build = build


class Several:
    """Several replies to one command: SUBSCRIBE confirms each channel."""

    def __init__(self, items: list[Any]) -> None:
        self.items = items


CRLF: Final = b"\r\n"
_CRLF_NUMBER: Final = 0x0A0D  # little-endian; compiled, that is written without a call
# Headers of short bulk strings come from a table: formatting one takes three times as long.
SHORT_BULK_BYTES: Final = 1025
BULK_HEADERS: Final = [b"$%d\r\n" % length for length in range(SHORT_BULK_BYTES)]
COPIED_BULK_BYTES: Final = 256  # a shorter string is cheaper to copy than to pass on as a piece
COPIED_ITEMS_MAX: Final = 16  # for more, the join in `encode_items` may be faster
SHORT_ARRAY_ITEMS: Final = 129
ARRAY_HEADERS: Final = [b"*%d\r\n" % count for count in range(SHORT_ARRAY_ITEMS)]
SMALL_INTEGERS: Final = 1025
INTEGERS: Final = [b":%d\r\n" % number for number in range(SMALL_INTEGERS)]
_DIGITS: Final = [b"%d" % number for number in range(1000)]
_THREE_DIGITS: Final = [digits.zfill(3) for digits in _DIGITS]
JOINED_ITEMS_MIN: Final = 8  # with fewer, items are written one by one


def bulk_header(length: int) -> bytes:
    """Return the line that precedes a bulk string of `length` bytes."""
    return BULK_HEADERS[length] if length < SHORT_BULK_BYTES else b"$%d\r\n" % length


def array_header(count: int) -> bytes:
    """Return the line that precedes an array of `count` items."""
    return ARRAY_HEADERS[count] if count < SHORT_ARRAY_ITEMS else b"*%d\r\n" % count


def map_header(count: int, resp: int) -> bytes:
    """Return the line that precedes `count` keys with a value each."""
    return array_header(2 * count) if resp == 2 else b"%%%d\r\n" % count


def bulk(value: bytes) -> bytes:
    """Return a bulk string."""
    return b"%b%b\r\n" % (bulk_header(len(value)), value)


def one_line(text: bytes) -> bytes:
    """Replace line breaks with spaces, as in Redis: they would end a reply that has no length."""
    return text.replace(b"\r", b" ").replace(b"\n", b" ")


def is_error(reply: Reply) -> bool:
    """Return whether a reply is an error. Compiled, ruling out the usual types first is faster."""
    if reply is None or isinstance(reply, (bytes, int, str, list, MapReply)):
        return False
    return isinstance(reply, CommandError)


def format_double(number: float) -> bytes:
    """Return a double as Valkey and Redis print it."""
    if 0.0 < number < 1e15:  # most scores
        whole = floor(number)
        return b"%d" % whole if whole == number else fraction_text(number, whole)
    if -1e15 < number < 0.0:
        whole = floor(-number)
        return b"-%d" % whole if whole == -number else b"-" + fraction_text(-number, whole)
    if number == 0.0:
        return b"-0" if copysign(1.0, number) < 0 else b"0"
    return number_text(number) if number == number else b"nan"


def format_17_digits(number: float) -> bytes:
    """Return a double as %.17g, as in the ZSCAN of a skip list, and everywhere in Redis 7.0."""
    if 1.0 <= abs(number) < 1e15 and floor(number) == number:  # most scores, in a third of the time
        return b"%d" % floor(number)
    return b"%.17g" % number


def _double(text: bytes, resp: int) -> bytes:
    return bulk(text) if resp == 2 else b",%b\r\n" % text


def frozen(reply: Reply) -> Reply:
    """Return a copy that later commands do not change, since they may change values in place."""
    if isinstance(reply, (bytes, int, str)):
        return reply
    if isinstance(reply, list):
        for item in reply:
            if type(item) is not bytes and isinstance(item, (list, bytearray)):
                return [frozen(each) for each in reply]
    elif isinstance(reply, SteppedReply):
        return reply.finish() if reply.looks_up else reply
    elif isinstance(reply, bytearray):
        return bytes(reply)
    return reply


def encode(reply: Reply, resp: int) -> bytes:
    """Return the bytes of one reply in protocol version `resp` (2 or 3)."""
    if type(reply) is bytes:
        return bulk(reply)
    parts: list[bytes] = []
    encode_into(reply, resp, parts)
    return b"".join(parts)


def from_table(reply: Reply, resp: int) -> bytes:
    """Return the bytes of a null, a small count, OK or QUEUED; none for any other reply."""
    if reply is OK:
        return OK_RESP
    if type(reply) is int:
        number: int = reply
        return INTEGERS[number] if 0 <= number < SMALL_INTEGERS else b""
    if reply is None:
        return NULL_RESP2 if resp == 2 else NULL_RESP3
    return b"+QUEUED\r\n" if reply is QUEUED else b""


def write_short(reply: Reply, resp: int, out: BytesWriter) -> bool:
    """Write a short scalar, or a few in an array or a map. Otherwise write nothing; return False."""
    if _write_scalar(reply, resp, out):
        return True
    start, is_short = len(out), False
    if isinstance(reply, list) and len(reply) <= COPIED_ITEMS_MAX:
        out.write(array_header(len(reply)))
        is_short = all(_write_scalar(item, resp, out) for item in reply)
    elif isinstance(reply, MapReply) and len(reply.keys) <= COPIED_ITEMS_MAX:
        keys, values = reply.keys, reply.values
        out.write(map_header(len(keys), resp))
        is_short = all(
            _write_scalar(keys[at], resp, out) and _write_scalar(values[at], resp, out)
            for at in range(len(keys))
        )
    if not is_short:
        out.truncate(start)
    return is_short


def _write_scalar(reply: Reply, resp: int, out: BytesWriter) -> bool:
    if type(reply) is bytes:
        text: bytes = reply
        if len(text) >= COPIED_BULK_BYTES:
            return False
        out.write(BULK_HEADERS[len(text)])
        out.write(text)
        write_u16_le(out, _CRLF_NUMBER)
    elif len(piece := from_table(reply, resp)):
        out.write(piece)
    elif type(reply) is int:
        number: int = reply
        if number < 0:
            return False
        out.append(0x3A)  # ":"
        _write_digits(number, out)
        write_u16_le(out, _CRLF_NUMBER)
    elif type(reply) is float:
        digits = format_double(reply)
        if resp == 2:
            return _write_scalar(digits, resp, out)
        out.write(_double(digits, resp))
    else:
        return False
    return True


def _write_digits(number: int, out: BytesWriter) -> None:
    if number < 1000:
        out.write(_DIGITS[number])
    else:
        _write_digits(number // 1000, out)
        out.write(_THREE_DIGITS[number % 1000])


def encode_into(reply: Reply, resp: int, parts: list[bytes]) -> None:
    """Append the bytes of one reply to `parts`, in any number of pieces."""
    if type(reply) is bytes:
        parts.append(bulk_header(len(reply)))
        parts.append(reply)
        parts.append(CRLF)
    elif len(piece := from_table(reply, resp)):
        parts.append(piece)
    elif type(reply) is int:
        number: int = reply
        parts.append(b":%d\r\n" % number)
    elif isinstance(reply, bool):
        if resp == 2:
            parts.append(b":1\r\n" if reply else b":0\r\n")
        else:
            parts.append(b"#t\r\n" if reply else b"#f\r\n")
    elif isinstance(reply, str):
        known = _COMMON_STATUSES.get(reply)
        if known is None:
            known = b"+%b\r\n" % one_line(reply.encode("utf-8", "surrogateescape"))
        parts.append(known)
    elif isinstance(reply, (list, tuple)):
        parts.append(array_header(len(reply)))
        encode_items(reply, resp, parts)
    elif isinstance(reply, MapReply):
        parts.append(map_header(len(reply.keys), resp))
        values = reply.values
        for position, key in enumerate(reply.keys):
            encode_into(key, resp, parts)
            encode_into(values[position], resp, parts)
    elif isinstance(reply, float):
        parts.append(_double(format_double(reply), resp))
    elif isinstance(reply, Pairs):
        if resp == 2:
            parts.append(b"*%d\r\n" % (2 * len(reply.items)))
            encode_items(interleave(reply.items, reply.values), resp, parts)
        else:
            parts.append(b"*%d\r\n" % len(reply.items))
            encode_pairs(reply.items, reply.values, resp, parts)
    elif isinstance(reply, CommandError):
        parts.append(b"-%b\r\n" % one_line(reply.text.rstrip(b"\r\n")))
    elif isinstance(reply, bytearray):
        parts.append(bulk(bytes(reply)))
    elif isinstance(reply, dict):
        parts.append(map_header(len(reply), resp))
        for entry in reply.items():
            encode_items(entry, resp, parts)
    elif isinstance(reply, DoubleText):
        parts.append(_double(reply.text, resp))
    elif isinstance(reply, NullArray):
        parts.append(b"*-1\r\n" if resp == 2 else NULL_RESP3)
    elif isinstance(reply, SetReply):
        parts.append((b"*%d\r\n" if resp == 2 else b"~%d\r\n") % len(reply.items))
        encode_items(reply.items, resp, parts)
    elif isinstance(reply, PairMap):
        if resp == 2:
            encode_into(reply.items, resp, parts)
        else:
            parts.append(b"%%%d\r\n" % len(reply.items))
            for one, other in reply.items:
                encode_into(one, resp, parts)
                encode_into(other, resp, parts)
    elif isinstance(reply, Verbatim):
        if resp == 2:
            parts.append(bulk(reply.text))
        else:
            text = b"%b:%b" % (quoted(reply.text_format)[:3].ljust(3), reply.text)
            parts.append(b"=%d\r\n%b\r\n" % (len(text), text))
    elif isinstance(reply, BigNumber):
        text = one_line(reply.text)
        parts.append(bulk(text) if resp == 2 else b"(%b\r\n" % text)
    elif isinstance(reply, Push):
        parts.append((b"*%d\r\n" if resp == 2 else b">%d\r\n") % len(reply.items))
        encode_items(reply.items, resp, parts)
    elif isinstance(reply, Several):
        encode_items(reply.items, resp, parts)
    elif isinstance(reply, PerProtocol):
        encode_into(reply.build(resp), resp, parts)
    elif isinstance(reply, SteppedReply):
        parts.append(encode(reply.finish(), resp))
    elif isinstance(reply, EncodedReply):
        parts.append(reply.encoded if resp == 2 else reply.in_resp3)
    else:
        raise TypeError(f"{type(reply)} is not a type of reply")


def interleave(items: list[Any], values: Sequence[Any]) -> list[Any]:
    """Return items and values interleaved."""
    both: list[Any] = [None] * (2 * len(items))
    both[::2] = items
    both[1::2] = values
    return both


def encode_pairs(items: list[Any], values: Sequence[Any], resp: int, parts: list[bytes]) -> None:
    """Append an array of two for each item and its value."""
    for pair in zip(items, values, strict=True):
        parts.append(b"*2\r\n")
        encode_items(pair, resp, parts)


def encode_items(items: list[Any] | tuple[Any, ...], resp: int, parts: list[bytes]) -> None:
    """Append the items of an array, without its header."""
    # Nearly all items are byte strings. With their encoding inlined, LRANGE of 100 takes 6 us, not
    # 69.
    if (
        len(items) >= JOINED_ITEMS_MIN
        and type(items) is list
        and type(items[0]) is bytes
        and type(items[-1]) is bytes
        and len(items[0]) == len(items[-1])
        and _join_equal_length(items, parts)
    ):
        return
    listed = items if isinstance(items, list) else list(items)  # compiled, needs no iterator
    for item in listed:
        if type(item) is bytes:
            length = len(item)
            parts.append(BULK_HEADERS[length] if length < SHORT_BULK_BYTES else b"$%d\r\n" % length)
            parts.append(item)
            parts.append(CRLF)
        elif type(item) is float:
            text = format_double(item)
            parts.append(BULK_HEADERS[len(text)] if resp == 2 else b",")
            parts.append(text)
            parts.append(CRLF)
        else:
            encode_into(item, resp, parts)


def _join_equal_length(items: list[bytes], parts: list[bytes]) -> bool:
    """Append equally long byte strings with one join; return False for any other items."""
    try:
        size = len(items[0])
        for item in items:
            if len(item) != size:
                return False
        head = b"\r\n$%d\r\n" % size
        parts += (head[2:], head.join(items), CRLF)
    except TypeError:  # some items are not byte strings
        return False
    return True
