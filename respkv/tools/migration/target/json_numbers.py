"""The numbers that RedisJSON stores for those in a JSON text.

RedisJSON replicates a command's text, and does not round its numbers correctly. It collects as many
digits as fit into 64 bits, converts them to a float, and scales that by a power of ten. Each step
rounds, so about one 17-digit number in ten ends at a neighbour of the nearest float. It also takes
`-0` and the integers beyond 64 bits as floats.
"""

import json
import re
from array import array
from math import isfinite, ulp
from typing import Any, Final

ROUNDING_ULPS_MAX: Final = 8  # each parse by RedisJSON can move a float by one or two

_DIGITS_END: Final = 1 << 64
_POWER_MAX: Final = 308
_POWERS: Final = [float(10**exponent) for exponent in range(_POWER_MAX + 1)]
# Up to 15 digits and their power of ten are exact as floats, so only the division rounds.
_MAY_DIFFER: Final = re.compile(rb"[0-9.]{16}|[0-9][eE]|-0(?!\.)")
_STRING_OR_NUMBER: Final = re.compile(
    rb'"[^"\\]*(?:\\.[^"\\]*)*"|(-?)([0-9]+)(?:\.([0-9]+))?(?:[eE]([-+]?[0-9]+))?', re.DOTALL
)


def as_redis_stores(text: bytes) -> bytes:
    """Return a text from which a correct parser gets the numbers that RedisJSON gets from `text`."""
    return _STRING_OR_NUMBER.sub(_rewritten, text) if _MAY_DIFFER.search(text) else text


def differ_by_rounding(one: bytes, other: bytes) -> bool:
    """Return whether two documents are equal but for the last bits of their floats."""
    try:
        return _are_close(json.loads(one), json.loads(other), is_element=False)
    except ValueError, OverflowError, RecursionError:
        return False


def _are_close(one: Any, other: Any, is_element: bool) -> bool:
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(
            _are_close(value, other[name], is_element=False) for name, value in one.items()
        )
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(
            _are_close(value, other[at], is_element=True) for at, value in enumerate(one)
        )
    if {type(one), type(other)} not in ({float}, {float, int}):
        return type(one) is type(other) and bool(one == other)
    if abs(one - other) <= ROUNDING_ULPS_MAX * ulp(one):
        return True
    # Since 8.4, RedisJSON stores an array in 32 bits if that is exact, and prints fewer digits.
    narrowed = array("f", [one, other])
    return is_element and narrowed[0] == narrowed[1] and narrowed[0] in (one, other)


def _rewritten(match: re.Match[bytes]) -> bytes:
    sign, whole, fraction, power = match.groups()
    if whole is None:
        return match[0]
    if fraction and not power and len(whole) + len(fraction) < 20:  # the usual case, done faster
        return b"%b%r" % (sign, float(int(whole + fraction)) / _POWERS[len(fraction)])
    digits, taken = _with_digits(0, whole)
    exponent = len(whole) - taken
    is_integer = not (exponent or fraction or power)
    if is_integer and (not sign or 0 < digits <= 1 << 63):
        return match[0]
    digits, taken = _with_digits(digits, fraction or b"")
    number = _scaled(float(digits), exponent - taken + int(power or 0))
    return sign + repr(number).encode() if isfinite(number) else match[0]


def _with_digits(number: int, digits: bytes) -> tuple[int, int]:
    """Append the digits that fit into 64 bits; return the result, and how many they are."""
    count = len(digits)
    if count > 20:
        count = min(count, count - len(digits.lstrip(b"0")) + 20)
    while (longer := number * 10**count + int(digits[:count] or 0)) >= _DIGITS_END:
        count -= 1
    return longer, count


def _scaled(number: float, exponent: int) -> float:
    while number and exponent < -_POWER_MAX:
        number, exponent = number / _POWERS[_POWER_MAX], exponent + _POWER_MAX
    if not number:
        return number
    if exponent > _POWER_MAX:
        return float("inf")
    return number * _POWERS[exponent] if exponent >= 0 else number / _POWERS[-exponent]
