"""A value that is too large for a record, as the chunks of its own file.

The first chunk is the kind (`value_records.py`). The others begin with a tag:

    B  the next bytes of the payload
    I  n u32, and n packed strings. In the payload, those of adjacent chunks are packed as one.
    +  the next bytes of a shared string, which the packed strings refer to by number
    .  the end of a shared string
"""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from itertools import chain
from struct import unpack_from
from typing import Final

from respkv.base.steps import Steps
from respkv.data.keyspace.cache.value_records import LONG, Loader, container_head, decoding, encode
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.long_string import LongString
from respkv.data.keyspace.strings.packed import NUMBER_BYTES, REPLACED, unpack_items
from respkv.data.keyspace.strings.shared import LARGE_BYTES, SharedStrings
from respkv.data.keyspace.types.values import PIECE_BYTES, Container, Piece, Value
from respkv.data.storage.chunk_files import read_file
from respkv.data.storage.volume import Volume

_ITEMS_AT: Final = 5


def attachment_chunks(value: Value, on_close: ExitStack) -> Iterator[bytes]:
    """Return the chunks of a value as it is now. They can be produced until `on_close` is closed."""
    thaw = on_close.enter_context(ExitStack())
    shared = SharedStrings()
    pieces: Iterable[Piece]
    if isinstance(value, Container):
        kind, pieces = value.dump_code(), chain([container_head(value)], value.view().pieces())
    elif isinstance(value, LongString):
        blocks = ([block] for block in value.freeze(thaw))
        kind, pieces = LONG, chain([shared.long_head(value)], blocks)
    else:
        kind, payload = encode(value)
        pieces = [payload]
    return _chunks(kind, pieces, shared, thaw)


def _chunks(
    kind: int, pieces: Iterable[Piece], shared: SharedStrings, thaw: ExitStack
) -> Iterator[bytes]:
    yield bytes([kind])
    for piece in pieces:
        yield from _item_chunks(piece, shared) if isinstance(piece, list) else _cut(b"B", piece)
        for string in shared.pop_new():
            yield from _cut(b"+", string)
            yield b"."
        yield b""
    thaw.close()


def _item_chunks(items: list[bytes], shared: SharedStrings) -> Iterator[bytes]:
    """Large strings are always shared, so that they are not copied at once."""
    if sum(map(len, items)) < LARGE_BYTES:
        yield _items(len(items), shared.pack(items))
        return
    start = size = 0
    for at, length in enumerate(map(len, items)):
        if start < at and (length >= LARGE_BYTES or size >= PIECE_BYTES):
            yield _items(at - start, shared.pack(items[start:at]))
            start, size = at, 0
        if length > LARGE_BYTES:  # not a block of a long string, whose copy would be kept
            yield _items(1, shared.pack_reference(items[at]))
            start = at + 1
        else:
            size += length
    yield _items(len(items) - start, shared.pack(items[start:]))


def _items(count: int, packed: bytes) -> bytes:
    return b"I" + count.to_bytes(4, "little") + packed


def _cut(tag: bytes, data: bytes | bytearray) -> Iterator[bytes]:
    for at in range(0, len(data), PIECE_BYTES):
        yield tag + memoryview(data)[at : at + PIECE_BYTES]


class AttachmentReader:
    """Loads the attachments of one checkpoint, so that copies of a value share strings again."""

    def __init__(self, volume: Volume, load: Loader) -> None:
        self._load = load
        self._volume = volume
        self._by_file: dict[str, bytes] = {}
        self._shared: dict[bytes, bytes] = {}

    def loading(self, name: str) -> Steps[Value]:
        """Return the value in a file; raises like `read_file`."""
        if name in self._by_file:
            return self._by_file[name]
        with closing(read_file(self._volume, name)) as chunks:
            kind = next(chunks)[0]
            shared: list[bytes] = []
            payload = DumpReader(b"", shared, self._pieces(chunks, shared))
            value = yield from decoding(kind, payload, self._load)
            payload.read_rest()  # verifies the end of the file
        if isinstance(value, bytes):
            self._by_file[name] = value
        return value

    def _pieces(self, chunks: Iterator[bytes], shared: list[bytes]) -> Iterator[Piece]:
        """Yield the payload, and append to `shared`. A chunk waits for the strings it refers to."""
        waiting: deque[tuple[int, bytes]] = deque()
        string: list[memoryview] = []
        for chunk in chunks:
            if chunk[:1] == b"+":
                string.append(memoryview(chunk)[1:])
            elif chunk[:1] == b".":
                whole = b"".join(string)
                shared.append(self._shared.setdefault(whole, whole))
                string.clear()
            else:
                waiting.append((_shared_needed(chunk), chunk))
            while waiting and waiting[0][0] <= len(shared):
                ready = waiting.popleft()[1]
                if ready[:1] == b"I":
                    yield unpack_items(ready, _ITEMS_AT, _item_count(ready), shared)
                else:
                    yield ready[1:]


def _item_count(chunk: bytes) -> int:
    return int.from_bytes(chunk[1:_ITEMS_AT], "little")


def _shared_needed(chunk: bytes) -> int:
    """Return how many of the file's shared strings must have been read to unpack a chunk."""
    sizes = unpack_from(f"<{_item_count(chunk)}I", chunk, _ITEMS_AT) if chunk[:1] == b"I" else ()
    needed, at = 0, _ITEMS_AT + 4 * len(sizes)
    for size in sizes if REPLACED in sizes else ():
        if size == REPLACED:
            needed = max(needed, int.from_bytes(chunk[at : at + NUMBER_BYTES], "little") + 1)
        at += NUMBER_BYTES if size == REPLACED else size
    return needed
