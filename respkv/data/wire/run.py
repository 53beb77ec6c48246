"""Runs, the output of the request parsers: consecutive commands of the same shape."""

from typing import Final

from librt.strings import BytesWriter

from respkv.base.buffers import COMPILED
from respkv.data.wire.reply import BULK_HEADERS, CRLF, SHORT_ARRAY_ITEMS, SHORT_BULK_BYTES

Argv = list[bytes]
# Consecutive commands with one name and argument count, and the RESP bytes of all of them.
Run = tuple[list[Argv], bytes]

MULTI: Final = b"*1\r\n$5\r\nMULTI\r\n"
EXEC: Final = b"*1\r\n$4\r\nEXEC\r\n"

# A join costs more for each piece than for its bytes, so a line's end goes with the next header.
_COUNTS: Final = [b"*%d" % count for count in range(SHORT_ARRAY_ITEMS)]
_SEPARATORS: Final = [CRLF + header for header in BULK_HEADERS]
_scratch: Final = BytesWriter()  # compiled code holds the GIL, so threads can share it


def encode_command(argv: Argv) -> bytes:
    """Return a command's RESP bytes."""
    count = len(argv)
    if COMPILED and count < SHORT_ARRAY_ITEMS:
        out = _scratch
        out.truncate(0)
        out.write(_COUNTS[count])
        for argument in argv:
            if len(argument) >= SHORT_BULK_BYTES:
                break
            out.write(_SEPARATORS[len(argument)])
            out.write(argument)
        else:
            out.write(CRLF)
            return out.getvalue()
    parts = [CRLF] * (2 * count + 2)
    parts[0] = _COUNTS[count] if count < SHORT_ARRAY_ITEMS else b"*%d" % count
    at = 1
    for argument in argv:
        length = len(argument)
        parts[at] = _SEPARATORS[length] if length < SHORT_BULK_BYTES else b"\r\n$%d\r\n" % length
        parts[at + 1] = argument
        at += 2
    return b"".join(parts)
