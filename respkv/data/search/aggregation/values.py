"""The values in a row: null, a number, a string, or a list of those.

Compiled code turns a `Stored` into a plain float wherever its type is known to be `float`.
"""

from math import isfinite, isnan
from typing import Any

from respkv.data.search.aggregation.stored import Numbers, Stored
from respkv.data.search.arguments import invalid, number_or_nan, quoted

type Value = Any  # None, a float, bytes, or a tuple of values


def as_number(value: Value) -> Value:
    """Return the number that a value is or spells, or None."""
    if isinstance(value, bytes):
        if isinstance(value, Numbers):
            return value.first
        number = number_or_nan(value)
        return None if isnan(number) else number
    is_number = isinstance(value, float)
    return value if is_number else None


def require_number(value: Value) -> Value:
    number = as_number(value)
    if number is None:
        shown = quoted(value) if isinstance(value, bytes) else "a list"
        raise invalid(f"Could not convert {shown} to a number")
    return number


def as_string(value: Value) -> bytes:
    if isinstance(value, tuple):
        raise invalid("Could not convert a list to a string")
    text: bytes = printed(value)
    return text


def printed(value: Value) -> Any:
    """Return a value as a reply has it. As in Redis, a computed fraction has 12 digits."""
    is_stored = type(value) is Stored
    if isinstance(value, float):
        if isfinite(value) and value.is_integer() and abs(value) < 2**63:
            return b"%d" % value
        return repr(value).encode() if is_stored else b"%.12g" % value
    if isinstance(value, Numbers):
        return bytes(value)
    return list(map(printed, value)) if isinstance(value, tuple) else value


def sort_key(value: Value) -> tuple[int, Any]:
    """Order numbers before strings before lists. The caller places null."""
    if isinstance(value, float):
        return (1, 0) if isnan(value) else (0, value)
    if isinstance(value, tuple):
        return 3, [(4, 0) if each is None else sort_key(each) for each in value]
    return (0, value.first) if isinstance(value, Numbers) else (2, value)


def size_of_value(value: Value) -> int:
    """Return about the memory of a value."""
    if isinstance(value, tuple):
        stride = 1 + len(value) // 256  # a long list is sampled
        return 60 + stride * sum([size_of_value(each) for each in value[::stride]])
    return 60 + (len(value) if isinstance(value, bytes) else 0)
