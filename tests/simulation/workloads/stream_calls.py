"""Records of the clients' calls on a stream and its consumer group, with their results."""

from dataclasses import dataclass, field

from tests.simulation.checkers.observed import Observed

EntryId = tuple[int, int]
NO_ID = (0, 0)
RELEASED = b"(released)"  # stands for the owner of an entry after XNACK


@dataclass(slots=True)
class Entry:
    """A stream entry; `token` is unique."""

    id: EntryId
    token: bytes


@dataclass(slots=True, eq=False)
class Add(Observed):
    """XADD with a generated id, once or several times in a transaction.

    With `is_repeated`, another idempotent call has the same tokens, and either may have added them.
    """

    is_repeated: bool = field(default=False, kw_only=True)
    tokens: list[bytes] = field(kw_only=True)
    ids: list[EntryId] = field(default_factory=list, kw_only=True)


@dataclass(slots=True, eq=False)
class Read(Observed):
    """XRANGE or XREAD of at most `limit` entries after an id; None stands for `$`."""

    after: EntryId | None = field(default=NO_ID, kw_only=True)
    limit: int = field(default=1 << 30, kw_only=True)
    entries: list[Entry] = field(default_factory=list, kw_only=True)


@dataclass(slots=True, eq=False)
class Delivery(Observed):
    """XREADGROUP of entries that were never delivered to the group (`>`).

    With CLAIM, `claimed` has the pending entries that it took too.
    """

    claimed: list[Entry] | None = field(default=None, kw_only=True)
    consumer: bytes = field(kw_only=True)
    entries: list[Entry] = field(default_factory=list, kw_only=True)


@dataclass(slots=True, eq=False)
class Claim(Observed):
    """XCLAIM of `ids`, or XAUTOCLAIM from `start`; `entries` are those that it claimed.

    `surely` means that every pending entry was idle long enough. XAUTOCLAIM has scanned all entries
    before `cursor`, or all entries if that is None.
    """

    consumer: bytes = field(kw_only=True)
    surely: bool = field(default=True, kw_only=True)
    ids: list[EntryId] = field(default_factory=list, kw_only=True)
    start: EntryId = field(default=NO_ID, kw_only=True)
    cursor: EntryId | None = field(default=None, kw_only=True)
    entries: list[Entry] = field(default_factory=list, kw_only=True)

    def covers(self, entry_id: EntryId) -> bool:
        """Return whether the call's arguments cover an entry."""
        return entry_id in self.ids if self.ids else entry_id >= self.start

    def result(self, entry_id: EntryId) -> bool | None:
        """Return whether the call claimed a pending entry, or None if its reply says nothing."""
        if any(entry.id == entry_id for entry in self.entries):
            return True
        scanned = self.covers(entry_id) and (self.cursor is None or entry_id < self.cursor)
        return False if self.known and self.surely and scanned else None


@dataclass(slots=True, eq=False)
class OwnEntries(Observed):
    """XREADGROUP of a consumer's own pending entries."""

    consumer: bytes = field(kw_only=True)
    entries: list[Entry] = field(default_factory=list, kw_only=True)


@dataclass(slots=True, eq=False)
class Acknowledgement(Observed):
    """XACK of entries, one by one in a transaction; `done` says which were still pending.

    If it `releases` them, the command is XNACK.
    """

    releases: bool = field(default=False, kw_only=True)
    ids: list[EntryId] = field(kw_only=True)
    done: list[bool] = field(default_factory=list, kw_only=True)


@dataclass(slots=True)
class Stream:
    """The final entries of a stream, and its group's state; `pending` maps id → consumer."""

    entries: list[Entry]
    last_delivered: EntryId
    pending: dict[EntryId, bytes]
