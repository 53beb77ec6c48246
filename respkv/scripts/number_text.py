"""The text of a Lua number as a command's argument, digit for digit as in Valkey 9.1 and Redis 8.8.

Scripts store this text, and use it as the name of a member, so an equal value is not enough. Those
servers use Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers",
2010). Its 64-bit arithmetic misses the shortest or the closest digits of some doubles, so `repr`
would differ there.
"""

from functools import cache
from math import copysign, frexp, isfinite, ldexp, log10
from typing import Final

INTEGER_MAX: Final = 1 << 62  # whole numbers up to here have all their digits
_LOG10_OF_2: Final = log10(2)
_HALF: Final = 1 << 63  # rounds the upper word of a product
_PLACES: Final = 20  # decimal places that hold every digit of a scaled double
_SCALE: Final[int] = 10**_PLACES


def number_text(number: float) -> bytes:
    """Return the text of any double."""
    sign = "-" if copysign(1.0, number) < 0 else ""
    size = abs(number)
    if not isfinite(size):
        text = "nan" if size != size else "inf"
    elif size <= INTEGER_MAX and int(size) == size:
        return b"%d" % int(number)
    else:
        digits, exponent = _grisu2(size)
        text = _notation(digits, exponent)
    return (sign + text).encode()


def _notation(digits: str, exponent: int) -> str:
    """Return `digits` times 10 to the `exponent`, in plain or in scientific notation."""
    point = len(digits) + exponent
    if 0 <= exponent <= 7:
        return digits + "0" * exponent
    if exponent < 0 and (exponent >= -6 or abs(point - 1) <= 3):
        return f"{digits[:point]}.{digits[point:]}" if point > 0 else "0." + "0" * -point + digits
    mantissa = f"{digits[0]}.{digits[1:]}" if len(digits) > 1 else digits
    return f"{mantissa}e{point - 1:+d}"


def _grisu2(number: float) -> tuple[str, int]:
    """Return the digits and the decimal exponent of a positive double."""
    exponent = max(frexp(number)[1] - 53, -1074)
    significand = int(ldexp(number, -exponent))
    # The number and the midpoints to its neighbours, as 64-bit integers with a common exponent.
    shift = 64 - significand.bit_length()
    value, gap = significand << shift, 1 << (shift - 1)
    gap_below = gap >> 1 if significand == 1 << 52 else gap
    power, factor, fraction_bits = _scaling(exponent - shift)
    # Each product may be wrong by one, so the interval shrinks by that much at both ends.
    low = (((value - gap_below) * factor + _HALF) >> 64) + 1
    high = (((value + gap) * factor + _HALF) >> 64) - 1
    value = (value * factor + _HALF) >> 64
    digits, place = _digits_between(low * _SCALE, value * _SCALE, high * _SCALE, fraction_bits)
    text = str(digits)
    stripped = text.rstrip("0")
    return stripped, place + len(text) - len(stripped) - _PLACES - power


def _digits_between(low: int, value: int, high: int, fraction_bits: int) -> tuple[int, int]:
    """Return the roundest fixed-point number of an interval, as a multiple of 10 to some power."""
    place = len(str((high - low) >> fraction_bits))
    unit: int = 10**place << fraction_bits  # exceeds the interval, which has one multiple at most
    digits = high // unit
    found = digits * unit
    if found > low or (found == low and low % (_SCALE << fraction_bits) == 0):
        return digits, place
    unit //= 10
    digits = high // unit
    while (digits - 1) * unit >= low and (2 * digits - 1) * unit > 2 * value:
        digits -= 1  # the next lower multiple is closer
    return digits, place - 1


@cache
def _scaling(exponent: int) -> tuple[int, int, int]:
    """Return a power of ten for a binary exponent, its 64 leading bits, and the product's fraction bits.

    The power is every eighth from -348, and leaves 32 to 60 fraction bits. Where two qualify, the
    first estimate decides, as in those servers: the choice can change the last digit.
    """
    power = (int(-(exponent + 87) * _LOG10_OF_2) + 348) // 8 * 8 - 348
    while True:
        factor, factor_exponent = _power_of_ten(power)
        fraction_bits = -(exponent + factor_exponent + 64)
        if 32 <= fraction_bits <= 60:
            return power, factor, fraction_bits
        power += 8 if fraction_bits > 60 else -8


def _power_of_ten(power: int) -> tuple[int, int]:
    """Return 10 to the `power` as a rounded significand of 64 bits and a binary exponent."""
    precision = 1_300  # bits behind the point: 10 to the -348 has 1,156 leading zeros
    exact: int = (10 ** max(power, 0) << precision) // 10 ** max(-power, 0)
    excess = exact.bit_length() - 64
    return ((exact >> (excess - 1)) + 1) >> 1, excess - precision
