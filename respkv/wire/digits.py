"""Whole numbers of a few digits, as nearly all in commands are, read in the way that suits the build."""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mypy_extensions import i64

DIGITS_MAX: Final = 18  # so many fit into 63 bits


def short_number(text: bytes) -> int:
    """Return the number that 1 to 18 digits stand for; -1 for any other text."""
    if not 0 < len(text) <= DIGITS_MAX:
        return -1
    if not COMPILED:
        return int(text) if text.isdigit() else -1
    number: i64 = 0
    at: i64 = 0
    while at < len(text):
        digit: i64 = text[at]
        if not 0x30 <= digit <= 0x39:
            return -1
        number = number * 10 + digit - 0x30
        at += 1
    return number


# Functions that mypyc has compiled have no code object.
COMPILED: Final[bool] = not hasattr(short_number, "__code__")
