"""How far `respkv import` has written into one partition; see `respkv/tools/migration/DESIGN.md`."""

from typing import Final

from respkv.data.keyspace.positions.restore import TEMPORARY_PREFIX
from respkv.data.keyspace.strings.packed import (
    pack_counted,
    pack_items,
    unpack_counted,
    unpack_items,
)

# Appended to a position that no longer describes the data, so that no batch matches it
FAILED: Final = b"\nfailed"  # a batch was applied only in part
EVICTED: Final = b"\nevicted"
REOPENED: Final = b"reopened"  # the outcome of a partition that ended while others did not
TOOL_NAME: Final = b"respkv-import"  # of a connection that may change functions and indexes
# The policies of OPEN. Before `READ_ONLY_IMPORT_SEMANTICS`, REPORT only counts clients' writes. The
# count is in snapshots, so a replay must still arrive at it.
REPORT: Final = b"report"
REFUSE: Final = b"refuse"


class Imports:
    """The position of each source, by name. Only the tool interprets names and positions."""

    def __init__(self) -> None:
        self.positions: dict[bytes, bytes] = {}
        self.outcome = b""  # how the last import ended, for a tool that still follows its source
        self.write_policy = b""  # REPORT or REFUSE; empty if no import was opened with one
        self.client_writes = 0
        self.written_key = b""  # by the last of them

    def is_open(self) -> bool:
        """Return whether an import is unfinished.

        Nothing is deleted for having expired then: the source may have extended the deadline with
        a command that has not arrived yet.
        """
        return bool(self.positions)

    def note_client_write(self, key: bytes) -> None:
        """Record a change that no batch has made. An eviction has its own mark."""
        has_evicted = any([each.endswith(EVICTED) for each in self.positions.values()])
        if not (has_evicted or key.startswith(TEMPORARY_PREFIX)):
            self.client_writes += 1
            self.written_key = key

    def is_used(self) -> bool:
        """Return whether there is anything to store."""
        return bool(self.positions or self.outcome)

    def note_eviction(self) -> None:
        """Record that imported keys may be gone."""
        for name, position in self.positions.items():
            self.positions[name] = position.removesuffix(EVICTED) + EVICTED

    def dump(self) -> bytes:
        """Return the snapshot chunk: I, a count u32, then the outcome, names and positions.

        With a write policy, three more items follow: the policy, the writes, and their last key.
        """
        chunk = self.dump_positions()
        if self.write_policy:
            chunk += pack_items([self.write_policy, b"%d" % self.client_writes, self.written_key])
        return chunk

    def dump_positions(self) -> bytes:
        """Return the part of the chunk that the tools of every release can read."""
        items = [self.outcome, *[word for pair in self.positions.items() for word in pair]]
        return b"I" + pack_counted(items)

    def load(self, chunk: bytes) -> None:
        """Adopt the state that `dump` or `dump_positions` returned."""
        self.outcome, *words = unpack_counted(chunk, 1)
        self.positions = dict(zip(words[::2], words[1::2], strict=True))
        if (end := len(self.dump_positions())) < len(chunk):
            self.write_policy, writes, self.written_key = unpack_items(chunk, end, 3)
            self.client_writes = int(writes)
