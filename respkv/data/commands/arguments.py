"""Argument parsers that accept exactly Redis' integer syntax, not Python's more lenient one."""

from typing import Final

from respkv.base.digits import short_number
from respkv.base.errors import CommandError, NotAnInteger, WrongType
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Container, StringValue, Value, type_name

INT64_MIN: Final = -(1 << 63)
INT64_MAX: Final = (1 << 63) - 1
# Compiled, integers below this are machine words, and a comparison with INT64_MAX is slow.
SMALL_INT_MAX: Final = 1 << 61
INT32_MIN: Final = -(1 << 31)
INT32_MAX: Final = (1 << 31) - 1


def parse_int64(raw: bytes) -> int:
    """Parse a signed 64-bit decimal integer: no "+" sign, no leading zeros, no spaces.

    Raises:
        NotAnInteger: `raw` is not such an integer.
    """
    number = int64_or_none(raw)
    if number is None:
        raise NotAnInteger
    return number


def is_int64(number: int) -> bool:
    """Return whether a number fits 64 bits. Compiled, comparing it with the limits is slow."""
    return number.bit_length() < 64 or number == INT64_MIN


def int64_or_none(raw: bytes | bytearray) -> int | None:
    """Parse an integer as `parse_int64` does, but return None instead of raising."""
    if isinstance(raw, bytes):
        number = short_number(raw)
        if number >= 0 and (raw[0] != 0x30 or len(raw) == 1):
            return number
        if len(raw) > 1 and raw[0] == 0x2D and raw[1] != 0x30:  # "-", but not "-0"
            number = short_number(raw[1:])
            if number > 0:
                return -number
    if not raw or len(raw) > 20:
        return None
    try:
        number = int(raw)
    except ValueError:
        return None
    if b"%d" % number != raw or not is_int64(number):
        return None
    return number


def parse_range(raw: bytes, low: int, high: int) -> int:
    """Parse an integer in [low, high] (Redis' getRangeLongFromObjectOrReply).

    Raises:
        NotAnInteger: `raw` is not an integer.
        CommandError: the integer is out of range.
    """
    number = parse_int64(raw)
    if not low <= number <= high:
        raise CommandError(b"ERR value is out of range, value must between %d and %d" % (low, high))
    return number


def parse_natural(raw: bytes, error: bytes = b"ERR value is out of range, must be positive") -> int:
    """Parse a non-negative integer (Redis' getPositiveLongFromObjectOrReply).

    Raises:
        CommandError: with the message `error`, if `raw` is negative or not an integer.
    """
    number = int64_or_none(raw)
    if number is None or number < 0:
        raise CommandError(error)
    return number


def parse_positive(raw: bytes, name: bytes) -> int:
    """Parse an integer greater than 0; `name` names the argument in the error message.

    Raises:
        CommandError: `raw` is not an integer greater than 0.
    """
    number = int64_or_none(raw)
    if number is None or number < 1:
        raise CommandError(b"ERR %b should be greater than 0" % name)
    return number


def wrapped_int64(number: int) -> int:
    """Wrap `number` to a signed 64-bit integer (two's complement overflow)."""
    if 0 <= number <= INT32_MAX:  # compiled, the formula needs three long integers
        return number
    return ((number + (1 << 63)) & ((1 << 64) - 1)) - (1 << 63)


def lookup_string(keyspace: Keyspace, key: bytes, is_source: bool = False) -> StringValue | None:
    """Return the string at `key`, or None if the key does not exist.

    A source is one of many that a command only reads, so a large one does not enter the cache.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.peek(key, is_access=True) if is_source else keyspace.lookup(key)
    if isinstance(value, Container):
        raise WrongType
    return value


def glance_at(keyspace: Keyspace, key: bytes, wanted_type: str) -> Value | None:
    """Return `Keyspace.glance` of a key.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.glance(key)
    if value is not None and type_name(value) != wanted_type:
        raise WrongType
    return value
