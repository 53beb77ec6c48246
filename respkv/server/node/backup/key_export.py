"""Turns a collection, as it is at one moment, into the commands that build it on another server."""

import heapq
from collections.abc import Iterator
from itertools import groupby, islice
from operator import itemgetter
from typing import Any, Final

from respkv.data.commands.streams.ids import format_id
from respkv.data.keyspace.rdb.streams import NeutralStream
from respkv.data.keyspace.type_table.base import Command
from respkv.data.keyspace.type_table.stream import entries_of
from respkv.data.keyspace.type_table.table import TYPES, neutral_of, payload_of, shift_times
from respkv.data.keyspace.types.streams.groups import Group
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container

PART_BYTES: Final = 256 << 10
PART_WORDS: Final = 2_000
CLAIMED_AT_ONCE: Final = 100
CLAIM_WEIGHT: Final = 20  # each ID of an XCLAIM costs the destination as much as this many words

Claims = dict[tuple[bytes, bytes, int, int], list[bytes]]  # by group, consumer, time and count


class KeyExport:
    """Reads from a view, which keeps the present record files for as long as it is referenced."""

    def __init__(self, value: Container, name: bytes, now_ms: int, offset_ms: int) -> None:
        self.idle_seconds = 0
        if value.is_paged() or isinstance(value, Stream):  # the content of the others is a copy
            value = value.view()
        kind, content = shift_times(neutral_of(value, now_ms), offset_ms)
        self._commands = (
            _stream_commands(name, content)
            if kind == "stream"
            else TYPES[kind].building_commands(name, content, payload_of)
        )

    def next_part(self) -> list[Any]:
        """Return the next commands, or none at the end. May raise RecordDamaged."""
        part: list[Any] = []
        self.idle_seconds = size = words = 0
        while size < PART_BYTES and words < PART_WORDS and (command := next(self._commands, None)):
            part.append(list(command))
            size += sum([len(word) for word in command if isinstance(word, bytes)])
            words += len(command) * (CLAIM_WEIGHT if command[0] == b"XCLAIM" else 1)
        return part


def _stream_commands(key: bytes, content: NeutralStream) -> Iterator[Command]:
    """Like `building_commands`, but paged pending entries are claimed instead of restored.

    XCLAIM needs the entry, so a deleted one is added and deleted again. Before the first live
    entry, XTRIM does that: XSETID could not reset the highest deleted ID to 0-0.
    """
    stream, head = content.stream, Stream()
    head.last_id, head.max_deleted_id = stream.last_id, stream.max_deleted_id
    head.entries_added, head.producers = stream.entries_added, stream.producers
    head.groups = {name: _without_claims(at, stream.last_id) for name, at in stream.groups.items()}
    restore, set_counters = TYPES["stream"].building_commands(
        key, NeutralStream(head, content.shift_ms), payload_of
    )
    yield restore
    rows: list[Iterator[tuple[int, Any]]] = [entries_of(stream)]
    rows += [_claims_of(content, group) for group in stream.groups.values() if group.subtables()]
    by_id, live = groupby(heapq.merge(*rows, key=itemgetter(0)), itemgetter(0)), 0
    while True:
        claims: Claims = {}
        deleted, live_before = [], live
        for entry_id, same in islice(by_id, CLAIMED_AT_ONCE):
            text, items = format_id(entry_id), None
            for _, row in same:
                if isinstance(row, tuple):
                    claims.setdefault(row, []).append(text)
                else:
                    items, live = row, live + 1
            if live and not items:
                deleted.append(text)
            yield b"XADD", key, text, *(items or (b"", b""))
        if not claims and live == live_before:
            break
        for (group, consumer, time_ms, count), ids in claims.items():
            options = b"TIME", time_ms, b"RETRYCOUNT", count, b"FORCE", b"JUSTID"
            yield b"XCLAIM", key, group, consumer, 0, *ids, *options
        if deleted:
            yield b"XDEL", key, *deleted
        if not live_before:
            yield b"XTRIM", key, b"MAXLEN", live
    yield set_counters


def _claims_of(content: NeutralStream, group: Group) -> Iterator[tuple[int, Any]]:
    for key, each in group.pending_items():
        entry_id, time_ms = int.from_bytes(key, "big"), content.delivered_ms(group, each)
        if each.consumer is not group.released and entry_id <= content.stream.last_id:
            yield entry_id, (group.name, each.consumer.name, time_ms, each.count)


def _without_claims(group: Group, last_id: int) -> Group:
    """Keep what XCLAIM cannot create: released entries, and those that XSETID has gone below."""
    if not group.subtables():
        return group
    ids = {*group.released.pending.all(), *group.pending.not_below(last_id + 1, len(group.pending))}
    kept = Group(group.name, group.last_id, group.entries_read)
    kept.consumers, kept.released = group.consumers, group.released
    kept.deliveries = group.deliveries  # RDB is written from `pending`, which omits some of them
    kept.pending.add_some(sorted(ids))
    return kept
