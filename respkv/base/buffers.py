"""Joins short byte strings. Compiled, `bytes.join` costs more for each piece than for its bytes."""

from typing import Final

from librt.strings import BytesWriter

COPIED_BYTES_MAX: Final = 8 << 10  # up to here, a second copy is cheaper than another call
_scratch: Final = BytesWriter()  # compiled code holds the GIL, so threads can share it


def concatenate(parts: list[bytes]) -> bytes:
    """Return `b"".join(parts)`."""
    if not COMPILED:
        return b"".join(parts)
    if len(parts) == 1:
        return parts[0]
    out = _scratch
    out.truncate(0)
    for part in parts:
        if len(out) + len(part) > COPIED_BYTES_MAX:
            return b"".join(parts)
        out.write(part)
    return out.getvalue()


# Functions that mypyc has compiled have no code object.
COMPILED: Final[bool] = not hasattr(concatenate, "__code__")
