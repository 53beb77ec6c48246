"""The query buffer: unparsed bytes that a client sends while its earlier requests wait."""

from collections import deque
from typing import Final

CHUNK_BYTES: Final = 64 << 10  # input that runs in one turn: 10 ms for the shortest commands


class QueryBuffer:
    """A FIFO of unparsed input, in chunks of at most `CHUNK_BYTES`. `size` is the total."""

    def __init__(self) -> None:
        self.size = 0
        self._chunks: deque[bytearray] = deque()

    def add(self, data: bytes) -> None:
        """Append received bytes."""
        chunks = self._chunks
        for at in range(0, len(data), CHUNK_BYTES):
            part = data[at : at + CHUNK_BYTES]
            if not chunks or len(chunks[-1]) + len(part) > CHUNK_BYTES:
                chunks.append(bytearray())
            chunks[-1] += part
        self.size += len(data)

    def pop_chunk(self) -> bytes:
        """Remove and return the next chunk, or b"" if the buffer is empty."""
        if not self._chunks:
            return b""
        data = bytes(self._chunks.popleft())
        self.size -= len(data)
        return data
