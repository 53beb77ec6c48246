"""Runs, the output of the request parsers: consecutive commands of the same shape."""

Argv = list[bytes]
# Consecutive commands with one name and argument count, and the RESP bytes of all of them.
Run = tuple[list[Argv], bytes]


def encode_command(argv: Argv) -> bytes:
    """Return a command's RESP bytes."""
    parts = [b"*%d\r\n" % len(argv)]
    for argument in argv:
        parts.append(b"$%d\r\n%b\r\n" % (len(argument), argument))
    return b"".join(parts)
