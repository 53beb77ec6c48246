"""Parses pipelines of one single-argument command, such as GET, with hiredis (interpreted build).

hiredis also accepts input that is not a request, and allocates for any array length that the input
claims. Each command must therefore start with the same bytes as the first, up to its argument's
`$`. Any other chunk is left to the other parsers.
"""

from typing import Any, Final

import hiredis

from respkv.wire.run import Run

PIPELINE_BYTES_MIN: Final = 400  # ten GETs; with fewer, the checks cost more than hiredis saves

_UNFINISHED: Final = object()
_DOUBTFUL: Final = (b"$-", b"~", b">", b"|")  # null arguments, and other kinds of arrays
# At most one idle reader, for reuse: creating one takes as long as reading three commands.
_idle: Final[list[Any]] = []


def parse_with_hiredis(data: bytes, runs: list[Run]) -> bool:
    """Parse the entire chunk as one run; return False, having parsed nothing, if it is not one."""
    if not data.startswith(b"*2\r\n$"):
        return False
    head = data[: data[5] - 0x30 + 11]  # such as "*2", "$3", "GET", each with its CRLF, and "$"
    count = data.count(b"*")
    if (
        head[6:8] != b"\r\n"
        or head[-3:] != b"\r\n$"
        or data[-2:] != b"\r\n"
        or data.count(head) != count
    ):
        return False
    for marker in _DOUBTFUL:
        if marker in data:
            return False
    reader = _idle.pop() if _idle else hiredis.Reader(ValueError, notEnoughData=_UNFINISHED)
    reader.feed(data)
    gets = reader.gets
    try:
        run = [gets() for _ in range(count)]
    except (ValueError, TypeError):
        return False
    if run[-1] is _UNFINISHED or reader.has_data():
        return False
    _idle.append(reader)
    runs.append((run, data))
    return True
