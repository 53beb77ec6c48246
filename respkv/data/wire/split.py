"""The interpreted build's fast path: parses complete commands by splitting a chunk at CRLF.

One call does most of the work; reading byte by byte would take 50 times as long (see `scan.py`).
"""

from typing import Final

from respkv.data.wire.run import Argv, Run

SHORT_BYTES_MAX: Final = 1024  # longer arguments are left to `request.py`

_LENGTHS: Final = [b"$%d" % length for length in range(SHORT_BYTES_MAX + 1)]
_NO_NAME: Final = b"\r\n"  # splitting at CRLF never returns this
_ARRAYS: Final = {b"*%d" % count: count for count in range(1, 65)}


def parse_by_splitting(data: bytes, runs: list[Run]) -> int:
    """Parse leading complete commands with short arguments; return the bytes consumed.

    A run's bytes are cut from `data` once: tracking the offset of each command would cost more.
    """
    parts = data.split(b"\r\n")
    count = len(parts) - 1  # the part after the last CRLF is incomplete
    position = consumed = run_position = stride = 0
    run: list[Argv] = []
    head = b""
    name = _NO_NAME
    while position < count:
        if parts[position] != head:
            head = parts[position]
            name = _NO_NAME
            stride = 2 * _ARRAYS.get(head, 0) + 1
        after = position + stride
        if stride == 1 or after > count:
            break
        argv = parts[position + 2 : after : 2]
        at = position + 1
        for argument in argv:
            length = len(argument)
            if length > SHORT_BYTES_MAX or parts[at] != _LENGTHS[length]:
                break
            at += 2
        if at != after:
            break
        if argv[0] != name:
            name = argv[0]
            if run:
                raw = b"\r\n".join(parts[run_position:position]) + b"\r\n"
                runs.append((run, raw))
                consumed += len(raw)
                run = []
                run_position = position
        run.append(argv)
        position = after
    if run:
        raw = data
        if run_position or position < count or parts[count]:
            raw = b"\r\n".join(parts[run_position:position]) + b"\r\n"
        runs.append((run, raw))
        consumed += len(raw)
    return consumed
