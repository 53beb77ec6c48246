"""Turns a value into commands: one if it is small, or several that build it piece by piece."""

from collections.abc import Iterator
from functools import cache
from itertools import count

from respkv.data.keyspace.positions.restore import TEMPORARY_PREFIX
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.slots import SLOTS, slot_of
from respkv.data.keyspace.type_table.base import Command, Dump
from respkv.data.keyspace.type_table.table import TYPES, payload_of


def temporary_key(key: bytes, attempt: int) -> bytes:
    """Return the name under which a value is built: in its key's slot, and new in each attempt."""
    return TEMPORARY_PREFIX + b"%d}:%d" % (_tags()[slot_of(key)], attempt)


@cache
def _tags() -> dict[int, int]:
    """Return a number for each slot that hashes to it."""
    tags: dict[int, int] = {}
    for number in count():
        tags.setdefault(slot_of(b"%d" % number), number)
        if len(tags) == SLOTS:
            break
    return tags


def writing_commands(
    key: bytes, value: Neutral, deadline_ms: int, is_small: bool, dump: Dump = payload_of
) -> Iterator[Command]:
    """Yield the commands that create an absent key. Its deadline is Unix time, or 0."""
    if not is_small:
        yield from building_commands(key, value, dump)
    else:
        yield TYPES[value[0]].adding_command(key, value[1]) or (b"RESTORE", key, 0, dump(value))
    if deadline_ms:
        yield b"PEXPIREAT", key, deadline_ms


def building_commands(key: bytes, value: Neutral, dump: Dump = payload_of) -> Iterator[Command]:
    """Yield the commands that build a value at an absent key."""
    return TYPES[value[0]].building_commands(key, value[1], dump)
