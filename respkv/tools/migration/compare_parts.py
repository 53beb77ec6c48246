"""Compares a large collection in parts, with commands that every server has.

It ignores what `DataType.comparable` ignores. See "Large keys" in DESIGN.md.
"""

import heapq
from collections.abc import Iterator
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from respkv.data.keyspace.types.field_deadlines import NEVER
from respkv.data.keyspace.types.streams.stream import MAX_ID
from respkv.tools.migration.key_reader import KeyReader
from respkv.tools.migration.sizes import LENGTH_COMMANDS

PART_BYTES: Final = 512 << 10
PART_ITEMS: Final = 1_000
EXPIRING_MS: Final = 60_000
_NO_DEADLINE: Final = -1


class PartComparison:
    """One pass over a key that has the same type on both sides; raises like `KeyReader.call`."""

    def __init__(self, readers: tuple[KeyReader, KeyReader], key: bytes, size: int) -> None:
        self._earliest_ms = NEVER  # of the deadlines of fields
        self._readers = readers
        self._key = key
        self._size = size
        self._count = 1  # of the elements in the next part
        self._count_max = 1

    def is_equal(self, kind: bytes) -> bool:
        """Return whether all parts were equal when they were read."""
        length, other = self._both(LENGTH_COMMANDS[kind], self._key)
        self._count_max = min(PART_BYTES * max(length, other) // self._size + 1, PART_ITEMS)
        first, second = self._readers
        if kind == b"hash":  # its length may include expired fields
            found = self._fields_in_both(first, second)
            return found is not None and (
                found == length == other or self._fields_in_both(second, first) is not None
            )
        if length != other:
            return False
        if kind == b"set":
            return all(self._has_members(second, part) for part in self._scan(first, b"SSCAN"))
        if kind == b"stream":  # WATCH ignores the groups, so they are read twice
            return self._same_groups() and self._same_entries() and self._same_groups()
        return self._same_ranges(length, kind == b"zset")

    def has_expiring_fields(self) -> bool:
        """Return whether fields are expiring about now, which touches a watched key."""
        return self._earliest_ms < self._readers[0].now_ms() + EXPIRING_MS

    def _both(self, *argv: bytes | int) -> list[Any]:
        return [reader.call(self._key, *argv) for reader in self._readers]

    def _adapt(self, strings: list[bytes]) -> None:
        """Size the next part by the last one, as elements may be far above the average."""
        fitting = self._count * PART_BYTES // (sum(map(len, strings)) + 1)
        self._count = max(1, min(fitting, 4 * self._count, self._count_max))

    def _same_ranges(self, length: int, has_scores: bool) -> bool:
        name, *options = (b"ZRANGE", b"WITHSCORES") if has_scores else (b"LRANGE",)
        start = 0
        while start < length:
            one, other = self._both(name, self._key, start, start + self._count - 1, *options)
            if one != other and not (has_scores and _scored(one) == _scored(other)):
                return False
            start += self._count
            self._adapt(one)
        return True

    def _scan(self, reader: KeyReader, name: bytes) -> Iterator[list[bytes]]:
        key, cursor = self._key, b""
        while cursor != b"0":
            cursor, items = reader.call(key, name, key, cursor or b"0", b"COUNT", self._count)
            self._adapt(items)
            if items:
                yield items

    def _has_members(self, reader: KeyReader, members: list[bytes]) -> bool:
        key = self._key
        return all(
            reader.call_if_known(key, b"SMISMEMBER", key, *members)  # since Redis 6.2
            or reader.pipeline(key, [(b"SISMEMBER", key, each) for each in members])
        )

    def _fields_in_both(self, one: KeyReader, other: KeyReader) -> int | None:
        """Count the equal fields; return None if `other` differs in a live field of `one`."""
        key, found = self._key, 0
        for items in self._scan(one, b"HSCAN"):
            fields = items[::2]
            ours = self._with_deadlines(one, fields, items[1::2])
            theirs = self._with_deadlines(other, fields, other.call(key, b"HMGET", key, *fields))
            unequal = [pair for pair in zip(ours, theirs, strict=True) if pair[0] != pair[1]]
            if unequal:
                now_ms = max(one.now_ms(), other.now_ms())
                if any(_is_live(*field, now_ms) for pair in unequal for field in pair):
                    return None
            found += len(fields) - len(unequal)
        return found

    def _with_deadlines(
        self, reader: KeyReader, fields: list[bytes], values: list[Any]
    ) -> list[tuple[bytes | None, int]]:
        key, lasting = self._key, [_NO_DEADLINE] * len(fields)
        found = reader.call_if_known(key, b"HPEXPIRETIME", key, b"FIELDS", len(fields), *fields)
        deadlines = found or lasting
        self._earliest_ms = min([self._earliest_ms, *[at for at in deadlines if at > 0]])
        return list(zip(values, deadlines, strict=True))

    def _same_entries(self) -> bool:
        start = 0
        while start <= MAX_ID:
            one, other = self._both(b"XRANGE", self._key, _text(start), b"+", b"COUNT", self._count)
            if one != other:
                return False
            if not one:
                break
            start = _number(one[-1][0]) + 1
            self._adapt([item for _, items in one for item in items])
        one, other = map(_fields, self._both(b"XINFO", b"STREAM", self._key))
        return bool(one[b"last-generated-id"] == other[b"last-generated-id"])

    def _same_groups(self) -> bool:
        one, other = [
            {group[b"name"]: group[b"last-delivered-id"] for group in map(_fields, groups)}
            for groups in self._both(b"XINFO", b"GROUPS", self._key)
        ]
        return one == other and all(map(self._same_pending, one))

    def _same_pending(self, group: bytes) -> bool:
        key, live_id = self._key, -1  # the first entry from the last unequal ID on
        rows = heapq.merge(*[self._pending(reader, group) for reader in self._readers])
        for entry_id, same in groupby(rows, itemgetter(0)):
            first, *rest = same
            if rest == [first]:
                continue
            if live_id < entry_id:
                live = self._readers[0].call(
                    key, b"XRANGE", key, _text(entry_id), b"+", b"COUNT", 1
                )
                live_id = _number(live[0][0]) if live else MAX_ID + 1
            if live_id == entry_id:
                return False
        return True

    def _pending(self, reader: KeyReader, group: bytes) -> Iterator[tuple[int, bytes]]:
        key, start = self._key, 0
        while start <= MAX_ID and (
            rows := reader.call(key, b"XPENDING", key, group, _text(start), b"+", PART_ITEMS)
        ):
            yield from [(_number(row[0]), row[1] or b"") for row in rows]
            start = _number(rows[-1][0]) + 1


def _is_live(value: bytes | None, deadline_ms: int, now_ms: int) -> bool:
    return value is not None and (deadline_ms == _NO_DEADLINE or deadline_ms > now_ms)


def _scored(items: list[bytes]) -> tuple[list[bytes], list[float]]:
    """Parse the scores, which servers print in different ways."""
    return items[::2], list(map(float, items[1::2]))


def _fields(reply: list[Any]) -> dict[bytes, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


def _number(entry_id: bytes) -> int:
    ms, _, sequence = entry_id.partition(b"-")
    return int(ms) << 64 | int(sequence)


def _text(entry_id: int) -> bytes:
    return b"%d-%d" % divmod(entry_id, 1 << 64)
