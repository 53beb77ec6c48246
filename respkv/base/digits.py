"""Fast parsing of short decimal integers, and formatting with fixed decimal places."""

from math import copysign
from typing import Final

from librt.strings import BytesWriter
from mypy_extensions import i64, u8

DIGITS_MAX: Final = 18  # any 18 digits fit in 63 bits


def short_number(digits: bytes) -> int:
    """Parse 1 to 18 decimal digits; return -1 for any other input."""
    if not 0 < len(digits) <= DIGITS_MAX:
        return -1
    number: i64 = 0
    at: i64 = 0
    while at < len(digits):
        digit: i64 = digits[at]
        if not 0x30 <= digit <= 0x39:
            return -1
        number = number * 10 + digit - 0x30
        at += 1
    return number


def fixed_point(number: float, places: i64) -> bytes:
    """Return `b"%.*f" % (places, number)` for 1 to 6 places; compiled, in a third of its time."""
    scale: i64 = 1
    for _ in range(places):
        scale *= 10
    scaled = number * float(scale)
    is_short = copysign(1.0, scaled) > 0.0 and scaled < 1e12  # its error is below 0.001
    steps: i64 = int(scaled + 0.5) if is_short else 0
    if not is_short or abs(float(steps) - scaled) > 0.499:  # that error could decide a tie
        return b"%.*f" % (places, number)
    weight: i64 = scale
    while 10 * weight <= steps:
        weight *= 10
    text = BytesWriter()
    while weight:
        text.append(u8(0x30 + steps // weight % 10))
        if weight == scale:
            text.append(0x2E)
        weight //= 10
    return text.getvalue()
