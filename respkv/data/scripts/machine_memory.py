"""Asks the machine for memory, since Lua reports its own limit and a failed allocation alike."""

import mmap


def require_memory(size_bytes: int) -> None:
    """Raise MemoryError unless the machine can allocate this much. No page is touched."""
    try:
        mmap.mmap(-1, size_bytes, access=mmap.ACCESS_COPY).close()
    except OSError:
        raise MemoryError("a script needs more memory than the machine gives") from None
