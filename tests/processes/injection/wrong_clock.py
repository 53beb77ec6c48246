"""Offsets a server's wall clock, through a file next to its data directory."""

import mmap
import struct
import time
from pathlib import Path

_OFFSET_MS = struct.Struct("<q")


def set_clock(directory: Path, offset_ms: int) -> None:
    """Set the wall clock offset of the server that uses this data directory."""
    with _offset_path(directory).open("r+b") as file:
        file.write(_OFFSET_MS.pack(offset_ms))


def patch_clock(directory: Path) -> None:
    """Patch this process's wall clock to follow `set_clock`; the monotonic clock is unaffected."""
    path = _offset_path(directory)
    if not path.exists():
        path.write_bytes(bytes(_OFFSET_MS.size))
    with path.open("rb") as file:
        offset = mmap.mmap(file.fileno(), _OFFSET_MS.size, access=mmap.ACCESS_READ)
    real_time_ns = time.time_ns

    def time_ns() -> int:
        return real_time_ns() + _OFFSET_MS.unpack(offset)[0] * 1_000_000

    time.time_ns = time_ns
    time.time = lambda: time_ns() / 1e9


def _offset_path(directory: Path) -> Path:
    return directory.with_name(f"{directory.name}.clock")
