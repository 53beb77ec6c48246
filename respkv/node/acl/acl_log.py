"""What ACL LOG shows: commands, keys, channels and passwords that were refused."""

from collections import deque
from itertools import islice
from typing import Final

from respkv.acl.denial import CHANNEL, COMMAND, KEY

PASSWORD: Final = 3
REASONS: Final = {COMMAND: b"command", KEY: b"key", CHANNEL: b"channel", PASSWORD: b"auth"}
SAME_MS: Final = 60_000  # within which equal refusals are counted as one entry
COMPARED: Final = 10  # of the latest entries


class Refused:
    """One entry; `context` tells where it happened, `client` describes who was refused last."""

    def __init__(self, what: tuple[int, bytes, bytes, bytes], time_ms: int, client: bytes) -> None:
        self.kind, self.context, self.thing, self.user = self.what = what
        self.time_ms = time_ms
        self.client = client
        self.count = 1


class RefusalLog:
    """The last refusals, the latest first."""

    def __init__(self) -> None:
        self._entries: deque[Refused] = deque()

    def add(self, refused: Refused, most: int) -> None:
        """Add an entry, or count it with an equal one; drop the oldest above `most`."""
        for entry in islice(self._entries, COMPARED):
            if entry.what == refused.what and refused.time_ms - entry.time_ms <= SAME_MS:
                refused.count += entry.count
                self._entries.remove(entry)
                break
        self._entries.appendleft(refused)
        while len(self._entries) > most:
            self._entries.pop()

    def latest(self, count: int) -> list[Refused]:
        """Return so many of the latest."""
        return list(islice(self._entries, max(0, count)))

    def clear(self) -> None:
        """Forget all."""
        self._entries.clear()
