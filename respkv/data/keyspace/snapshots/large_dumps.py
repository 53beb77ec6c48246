"""Produces the dump of a large container in pieces of equal size, never as a whole.

A dump has the lengths of all strings before their contents, so the container is walked more than
once. It must not change meanwhile.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from struct import pack
from typing import Final

from respkv.data.keyspace.strings.digests import HASH_BYTES, PLAIN_BYTES_MAX, StringHasher
from respkv.data.keyspace.strings.shared import SharedStrings
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import PIECE_BYTES, Container, Piece

PACKED_BYTES_MAX: Final = 1 << 20  # of the strings that are copied at once


def shared_pieces(head: bytes, value: Container, shared: SharedStrings) -> Iterator[bytes]:
    """Return `head + value.dump(shared)`. Its shared strings are numbered before the first piece."""
    # Whether a string counts as shared depends on reference counts, so that is decided only once.
    lengths = [shared.pack(items)[: 4 * len(items)] for items in _strings(value)]
    decided = iter(lengths)
    return _even(head, _dump(value, lengths, lambda items: shared.contents(items, next(decided))))


def hashed_pieces(
    head: bytes, value: Container, hashes: StringHasher
) -> tuple[int, Iterator[bytes]]:
    """Return the size of `head + value.dump(hashes)`, and its pieces."""
    size, has_hashes = len(head), False
    lengths: list[array[int]] = []
    for piece in _pieces(value):
        if not isinstance(piece, list):
            size += len(piece)
            continue
        lengths.append(array("I", map(len, piece)))
        for item in piece:
            is_hashed = len(item) > PLAIN_BYTES_MAX
            size += HASH_BYTES if is_hashed else len(item)
            has_hashes = has_hashes or is_hashed
    size += sum(map(len, lengths)) * (8 if has_hashes else 4)
    packed = map(partial(_packed, "Q" if has_hashes else "I"), lengths)
    return size, _even(head, _dump(value, packed, hashes.contents))


def _packed(code: str, numbers: array[int]) -> bytes:
    return pack(f"<{len(numbers)}{code}", *numbers)


def _dump(
    value: Container, lengths: Iterable[bytes], contents: Callable[[list[bytes]], bytes]
) -> Iterator[bytes]:
    unwritten = iter(lengths)
    for piece in _pieces(value):
        if isinstance(piece, list):
            yield from unwritten
            yield contents(piece)
        else:
            yield piece


def _pieces(value: Container) -> Iterator[Piece]:
    for piece in value.pieces():
        if isinstance(piece, list) and sum(map(len, piece)) > PACKED_BYTES_MAX:
            count = max(PACKED_BYTES_MAX // max(map(len, piece)), 1)
            for at in range(0, len(piece), count):
                yield piece[at : at + count]
        else:
            yield piece


def _strings(value: Container) -> Iterator[list[bytes]]:
    for piece in () if isinstance(value, Stream) else _pieces(value):  # a stream's dump has none
        if isinstance(piece, list):
            yield piece


def _even(head: bytes, pieces: Iterator[bytes]) -> Iterator[bytes]:
    buffer = bytearray(head)
    for piece in pieces:
        buffer += piece
        while len(buffer) > PIECE_BYTES:
            yield bytes(buffer[:PIECE_BYTES])
            del buffer[:PIECE_BYTES]
    yield bytes(buffer)
