"""Runs, the output of the request parsers: consecutive commands of the same shape."""

from respkv.wire.reply import CRLF, array_header, bulk_header

Argv = list[bytes]
# Consecutive commands with one name and argument count, and the RESP bytes of all of them.
Run = tuple[list[Argv], bytes]


def encode_command(argv: Argv) -> bytes:
    """Return a command's RESP bytes."""
    parts = [array_header(len(argv))]
    for argument in argv:
        parts.append(bulk_header(len(argument)))
        parts.append(argument)
        parts.append(CRLF)
    return b"".join(parts)
