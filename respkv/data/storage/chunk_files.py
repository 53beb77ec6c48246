"""Files of chunks that are written once: manifests, index files and attachments."""

from collections.abc import Generator, Iterable
from contextlib import closing
from functools import partial
from itertools import chain, islice
from typing import Final
from zlib import crc32

from respkv.base.errors import drop_frames
from respkv.base.steps import Steps, Work
from respkv.data.log.chunks import frame_chunks, read_chunks
from respkv.data.log.damage import LogDamaged
from respkv.data.log.files import File
from respkv.data.log.snapshot import MIRROR_PREFIX
from respkv.data.storage.damage import Unreadable, damage_in, is_read_error
from respkv.data.storage.volume import Volume, copies_of, drop_cached_pages, owner_of

SYNC_EVERY_BYTES: Final = 4 << 20  # small syncs never delay the WAL's syncs for long


def writing_file(
    volume: Volume, name: str, chunks: Iterable[bytes], head: bytes = b""
) -> Work[int]:
    """Write and sync a file and its mirror, but not their directory entries; return its size.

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
    volume.written_bytes += writer.size * len(copies_of(name))
    return writer.size


def write_scratch_file(volume: Volume, name: str, chunks: Iterable[bytes]) -> None:
    """Write a file at once and without a sync, for this process alone."""
    size, salt = 0, _salt(name)
    with closing(volume.fs.open(volume.path(name), create=True)) as file:
        for chunk in chain(chunks, [b""]):
            data = frame_chunks(size, [chunk], salt)
            file.write_at(size, data)
            size += len(data)
    volume.written_bytes += size


def read_file(volume: Volume, name: str) -> Generator[bytes]:
    """Yield the chunks of a file. From a damaged chunk on, they come from its mirror.

    Raises:
        LogDamaged: it is `Unreadable` or has changed since it was written, and so has any mirror.
    """
    first, count = b"", 0
    try:
        with closing(_read_copy(volume, name, name)) as chunks:
            for chunk in chunks:
                first, count = first or chunk, count + 1
                yield chunk
        return
    except LogDamaged as error:
        damage = drop_frames(error)
    if len(copies_of(name)) == 1:
        raise damage
    try:
        with closing(_read_copy(volume, name, MIRROR_PREFIX + name)) as chunks:
            # A manifest can be replaced, and a crash may leave the mirror of the other version.
            if count and next(chunks, b"") != first:
                raise damage
            volume.masked[name] = damage
            yield from islice(chunks, max(count - 1, 0), None)
    except LogDamaged as error:
        raise (error if is_read_error(error) and not is_read_error(damage) else damage) from None


def verifying(volume: Volume, name: str) -> Steps[bool]:
    """Read a file, and its mirror if that exists; return whether they are the same version.

    They are not if a crash has interrupted the replacement of a manifest.

    Raises:
        LogDamaged: one of them is damaged.
    """
    firsts = set()
    for copy in copies_of(name):
        if copy == name or volume.size_of(copy):
            with closing(_read_copy(volume, name, copy)) as chunks:
                firsts.add(next(chunks, b""))
                yield from map(len, chunks)
    return len(firsts) == 1


def _read_copy(volume: Volume, name: str, copy: str) -> Generator[bytes]:
    path = volume.path(copy)
    try:
        with closing(volume.fs.open(path)) as file:
            read_at = partial(_read_exactly, file, path, file.size())
            try:
                yield from read_chunks(read_at, path, 0, _salt(name))
            except Unreadable:
                raise
            except LogDamaged as damage:  # one read is no proof
                drop_cached_pages(file)
                read_at = partial(_read_exactly, file, path, file.size())
                yield from read_chunks(read_at, path, damage.offset, _salt(name))
    except OSError as error:
        raise damage_in(error, path) from None


def _read_exactly(file: File, path: str, end: int, offset: int, size: int) -> bytes:
    size = min(size, end - offset)  # a damaged size must not allocate gigabytes
    data = file.read_at(offset, size)
    if len(data) < size:
        raise Unreadable(path, offset, "the file is truncated")
    return data


def _salt(name: str) -> int:
    """Tie a file to its name. A manifest or a snapshot is renamed, and states its name instead."""
    return 0 if owner_of(name) is None else crc32(name.encode())


class _Writer:
    def __init__(self, volume: Volume, name: str, head: bytes) -> None:
        self._head = head
        self._salt = _salt(name)
        self.size = 0
        self._fs = volume.fs
        self._paths = [volume.path(copy) for copy in copies_of(name)]

    def append(self, chunks: list[bytes]) -> None:
        head = b"" if self.size else self._head
        data = head + frame_chunks(self.size + len(head), chunks, self._salt)
        for path in self._paths:
            with closing(self._fs.open(path, create=not self.size)) as file:
                file.write_at(self.size, data)
                file.datasync()
        self.size += len(data)
