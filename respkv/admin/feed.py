"""What all readers of the change feed share: its replies, and a cursor over all its streams."""

import re
from typing import Any, Final, NamedTuple

FEED: Final = b"RESPKV.FEED"
GAP: Final = "FEEDGAP"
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


def parse_status(reply: Any) -> StreamStatus:
    """Parse the RESP2 status of a stream that is on."""
    keep, prefixes, length, memory_bytes, horizon, last_id, *_ = reply[1::2]
    return StreamStatus(keep, prefixes, length, memory_bytes, horizon.decode(), last_id.decode())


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
        ValueError: `start` is not NOW, OLDEST or the text of a cursor over these streams.
    """

    def __init__(self, start: str, streams: list[StreamStatus]) -> None:
        self.ids = start.split(",")
        if start in (NOW, OLDEST):
            self.ids = [each.last_id if start == NOW else each.horizon for each in streams]
        elif len(self.ids) != len(streams) or not all(map(_ID.fullmatch, self.ids)):
            raise ValueError(f"give '{NOW}', '{OLDEST}', or the cursor of an event of this feed")

    def advance(self, event: Event) -> None:
        """Move past an event."""
        self.ids[event.partition] = event.id

    def has_reached(self, other: "Cursor") -> bool:
        """Return whether this cursor is behind the other in no stream."""
        return all(id_order(a) >= id_order(b) for a, b in zip(self.ids, other.ids, strict=True))

    def __str__(self) -> str:
        return ",".join(self.ids)
