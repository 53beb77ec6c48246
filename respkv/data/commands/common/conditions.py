"""Conditions on a string's value or digest, for SET, DELEX and DELIFEQ."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.keyspace.types.values import StringValue

COMPARISONS: Final = frozenset((b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"))
DIGEST_DIGITS: Final = 16


def digest_of(value: StringValue) -> bytes:
    """Return the 64-bit XXH3 hash in hexadecimal, which clients can also compute themselves."""
    from xxhash import xxh3_64_hexdigest  # seldom needed

    return xxh3_64_hexdigest(bytes(value)).encode()


def satisfies(value: StringValue | None, comparison: bytes, operand: bytes) -> bool:
    """Return whether one of `COMPARISONS` holds. A missing value equals nothing.

    Raises:
        CommandError: the operand does not have the length of a digest.
    """
    if value is None:
        is_equal = False
    elif comparison in (b"IFEQ", b"IFNE"):
        is_equal = len(value) == len(operand) and bytes(value) == operand
    elif len(operand) == DIGEST_DIGITS:
        is_equal = digest_of(value) == operand.lower()
    else:
        raise CommandError(b"ERR must be exactly %d hexadecimal characters" % DIGEST_DIGITS)
    return is_equal == comparison.endswith(b"EQ")
