"""What all readers of the change feed share: its replies, and a cursor over all its streams."""

import re
from typing import Any, Final, NamedTuple

FEED: Final = b"RESPKV.FEED"
GAP: Final = "FEEDGAP"
SPLIT: Final = "FEEDSPLIT"
IS_OFF: Final = "the change feed is off: turn it on with 'respkv feed on'"
BATCH_EVENTS: Final = 1_000
NOW: Final = "now"
OLDEST: Final = "oldest"
_ID: Final = re.compile(r"[0-9]{1,19}-[0-9]{1,19}")


class Event(NamedTuple):
    """One entry of a partition's stream."""

    partition: int
    id: str
    db: int
    event: str
    key: bytes


class StreamStatus(NamedTuple):
    """The reply to RESPKV.FEED STATUS. The stream has every event after `horizon`."""

    keep: int
    prefixes: list[bytes]
    length: int
    memory_bytes: int
    horizon: str
    last_id: str
    parent: int | None = None  # after a split, the stream with the events up to `split_id`
    split_id: str = "0-0"


def parse_status(reply: Any) -> StreamStatus:
    """Parse the RESP2 status of a stream that is on."""
    keep, prefixes, length, memory_bytes, horizon, last_id, *split = reply[1::2]
    status = StreamStatus(keep, prefixes, length, memory_bytes, horizon.decode(), last_id.decode())
    return status._replace(parent=split[0], split_id=split[1].decode()) if split else status


def parse_events(partition: int, reply: Any) -> list[Event]:
    """Parse the RESP2 reply to an XREAD of one stream."""
    return [
        Event(partition, entry_id.decode(), int(fields[1]), fields[3].decode(), fields[5])
        for entry_id, fields in (reply[0][1] if reply else ())
    ]


def id_order(entry_id: str) -> list[int]:
    """Return the sort key of an ID."""
    return list(map(int, entry_id.split("-")))


class Cursor:
    """The last ID that a reader has seen in each stream. As text, they are joined by commas.

    Raises:
        ValueError: `start` is not NOW, OLDEST or the text of a cursor of this feed.
    """

    def __init__(self, start: str, streams: list[StreamStatus]) -> None:
        self.ids = start.split(",")
        initial = sum(each.parent is None for each in streams)
        if start in (NOW, OLDEST):
            self.ids = [each.last_id if start == NOW else each.horizon for each in streams]
        elif not initial <= len(self.ids) <= len(streams) or not all(map(_ID.fullmatch, self.ids)):
            raise ValueError(f"give '{NOW}', '{OLDEST}', or the cursor of an event of this feed")
        self.follow_splits(streams)

    def follow_splits(self, streams: list[StreamStatus]) -> None:
        """Add the streams that splits have created, each from its beginning."""
        self._streams = streams
        self.ids += [each.split_id for each in streams[len(self.ids) :]]

    def readable(self) -> list[int]:
        """Return the streams whose keys have no unread events in the streams they split from."""
        found: set[int] = set()
        for partition, stream in enumerate(self._streams):
            if (parent := stream.parent) is not None:
                read = max(id_order(self.ids[parent]), id_order(self._streams[parent].horizon))
                if parent not in found or read < id_order(stream.split_id):
                    continue
            found.add(partition)
        return sorted(found)

    def advance(self, event: Event) -> None:
        """Move past an event."""
        self.ids[event.partition] = event.id

    def has_reached(self, other: Cursor) -> bool:
        """Return whether this cursor is behind the other in no stream."""
        pairs = zip(self.ids, other.ids, strict=False)
        return len(self.ids) >= len(other.ids) and all(id_order(a) >= id_order(b) for a, b in pairs)

    def __str__(self) -> str:
        return ",".join(self.ids)
