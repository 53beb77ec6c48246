"""The names that INFO errorstats counts error replies under."""

from collections.abc import Collection
from typing import Final

ERROR_NAMES_MAX: Final = 1_000
_LINE_ENDS: Final = bytes.maketrans(b"\r\n", b"  ")  # as they are in the reply
_UNSAFE: Final = bytes.maketrans(b"#:", b"__")


def error_name(text: bytes, known: Collection[str]) -> str:
    """Return the name that INFO counts an error under: its first word, made safe for one line.

    As in Redis, an error that does not begin with a word of at most 30 bytes counts as ERR. Scripts
    can make up errors, so the number of names is limited.
    """
    word, space, _ = text.rstrip(b"\r\n")[:31].translate(_LINE_ENDS).partition(b" ")
    name = word.translate(_UNSAFE).decode(errors="replace") if space else "ERR"
    return name if name in known or len(known) < ERROR_NAMES_MAX else "ERR"
