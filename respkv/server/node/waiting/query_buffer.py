"""The query buffer: unparsed bytes that a client sends while its earlier requests wait."""

from typing import Final

CHUNK_BYTES: Final = 64 << 10  # input that runs in one turn: 10 ms for the shortest commands


class QueryBuffer:
    """A FIFO of unparsed input, in chunks of at most `CHUNK_BYTES`. `size` is the total."""

    def __init__(self) -> None:
        self.size = 0
        self._chunks: list[tuple[bytearray, int]] = []  # each with the arrival of its first byte

    def add(self, data: bytes, arrived_ms: int) -> None:
        """Append received bytes."""
        chunks = self._chunks
        for at in range(0, len(data), CHUNK_BYTES):
            part = data[at : at + CHUNK_BYTES]
            if not chunks or len(chunks[-1][0]) + len(part) > CHUNK_BYTES:
                chunks.append((bytearray(), arrived_ms))
            chunks[-1][0].extend(part)
        self.size += len(data)

    def pop_chunk(self) -> tuple[bytes, int]:
        """Remove the next chunk, and return it with its time of arrival."""
        data, arrived_ms = self._chunks.pop(0)
        self.size -= len(data)
        return bytes(data), arrived_ms
