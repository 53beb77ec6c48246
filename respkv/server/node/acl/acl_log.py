"""ACL LOG: recent denials of commands, keys and channels, and failed logins."""

from collections import Counter, deque
from itertools import islice
from typing import Final

from respkv.data.acl.denial import CHANNEL, COMMAND, KEY

PASSWORD: Final = 3
CERTIFICATE: Final = 5
REASONS: Final = {
    COMMAND: b"command",
    KEY: b"key",
    CHANNEL: b"channel",
    PASSWORD: b"auth",
    CERTIFICATE: b"tls-cert",
}
MERGE_WINDOW_MS: Final = 60_000  # equal denials within this time share one entry
MERGE_CANDIDATES: Final = 10  # how many of the latest entries are searched for an equal one


class AclLogEntry:
    """One ACL LOG entry; `client` describes the client that was denied most recently."""

    def __init__(self, key: tuple[int, bytes, bytes, bytes], time_ms: int, client: bytes) -> None:
        self.kind, self.context, self.target, self.user = self.key = key
        self.time_ms = time_ms
        self.client = client
        self.count = 1
        self.created_ms = time_ms
        self.number = 0  # assigned by the log


class AclLog:
    """The most recent denials, newest first."""

    def __init__(self) -> None:
        self._entries: deque[AclLogEntry] = deque()
        self._next_number = 0
        self.denials: Counter[int] = Counter()  # by kind, including those of dropped entries

    def add(self, denial: AclLogEntry, max_length: int) -> None:
        """Add an entry or merge it with an equal one; drop the oldest beyond `max_length`."""
        self.denials[denial.kind] += 1
        for entry in islice(self._entries, MERGE_CANDIDATES):
            if entry.key == denial.key and denial.time_ms - entry.time_ms <= MERGE_WINDOW_MS:
                denial.count += entry.count
                denial.number, denial.created_ms = entry.number, entry.created_ms
                self._entries.remove(entry)
                break
        else:
            denial.number = self._next_number
            self._next_number += 1
        self._entries.appendleft(denial)
        while len(self._entries) > max_length:
            self._entries.pop()

    def latest(self, count: int) -> list[AclLogEntry]:
        """Return the newest `count` entries."""
        return list(islice(self._entries, max(0, count)))

    def clear(self) -> None:
        """Remove all entries."""
        self._entries.clear()
