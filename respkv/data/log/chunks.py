"""Checksummed chunks, of which snapshots and the files of checkpoints consist.

A chunk is its size u32, a crc32 over its file offset and its bytes, and the bytes. A chunk of size 0
ends the file. The crc32 starts from a salt, which can tie the chunks to one file.
"""

import struct
from collections.abc import Callable, Generator, Iterable
from typing import Final
from zlib import crc32

from respkv.data.log.damage import LogDamaged

_HEAD: Final = struct.Struct("<II")


def frame_chunks(offset: int, chunks: Iterable[bytes], salt: int = 0) -> bytes:
    """Return the chunks as they are stored from `offset` on."""
    parts: list[bytes] = []
    for chunk in chunks:
        parts += (_HEAD.pack(len(chunk), _checksum(offset, chunk, salt)), chunk)
        offset += _HEAD.size + len(chunk)
    return b"".join(parts)


def read_chunks(
    read_at: Callable[[int, int], bytes], path: str, offset: int, salt: int = 0
) -> Generator[bytes]:
    """Yield the chunks from `offset` on. `read_at` takes offset and size; offsets ascend.

    Raises:
        LogDamaged: a chunk is missing or corrupt.
    """
    while True:
        head = read_at(offset, _HEAD.size)
        if len(head) < _HEAD.size:
            raise LogDamaged(path, offset, "the file is truncated")
        size, checksum = _HEAD.unpack(head)
        chunk = read_at(offset + _HEAD.size, size)
        if len(chunk) != size or checksum != _checksum(offset, chunk, salt):
            raise LogDamaged(path, offset, "chunk checksum mismatch")
        if size == 0:
            return
        yield chunk
        offset += _HEAD.size + size


def _checksum(offset: int, chunk: bytes, salt: int) -> int:
    return crc32(chunk, crc32(struct.pack("<Q", offset), salt))
