"""A value that is too large for a record, as the chunks of its own file.

The file is a sequence of byte strings: the shared strings, the payload, and last the kind
(`value_records.py`). Each is any number of chunks that begin with `+`, and then the chunk `.`.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from respkv.keyspace.cache.value_records import decode, encode
from respkv.keyspace.strings.shared import SharedStrings
from respkv.keyspace.types.values import Value, copy_value

PART_BYTES: Final = 1 << 20


def attachment_chunks(value: Value) -> Iterator[bytes]:
    """Return the chunks of a value as it is now; it may change before they are produced."""
    return _chunks(copy_value(value))


def _chunks(value: Value) -> Iterator[bytes]:
    shared = SharedStrings()
    kind, payload = encode(value, shared)
    for string in (*shared.pop_new(), payload, bytes([kind])):
        for at in range(0, len(string), PART_BYTES):
            yield b"+" + string[at : at + PART_BYTES]
        yield b"."


def load_attachment(chunks: Iterable[bytes]) -> Value:
    """Return the value that `attachment_chunks` described."""
    strings: list[bytes] = []
    parts: list[memoryview] = []
    for chunk in chunks:
        if chunk == b".":
            strings.append(b"".join(parts))
            parts.clear()
        else:
            parts.append(memoryview(chunk)[1:])
    return decode(strings[-1][0], strings[-2], strings[:-2])
