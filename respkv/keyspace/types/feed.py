"""The change feed of one partition: a stream of key events that is part of the replicated state."""

from collections.abc import Iterator
from contextlib import ExitStack
from itertools import chain
from struct import Struct
from typing import Final

from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import pack_items, unpack_items
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.stream import loading as loading_stream
from respkv.steps import finish

FEED_NAME: Final = b"__feed__"  # in cluster mode, with a suffix; see `snapshots/feed_streams.py`
# Events about a whole database. Their key is empty, and prefixes do not apply to them.
FLUSHED: Final = b"flushdb"
SWAPPED: Final = b"swapdb"

DEFAULT_KEEP: Final = 1_000_000  # of all streams together
TRIM_BATCH_MAX: Final = 1_000
_HEADER: Final = Struct("<sQ16sII")  # kind, keep, horizon, number and bytes of the packed names


class Feed:
    """The events of the keys that start with one of `prefixes`, or of all keys if there is none.

    Invariant: `stream` has every event after its `horizon`, and nothing is known about changes up
    to it. IDs keep growing when the feed is turned off and on, so an ID from before a pause is
    always below the horizon. `keep` is 0 while the feed is off.
    """

    def __init__(self) -> None:
        self.name: bytes = b""
        self.prefixes: list[bytes] = []
        self.keep: int = 0
        self.stream: Stream = Stream()
        self.split_id: int = 0  # in the child of a split, the parent's last ID at that moment
        # Sorted, and a superset of the databases in which readers are blocked. Not replicated.
        self.awaited_in: list[int] = []
        self._last_ms: int = 0  # at most the time in the last ID; saves 128-bit arithmetic

    def restart(self, now_ms: int) -> Stream:
        """Forget all events and groups, and return the old stream."""
        old, self.stream = self.stream, Stream()
        self.stream.horizon = self.stream.last_id = max(now_ms << 64, old.last_id + 1)
        return old

    def covers(self, key: bytes) -> bool:
        """Return whether changes of a key are recorded."""
        for prefix in self.prefixes:
            if key.startswith(prefix):
                return key != self.name
        return not self.prefixes and key != self.name

    def append(self, now_ms: int, db: int, event: bytes, key: bytes) -> None:
        """Add an event at a Unix time. Trimming waits for 1 % of surplus, to work in batches."""
        stream = self.stream
        entry_id = stream.last_id + 1
        if now_ms > self._last_ms:
            self._last_ms = now_ms
            entry_id = max(entry_id, now_ms << 64)
        stream.append(entry_id, [b"db", b"%d" % db if db else b"0", b"event", event, b"key", key])
        slack = min(self.keep // 100, TRIM_BATCH_MAX)
        if stream.length - self.keep > slack:
            # A split may halve `keep`, and the rate of events. Two for one keeps the old ones as long.
            is_halved = stream.length - self.keep > slack + 1
            self.trim(stream.length - 2 if is_halved else self.keep)

    def trim(self, keep: int) -> None:
        """Remove all but the newest `keep` events."""
        surplus = self.stream.length - keep
        if surplus <= 0:
            return
        for node in self.stream.nodes:
            if surplus <= node.live:
                self.stream.horizon = node.id_at(node.first_live() + surplus - 1)
                break
            surplus -= node.live
        self.stream.trim(keep, 0, False, 0)

    def note_blocked(self, db: int, keys: list[bytes]) -> None:
        """Update `awaited_in` for a call that is blocked on these keys."""
        if self.name in keys and db not in self.awaited_in:
            self.awaited_in = sorted([*self.awaited_in, db])

    def dump(self) -> bytes:
        """Return the feed as one snapshot chunk."""
        return self._dump_head() + self.stream.dump()

    def freeze(self, thaw: ExitStack) -> Iterator[bytes]:
        """Return that chunk in pieces, like `Container.freeze`."""
        return chain([self._dump_head()], self.stream.freeze(thaw))

    def _dump_head(self) -> bytes:
        names = pack_items([self.name, *self.prefixes])
        horizon = self.stream.horizon.to_bytes(16, "big")
        header = _HEADER.pack(b"E", self.keep, horizon, 1 + len(self.prefixes), len(names))
        return header + names

    def load(self, chunk: bytes) -> None:
        """Restore the feed from a chunk that `dump` returned."""
        _, self.keep, horizon, count, size = _HEADER.unpack_from(chunk)
        names = unpack_items(chunk, _HEADER.size, count)
        self.name, self.prefixes = names[0], names[1:]
        self.stream = finish(loading_stream(DumpReader(chunk[_HEADER.size + size :])))
        self.stream.horizon = int.from_bytes(horizon, "big")
