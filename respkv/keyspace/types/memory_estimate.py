"""Estimates how much memory keys and values take on this node; not part of the state.

`Database.used_bytes` is kept up to date while values change; changed containers are estimated again
when it is read. Measured with CPython 3.11 (python bench/micro/memory.py): for each type within 25
% of the process's growth.
"""

from typing import Final

from respkv.keyspace.types.values import Container, Value

# A key and any value, without their bytes: two headers with rounding (82), an entry in a dict
# (40 to 60, depending on how full it is), a position in a list (9), and the way to it (10 to 30).
KEY_BYTES: Final = 165
# An entry in a dict, an int, an entry in a bucket; and a bucket with its window.
DEADLINE_BYTES: Final = 140
BUCKET_BYTES: Final = 260
KEYSPACE_BYTES: Final = 160_000  # an empty keyspace, mostly for its modification counters


def memory_of(key: bytes, value: Value) -> int:
    """Return about how much a key and its value take, without walking through it."""
    if isinstance(value, (bytes, bytearray)):
        return KEY_BYTES + len(key) + len(value)
    return KEY_BYTES + len(key) + value.memory_bytes()


def unpacked_memory_of(key: bytes, value: Value) -> int:
    """Return the same for the time in which a command works on all elements."""
    if isinstance(value, Container):
        return KEY_BYTES + len(key) + value.unpacked_bytes()
    return memory_of(key, value)
