"""The unit of replication: one log entry holds every command one turn proposed for a partition."""

from typing import Final

COMMANDS: Final = 0  # payload is RESP commands, starting in database 0
NOOP: Final = (
    1  # a new leader's first entry (Raft paper, section 8): no payload, commits older terms
)

CONFIGURATION: Final = 2  # who votes and who learns from this entry on (consensus/configuration.py)

VOID: Final = 3  # payload: the index of an earlier entry that nobody applies

FORWARDED: Final = 4  # commands of a follower's clients; the payload begins with their origin

# What a logged command does is fixed by this number, and so is what the nodes of a cluster write and
# say to each other; see "Semantics" in replica/DESIGN.md. This is the newest that we know.
SEMANTICS: Final = 5
UNTOLD_SEMANTICS: Final = 3  # what a node knows that does not say so: the release before did not
CLOCK_OFFSET_SEMANTICS: Final = 5  # nodes compare their clocks, and leaders log RESPKV.CLOCK


class Entry:
    """One position of a partition's log; `time_ms` is log time, which never falls.

    Its Unix time is `time_ms` plus `Keyspace.clock_offset_ms` once the entry is applied.
    """

    __slots__ = ("index", "kind", "payload", "semantics", "term", "time_ms")

    def __init__(
        self,
        term: int,
        index: int,
        time_ms: int,
        payload: bytes,
        kind: int = COMMANDS,
        semantics: int = SEMANTICS,
    ) -> None:
        self.term = term
        self.index = index
        self.time_ms = time_ms
        self.payload = payload
        self.kind = kind
        self.semantics = semantics

    def without_payload(self) -> "Entry":
        """Return what is applied in the place of an entry that is void: nothing but its time."""
        return Entry(self.term, self.index, self.time_ms, b"", NOOP, self.semantics)

    def __repr__(self) -> str:
        kind = "noop" if self.kind == NOOP else f"{len(self.payload)} bytes"
        if self.kind in (CONFIGURATION, VOID):
            name = "configuration" if self.kind == CONFIGURATION else "without entry"
            kind = f"{name} {self.payload.decode(errors='replace')}"
        return f"Entry({self.term}.{self.index} at {self.time_ms}, {kind})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Entry) and (
            (self.term, self.index, self.time_ms, self.payload, self.kind, self.semantics)
            == (other.term, other.index, other.time_ms, other.payload, other.kind, other.semantics)
        )

    def __hash__(self) -> int:
        return hash((self.term, self.index))
