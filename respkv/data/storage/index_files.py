"""The chunks of an index file, which holds one delta for each array of a checkpoint.

A chunk begins with a kind, the array's number u32, and an argument u32:

    K  keep this many pages
    J  a journal, which applies to this many pages
    P  this many pages: their numbers, u32 each, then their contents
"""

from array import array
from collections.abc import Iterator
from struct import Struct, pack, unpack_from
from typing import Final

from respkv.data.storage.word_array import PAGE_BYTES, PAGES_MAX, Delta, WordArray

_HEAD: Final = Struct("<sII")
PAGES_PER_CHUNK: Final = 64
CHANGES_PER_CHUNK: Final = 16_384


def delta_chunks(words: WordArray, delta: Delta) -> Iterator[bytes]:
    """Yield the chunks of a delta, and release its pages on the way."""
    if delta.kept_pages < PAGES_MAX:
        yield _HEAD.pack(b"K", words.number, delta.kept_pages)
    yield from _journal_chunks(words, delta.journal, delta.kept_pages)
    numbers = list(delta.pages)
    for start in range(0, len(numbers), PAGES_PER_CHUNK):
        some = numbers[start : start + PAGES_PER_CHUNK]
        head = _HEAD.pack(b"P", words.number, len(some)) + pack(f"<{len(some)}I", *some)
        yield b"".join([head, *map(words.pop_page, some)])
    yield from _journal_chunks(words, delta.amendments, PAGES_MAX)


def _journal_chunks(words: WordArray, journal: array[int], pages: int) -> Iterator[bytes]:
    for start in range(0, len(journal), CHANGES_PER_CHUNK):
        changes = journal[start : start + CHANGES_PER_CHUNK]
        yield _HEAD.pack(b"J", words.number, pages) + changes.tobytes()


def apply_chunk(chunk: bytes, arrays: dict[int, WordArray]) -> None:
    """Apply a chunk to its array, unless that was dropped since."""
    kind, number, count = _HEAD.unpack_from(chunk)
    words, rest = arrays.get(number), memoryview(chunk)[_HEAD.size :]
    if words is None:
        return
    if kind == b"K":
        words.keep_pages(count)
    elif kind == b"J":
        words.replay(bytearray(rest), count)
    else:
        at = 4 * count
        for page in unpack_from(f"<{count}I", rest):
            words.load_page(page, bytearray(rest[at : at + PAGE_BYTES]))
            at += PAGE_BYTES
