"""The manifest of a checkpoint: its first chunk names all files, and the others are the owner's."""

import json
from collections.abc import Generator
from contextlib import closing
from dataclasses import dataclass
from typing import Final

from respkv.data.log.damage import LogDamaged, UnknownFormat
from respkv.data.storage.chunk_files import read_file
from respkv.data.storage.volume import Volume

FORMAT: Final = 1
SUBTABLES_FORMAT: Final = 2  # some tables have negative numbers, which release 0.4 does not expect


@dataclass
class Manifest:
    """The first chunk, which is stored as JSON."""

    name: str  # of the manifest's own file
    seed: int
    hash_probe: str
    last_array: int  # the highest number that an array has had
    tables: dict[
        str, list[int]
    ]  # by the owner's number: keys, live bytes, the numbers of its arrays
    records: dict[str, list[int]]  # by file: slot and size
    indexes: dict[str, int]  # the size of each file; the first is an image
    attachments: dict[str, int]

    def files(self) -> list[str]:
        """Return the names of the checkpoint's other files."""
        return [*self.records, *self.indexes, *self.attachments]

    def encode(self) -> bytes:
        """Return the first chunk."""
        has_subtables = any(number.startswith("-") for number in self.tables)
        fields = {"format": SUBTABLES_FORMAT if has_subtables else FORMAT, **vars(self)}
        return json.dumps(fields).encode()


def read_manifest(volume: Volume, name: str) -> Manifest:
    """Return the first chunk of a manifest.

    Raises:
        LogDamaged: the file is missing, corrupt or renamed.
        UnknownFormat: a newer release wrote it.
    """
    with closing(read_file(volume, name)) as chunks:
        return parse_manifest(volume, name, next(chunks, b""))


def parse_manifest(volume: Volume, name: str, first: bytes) -> Manifest:
    """Like `read_manifest`, for a first chunk that the caller has read."""
    if not first.startswith(b'{"format": '):
        raise LogDamaged(volume.path(name), 0, "the file is not a manifest")
    fields = json.loads(first)
    if (found := fields.pop("format")) not in (FORMAT, SUBTABLES_FORMAT):
        raise UnknownFormat(volume.path(name), f"checkpoint format {found}")
    if fields["name"] != name:
        raise LogDamaged(volume.path(name), 0, "the manifest does not match the file name")
    return Manifest(**fields)


def owner_chunks(volume: Volume, name: str) -> Generator[bytes]:
    """Yield the chunks that the owner has saved with a checkpoint; raises like `read_file`."""
    with closing(read_file(volume, name)) as chunks:
        next(chunks, None)
        yield from chunks
