"""Turns a value into commands: one if it is small, or several that build it piece by piece."""

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from itertools import count
from typing import Final

from respkv.keyspace.positions.restore import TEMPORARY_PREFIX
from respkv.keyspace.rdb.hashes import ExpiringHash
from respkv.keyspace.rdb.streams import NeutralStream
from respkv.keyspace.rdb.values import Neutral, payload_of
from respkv.keyspace.slots import SLOTS, slot_of
from respkv.keyspace.types.field_deadlines import NEVER
from respkv.keyspace.types.stream import MAX_ID

PIECE_BYTES: Final = 1 << 20
PIECE_ITEMS: Final = 4_000  # even, and far below what `refuse-huge-commands` allows

Command = tuple[bytes | int | float, ...]
Dump = Callable[[Neutral], bytes]  # returns a payload for RESTORE that the target can read

_ADDS: Final = {"list": b"RPUSH", "set": b"SADD", "hash": b"HSET", "zset": b"ZADD"}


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
    elif type(value[1]) is list:  # costs a node a fraction of what RESTORE does
        yield adding_command(key, value)
    else:
        yield b"RESTORE", key, 0, dump(value)
    if deadline_ms:
        yield b"PEXPIREAT", key, deadline_ms


def building_commands(key: bytes, value: Neutral, dump: Dump = payload_of) -> Iterator[Command]:
    """Yield the commands that build a value at an absent key."""
    name, content = value
    if name == "string":
        for at in range(0, len(content), PIECE_BYTES):
            yield b"APPEND", key, content[at : at + PIECE_BYTES]
    elif name == "stream":
        yield from _stream_commands(key, content, dump)
    elif isinstance(content, ExpiringHash):
        yield from _expiring_hash_commands(key, content)
    else:
        for piece in _pieces(arguments_of(value), 2 if name in ("hash", "zset") else 1):
            yield _ADDS[name], key, *piece


def adding_command(key: bytes, value: Neutral) -> Command:
    """Return the one command that builds a small list, set, hash or sorted set at an absent key."""
    return _ADDS[value[0]], key, *arguments_of(value)


def arguments_of(value: Neutral) -> list[bytes]:
    """Return the elements of a list, set, hash or sorted set as its adding command takes them."""
    name, content = value
    if name == "zset":
        return [word for member, score in content for word in (b"%r" % score, member)]
    items: list[bytes] = content
    return items


def _pieces(items: Sequence[bytes], width: int) -> Iterator[Sequence[bytes]]:
    start = size = 0
    for end in range(width, len(items) + 1, width):
        size += sum(map(len, items[end - width : end]))
        if size >= PIECE_BYTES or end - start >= PIECE_ITEMS or end == len(items):
            yield items[start:end]
            start, size = end, 0


def _expiring_hash_commands(key: bytes, hash_: ExpiringHash) -> Iterator[Command]:
    by_deadline: dict[int, list[bytes]] = {}
    for field, value, deadline_ms in hash_.entries():
        by_deadline.setdefault(deadline_ms, []).extend((field, value))
    for deadline_ms, items in by_deadline.items():
        expiry = () if deadline_ms == NEVER else (b"PXAT", deadline_ms)
        for piece in _pieces(items, 2):
            yield b"HSETEX", key, *expiry, b"FIELDS", len(piece) // 2, *piece


def _stream_commands(key: bytes, stream: NeutralStream, dump: Dump) -> Iterator[Command]:
    """Restore the groups first: no command sets a consumer's times, or claims a deleted entry."""
    groups = NeutralStream()
    groups.groups, groups.producers = stream.groups, stream.producers
    yield b"RESTORE", key, 0, dump(("stream", groups))
    for entry_id, items in stream.entries.range(0, MAX_ID, len(stream.entries)):
        yield b"XADD", key, _id_text(entry_id), *items
    yield (
        *(b"XSETID", key, _id_text(stream.last_id)),
        *(b"ENTRIESADDED", stream.entries_added, b"MAXDELETEDID", _id_text(stream.max_deleted_id)),
    )


def _id_text(entry_id: int) -> bytes:
    return b"%d-%d" % divmod(entry_id, 1 << 64)
