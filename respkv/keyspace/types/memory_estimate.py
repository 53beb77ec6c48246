"""Estimates how much memory keys and values take on this node; not part of the state.

`Database.used_bytes` is kept up to date while values change; changed containers are estimated again
when it is read. Measured with CPython 3.11 (python bench/micro/memory.py): for each type within 25
% of the process's growth.
"""

from typing import Final

from respkv.keyspace.types.values import Container, Value

# Overhead of a key and its value: two object headers with rounding (82), a dict entry (40 to 60,
# depending on load), a list slot (9), and a record in the key index (10 to 30).
KEY_BYTES: Final = 165
# A record with its share of a page; and a bucket with its window and their dict entry.
DEADLINE_BYTES: Final = 17
BUCKET_BYTES: Final = 170
KEYSPACE_BYTES: Final = 160_000  # an empty keyspace, mostly for its modification counters


def memory_of(key: bytes, value: Value) -> int:
    """Return the estimated memory of a key and its value, without traversing the value."""
    if isinstance(value, (bytes, bytearray)):
        return KEY_BYTES + len(key) + len(value)
    return KEY_BYTES + len(key) + value.memory_bytes()


def unpacked_memory_of(key: bytes, value: Value) -> int:
    """Like `memory_of`, but with all elements unpacked, as while a command processes them."""
    if isinstance(value, Container):
        return KEY_BYTES + len(key) + value.unpacked_bytes()
    return memory_of(key, value)
