"""The Raft log entry, which holds all commands that one turn proposed for a partition."""

from typing import Final

from mypy_extensions import mypyc_attr

from respkv.base.semantics import SEMANTICS

COMMANDS: Final = 0  # payload is RESP commands, starting in database 0
# A new leader's empty first entry, which commits older terms (Raft paper, 8). With the index of an
# earlier entry as its payload, it is a request for consent to a VOID.
NOOP: Final = 1

CONFIGURATION: Final = 2  # a membership change (consensus/configuration.py)

VOID: Final = 3  # payload: the index of an earlier entry that every replica must skip

FORWARDED: Final = 4  # commands forwarded by a follower; the payload starts with their origin


@mypyc_attr(acyclic=True)
class Entry:
    """One entry of a partition's log; `time_ms` is its log time, which never decreases.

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

    @property
    def is_void_request(self) -> bool:
        """Whether this entry asks for consent to skip the entry that its payload names."""
        return self.kind == NOOP and len(self.payload) > 0

    def without_payload(self) -> Entry:
        """Return the no-op applied in place of a voided entry, which only advances log time."""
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
