"""The change feed of one partition: a stream of key events that is part of the replicated state."""

from struct import Struct
from typing import Final

from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import pack_items
from respkv.data.keyspace.types.streams.stream import Stream

FEED_NAME: Final = b"__feed__"  # in cluster mode, with a suffix; see `snapshots/feed_streams.py`
# Events about a whole database. Their key is empty, and prefixes do not apply to them.
FLUSHED: Final = b"flushdb"
SWAPPED: Final = b"swapdb"

DEFAULT_KEEP: Final = 1_000_000  # of all streams together
TRIM_BATCH_MAX: Final = 1_000
_HEADER: Final = Struct("<Q16sII")  # keep, horizon, number and bytes of the packed names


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

    def mark_gap(self, now_ms: int) -> None:
        """Forget all events, and put every reader and group behind the horizon."""
        self.trim(0)
        self.stream.horizon = self.stream.last_id = max(now_ms << 64, self.stream.last_id + 1)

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
        nodes, at = self.stream.nodes, 0
        while surplus > (live := nodes.live_at(at)):
            surplus -= live
            at += 1
        node = nodes.at(at, 1)
        self.stream.horizon = node.id_at(node.first_live() + surplus - 1)
        self.stream.trim(keep, 0, False, 0)

    def note_blocked(self, db: int, keys: list[bytes]) -> None:
        """Update `awaited_in` for a call that is blocked on these keys."""
        if self.name in keys and db not in self.awaited_in:
            self.awaited_in = sorted([*self.awaited_in, db])

    def use(self, stream: Stream) -> None:
        """Replace the stream by one with the same entries and groups."""
        stream.horizon, self.stream = self.stream.horizon, stream
        for subtable in stream.subtables():
            subtable.owner = self.name

    def dump_head(self) -> bytes:
        """Return what precedes the stream in the feed's chunk, apart from the chunk's kind."""
        names = pack_items([self.name, *self.prefixes])
        horizon = self.stream.horizon.to_bytes(16, "big")
        return _HEADER.pack(self.keep, horizon, 1 + len(self.prefixes), len(names)) + names

    def load_head(self, dump: DumpReader) -> None:
        """Adopt a result of `dump_head`; the caller then calls `use`."""
        self.keep, horizon, count, _ = dump.unpack(_HEADER)
        names = dump.strings(count)
        self.name, self.prefixes = names[0], names[1:]
        self.stream.horizon = int.from_bytes(horizon, "big")
