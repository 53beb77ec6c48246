"""Emulates the x87 long double of INCRBYFLOAT: a 64-bit mantissa, printed as %.17Lf.

A number is represented as an exact ratio of two integers. Each operation rounds half to even, as in
C.
"""

import re
from typing import Final

from respkv.base.errors import IncrementNotFinite, NotAFloat

INPUT_BYTES_MAX: Final = 5_119
MANTISSA_BITS: Final = 64
EXPONENT_MAX: Final = 16_384  # 2 ** 16384 and above is infinite
SMALLEST_BITS: Final = 16_445  # 2 ** -16445 is the smallest positive number
DECIMAL_EXPONENT_MAX: Final = 12_000  # beyond this, any valid input is infinite or 0

_NUMBER: Final = re.compile(
    rb"([+-]?)(?:0x([0-9a-f]*)(?:\.([0-9a-f]*))?(?:p([+-]?[0-9]+))?"
    rb"|([0-9]*)(?:\.([0-9]*))?(?:e([+-]?[0-9]+))?)",
    re.IGNORECASE,
)
_INFINITE: Final = re.compile(rb"[+-]?inf(?:inity)?", re.IGNORECASE)

Ratio = tuple[int, int]


def parse(raw: bytes | bytearray) -> Ratio | None:
    """Parse a number as strtold does; return None for infinity.

    Raises:
        NotAFloat: `raw` is not a number, or the number overflows or underflows to 0.
    """
    if not 0 < len(raw) <= INPUT_BYTES_MAX:
        raise NotAFloat
    if _INFINITE.fullmatch(raw):
        return None
    match = _NUMBER.fullmatch(raw)
    if match is None:
        raise NotAFloat
    sign, hex_digits, hex_fraction, hex_exponent, digits, fraction, exponent = match.groups()
    if hex_digits is not None:
        scale, exponent_base, limit = 16, 2, SMALLEST_BITS + 4 * INPUT_BYTES_MAX
        digits, fraction, exponent = hex_digits, hex_fraction, hex_exponent
    else:
        scale, exponent_base, limit = 10, 10, DECIMAL_EXPONENT_MAX
    fraction = fraction or b""
    if not digits + fraction:
        raise NotAFloat
    numerator = _integer(digits + fraction, scale)
    if numerator == 0:
        return 0, 1
    denominator = scale ** len(fraction)
    power = _integer(exponent, 10) if exponent else 0
    if abs(power) > limit:
        raise NotAFloat
    if power >= 0:
        numerator *= exponent_base**power
    else:
        denominator *= exponent_base**-power
    rounded = _round(numerator, denominator)
    if rounded is None or rounded[0] == 0:
        raise NotAFloat
    return (-rounded[0], rounded[1]) if sign == b"-" else rounded


def add(one: Ratio | None, other: Ratio | None) -> Ratio:
    """Return the rounded sum.

    Raises:
        IncrementNotFinite: the sum is not a finite number.
    """
    if one is None or other is None:
        raise IncrementNotFinite
    numerator = one[0] * other[1] + other[0] * one[1]
    if numerator == 0:
        return 0, 1
    rounded = _round(abs(numerator), one[1] * other[1])
    if rounded is None:
        raise IncrementNotFinite
    return (-rounded[0], rounded[1]) if numerator < 0 else rounded


def render(number: Ratio) -> bytes:
    """Format a number with at most 17 decimals and no trailing zeros."""
    numerator, denominator = number
    scaled = _divide_half_even(abs(numerator) * 10**17, denominator)
    whole, decimals = divmod(scaled, 10**17)
    digits = b"%s.%017d" % (_decimal(whole), decimals)
    digits = digits.rstrip(b"0").rstrip(b".")
    return b"-" + digits if numerator < 0 and digits != b"0" else digits


def _round(numerator: int, denominator: int) -> Ratio | None:
    """Round a positive ratio to a long double; return None on overflow."""
    shift = MANTISSA_BITS - (numerator.bit_length() - denominator.bit_length())
    if (numerator << shift if shift >= 0 else numerator >> -shift) >= denominator << MANTISSA_BITS:
        shift -= 1
    shift = min(shift, SMALLEST_BITS)
    if shift >= 0:
        mantissa = _divide_half_even(numerator << shift, denominator)
        return mantissa, 1 << shift
    mantissa = _divide_half_even(numerator, denominator << -shift)
    whole = mantissa << -shift
    return None if whole >> EXPONENT_MAX else (whole, 1)


def _divide_half_even(numerator: int, denominator: int) -> int:
    quotient, rest = divmod(numerator, denominator)
    if 2 * rest > denominator or (2 * rest == denominator and quotient & 1):
        quotient += 1
    return quotient


def _integer(digits: bytes, base: int) -> int:
    """Parse digits, working around Python's limit of 4,300 decimal digits."""
    if len(digits) <= 4_000 or base == 16:
        return int(digits, base)
    return int(digits[:-4_000]) * 10**4_000 + int(digits[-4_000:])


def _decimal(number: int) -> bytes:
    """Format an integer, working around Python's limit of 4,300 decimal digits."""
    if number.bit_length() < 13_000 or number < 10**4_000:
        return b"%d" % number
    high, low = divmod(number, 10**4_000)
    return b"%d%04000d" % (high, low)
