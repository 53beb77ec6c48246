"""The entries in the reply of XREADGROUP, XCLAIM and XAUTOCLAIM.

A long reply keeps only the positions of its entries, and reads them from a view while it is sent.
A node without the client never reads them.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final

from respkv.data.commands.long_reads import may_reply_in_parts
from respkv.data.commands.streams.ids import format_id, parse_id
from respkv.data.commands.streams.incremental import SharedView, shared_view
from respkv.data.keyspace.cache.page import total_size
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.stream import MAX_ID, Entry, Stream
from respkv.data.wire.reply import LARGE_BYTES, NULL_ARRAY, ArrayInParts, Reply
from respkv.data.wire.streamed_reply import LONG_ITEMS

READ_BYTES: Final = 32 << 10  # at a time
FRAME_BYTES: Final = 6  # the least that RESP adds to a string
_PENDING: Final = Struct("<16sqq")  # ID, idle time, deliveries


class Delivered:
    """Pending entries of one stream, followed by consecutive new ones.

    With `has_times`, each entry also has its idle time and its past deliveries.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        stream: Stream,
        has_times: bool = False,
        bytes_max: int = LARGE_BYTES,
    ) -> None:
        self.count = 0
        self._keyspace = keyspace
        self._stream = stream
        self._has_times = has_times
        self._left_bytes = bytes_max
        self._entries: list[Reply] = []
        self._pending: bytearray | None = None  # replaces `_entries` once the reply is long
        self._new_start = self._new_count = 0

    def items_of(self, entry_id: int) -> list[bytes] | None:
        """Return the `items` for `add`; None if the entry is deleted, or will be read later."""
        return self._stream.entry(entry_id) if self._pending is None else None

    def add(
        self, entry_id: int, items: list[bytes] | None, idle_ms: int = 0, deliveries: int = 0
    ) -> None:
        """Add a pending entry, with the result of `items_of`."""
        self._count_one()
        if self._pending is not None:
            self._pending += _PENDING.pack(entry_id.to_bytes(16, "big"), idle_ms, deliveries)
            return
        self._entries.append(self._formatted(entry_id, items, idle_ms, deliveries))
        self._charge(total_size(items) + FRAME_BYTES * len(items) if items else 0)

    def add_id(self, entry_id: int) -> None:
        """Add to a reply that has only IDs."""
        self._count_one()
        self._entries.append(format_id(entry_id))

    def add_new(self, start: int, entries: list[Entry]) -> None:
        """Add the next of the entries from the ID `start` on."""
        self.count += len(entries)
        self._new_start = start
        self._new_count += len(entries)
        if self._pending is None:
            size = 0
            for entry_id, items in entries:
                self._entries.append(self._formatted(entry_id, items, 0, 0))
                size += total_size(items) + FRAME_BYTES * len(items)
            self._charge(size)

    def reply(self) -> Reply:
        """Return the array of all entries."""
        if self._pending is None:
            return self._entries
        parts = self._parts(shared_view(self._keyspace, self._stream), self._pending)
        return ArrayInParts(self.count, lambda: next(parts))

    def _count_one(self) -> None:
        self.count += 1
        self._keyspace.backing.budget.progress.note(1)

    def _formatted(
        self, entry_id: int, items: list[bytes] | None, idle_ms: int, deliveries: int
    ) -> Reply:
        if self._has_times:
            return [format_id(entry_id), items, idle_ms, deliveries]
        return [format_id(entry_id), NULL_ARRAY if items is None else items]

    def _charge(self, size: int) -> None:
        self._left_bytes -= size
        is_long = self._left_bytes < 0 or self.count >= LONG_ITEMS
        if is_long and may_reply_in_parts(self._keyspace):
            pending = bytearray()
            for entry in self._entries[: self.count - self._new_count]:
                times = entry[2:] or [0, 0]
                pending += _PENDING.pack(parse_id(entry[0]).to_bytes(16, "big"), *times)
            self._pending, self._entries = pending, []

    def _parts(self, view: SharedView, pending: bytearray) -> Iterator[list[Reply]]:
        stream = view.stream
        for raw_id, idle_ms, deliveries in _PENDING.iter_unpack(pending):
            entry_id = int.from_bytes(raw_id, "big")
            yield [self._formatted(entry_id, stream.entry(entry_id), idle_ms, deliveries)]
        at, left = -1, self._new_count
        while left:
            entries, at = stream.range_part(self._new_start, MAX_ID, left, at, READ_BYTES)
            left -= len(entries)
            yield [self._formatted(each[0], each[1], 0, 0) for each in entries]
