"""Fast parsing of short decimal integers."""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mypy_extensions import i64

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
