"""Recognizes the strings that Redis' compact encodings store as integers."""

from typing import Final

from mypy_extensions import i64

NOT_INTEGER: Final = 1 << 63
_TEXT_BYTES_MAX: Final = 20
_DIGITS_MAX: Final = 18  # any 18 digits fit in 63 bits


def integer_of(text: bytes) -> int:
    """Return the 64-bit integer whose shortest decimal form is `text`, or NOT_INTEGER."""
    size: i64 = len(text)
    if not 0 < size <= _TEXT_BYTES_MAX or text[0] > 0x39:
        return NOT_INTEGER
    return integer_in(text, 0, size)


def integer_in(data: bytes, start: i64, end: i64) -> int:
    """Like `integer_of`, for a part of `data` that is not empty."""
    size = end - start
    if size > _TEXT_BYTES_MAX:
        return NOT_INTEGER
    if size <= _DIGITS_MAX and (data[start] > 0x30 or size == 1):
        total: i64 = 0
        while start < end:
            digit: i64 = data[start]
            if not 0x30 <= digit <= 0x39:
                return NOT_INTEGER
            total = total * 10 + digit - 0x30
            start += 1
        return total
    text = data[start:end]
    if not text.removeprefix(b"-").isdigit():
        return NOT_INTEGER
    number = int(text)
    return number if -(1 << 63) <= number < 1 << 63 and b"%d" % number == text else NOT_INTEGER
