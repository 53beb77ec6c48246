"""The bytes that a client sends while its earlier requests wait; they are not parsed yet."""

from collections import deque
from typing import Final

CHUNK_BYTES: Final = 64 << 10  # run in one turn: 10 ms for the shortest commands


class Backlog:
    """Bytes in order; `size` of them."""

    def __init__(self) -> None:
        self.size = 0
        self._chunks: deque[bytearray] = deque()

    def add(self, data: bytes) -> None:
        """Append what has come."""
        chunks = self._chunks
        for at in range(0, len(data), CHUNK_BYTES):
            part = data[at : at + CHUNK_BYTES]
            if not chunks or len(chunks[-1]) + len(part) > CHUNK_BYTES:
                chunks.append(bytearray())
            chunks[-1] += part
        self.size += len(data)

    def take(self) -> bytes:
        """Remove and return the bytes to read in this turn; empty when nothing is left."""
        if not self._chunks:
            return b""
        data = bytes(self._chunks.popleft())
        self.size -= len(data)
        return data
