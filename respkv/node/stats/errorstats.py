"""Derives the error codes under which INFO errorstats counts error replies."""

from collections.abc import Collection
from typing import Final

ERROR_NAMES_MAX: Final = 1_000
_LINE_ENDS: Final = bytes.maketrans(b"\r\n", b"  ")  # the same replacement as in the reply
_UNSAFE: Final = bytes.maketrans(b"#:", b"__")


def error_name(message: bytes, known: Collection[str]) -> str:
    """Return an error's code for INFO: its first word, made safe for a field name.

    As in Redis, an error that does not start with a word of at most 30 bytes counts as ERR. Scripts
    can invent error codes, so the number of distinct codes is limited.
    """
    word, space, _ = message.rstrip(b"\r\n")[:31].translate(_LINE_ENDS).partition(b" ")
    name = word.translate(_UNSAFE).decode(errors="replace") if space else "ERR"
    return name if name in known or len(known) < ERROR_NAMES_MAX else "ERR"
