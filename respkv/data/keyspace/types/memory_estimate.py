"""Estimates how much memory keys and values take on this node; not part of the state.

`Database.used_bytes` is kept up to date while values change; changed containers are estimated again
when it is read. Measured with CPython 3.11 (test_memory_estimate.py): for each type within
15 % of the process's growth.
"""

from typing import Final

from respkv.data.keyspace.types.values import Container, Value

# What each key counts towards `maxmemory`, cached or not: two objects in a dict would take this much.
KEY_BYTES: Final = 165
# A record with its share of a page; and a bucket with its share of the hash table and the heap.
DEADLINE_BYTES: Final = 17
BUCKET_BYTES: Final = 28
KEYSPACE_BYTES: Final = 160_000  # an empty keyspace, mostly for its modification counters
STRING_BYTES: Final = 41  # the header of a bytes object, and its mean rounding
SLOT_BYTES: Final = 9  # in a list, with its share of the spare capacity
SAMPLED_STRINGS: Final = 16
SHARED_INTEGERS: Final = 257  # the interpreter has one object for each of the smallest


def strings_overhead(items: list[bytes], are_distinct: bool) -> int:
    """Return what a list of strings takes besides their bytes.

    The interpreter shares strings of at most one byte, such as flags. The first items are a sample.
    """
    count, shared = len(items), 0
    for at in range(min(count, SAMPLED_STRINGS)):
        if len(items[at]) <= 1:
            shared += 1
    return sampled_overhead(count, shared, are_distinct)


def sampled_overhead(count: int, shared: int, are_distinct: bool) -> int:
    """Like `strings_overhead`, given the number of shared strings in the sample."""
    if shared and not are_distinct:
        shared = shared * count // min(count, SAMPLED_STRINGS)
    return SLOT_BYTES * count + STRING_BYTES * (count - shared)


def positions_bytes(count: int) -> int:
    """Return what a dict of `count` positions takes; its table doubles when two thirds are used."""
    slots = 8
    while 2 * slots < 3 * count:
        slots *= 2
    index_bytes = 1 if slots <= 1 << 7 else 2 if slots <= 1 << 15 else 4
    return slots * index_bytes + 2 * slots // 3 * 24 + 32 * max(0, count - SHARED_INTEGERS)


def members_bytes(count: int) -> int:
    """Return the `overhead_bytes` of an `IndexedSet`, so that `maxmemory` counts both forms alike."""
    return positions_bytes(count) + (SLOT_BYTES + STRING_BYTES) * count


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
