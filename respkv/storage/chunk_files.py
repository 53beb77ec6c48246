"""Files of chunks that are written once: manifests, index files and attachments."""

from collections.abc import Generator, Iterable
from contextlib import closing
from functools import partial
from typing import Final
from zlib import crc32

from respkv.log.chunks import frame_chunks, read_chunks
from respkv.log.damage import LogDamaged
from respkv.steps import Work
from respkv.storage.volume import Volume, owner_of

SYNC_EVERY_BYTES: Final = 4 << 20  # small syncs never delay the WAL's syncs for long


def writing_file(
    volume: Volume, name: str, chunks: Iterable[bytes], head: bytes = b""
) -> Work[int]:
    """Write and sync a file, but not its directory entry; return its size.

    The chunks follow `head`, and each is a step. An empty chunk is only that, and is not stored.
    """
    writer = _Writer(volume, name, head)
    batch: list[bytes] = []
    size = 0
    for chunk in chunks:
        if chunk:
            batch.append(chunk)
            size += len(chunk)
        yield len(chunk)
        if size >= SYNC_EVERY_BYTES:
            yield partial(writer.append, batch)
            batch, size = [], 0
    yield partial(writer.append, [*batch, b""])
    volume.written_bytes += writer.size
    return writer.size


def read_file(volume: Volume, name: str) -> Generator[bytes, None, None]:
    """Yield the chunks of a file.

    Raises:
        LogDamaged: it is missing, or has changed since it was written.
    """
    path = volume.path(name)
    try:
        file = volume.fs.open(path)
    except FileNotFoundError:
        raise LogDamaged(path, 0, "the file is missing") from None
    with closing(file):
        end = file.size()  # a damaged size must not allocate gigabytes
        yield from read_chunks(
            lambda at, size: file.read_at(at, min(size, end - at)), path, 0, _salt(name)
        )


def _salt(name: str) -> int:
    """Tie a file to its name. A manifest or a snapshot is renamed, and states its name instead."""
    return 0 if owner_of(name) is None else crc32(name.encode())


class _Writer:
    def __init__(self, volume: Volume, name: str, head: bytes) -> None:
        self._head = head
        self._salt = _salt(name)
        self.size = 0
        self._fs = volume.fs
        self._path = volume.path(name)

    def append(self, chunks: list[bytes]) -> None:
        head = b"" if self.size else self._head
        data = head + frame_chunks(self.size + len(head), chunks, self._salt)
        with closing(self._fs.open(self._path, create=not self.size)) as file:
            file.write_at(self.size, data)
            file.datasync()
        self.size += len(data)
