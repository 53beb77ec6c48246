"""How far `respkv import` has written into one partition; see `respkv/migration/DESIGN.md`."""

from typing import Final

from respkv.keyspace.strings.packed import pack_items, unpack_items

# Appended to a position that no longer describes the data, so that no batch matches it
FAILED: Final = b"\nfailed"  # a batch was applied only in part
EVICTED: Final = b"\nevicted"


class Imports:
    """The position of each source, by name. Only the tool interprets names and positions.

    An import is open while there is a position. Nothing is deleted for having expired then: the
    source may have extended the deadline with a command that has not arrived yet.
    """

    def __init__(self) -> None:
        self.positions: dict[bytes, bytes] = {}
        self.outcome = b""  # how the last import ended, for a tool that still follows its source

    def is_used(self) -> bool:
        """Return whether there is anything to store."""
        return bool(self.positions or self.outcome)

    def note_eviction(self) -> None:
        """Record that imported keys may be gone."""
        for name, position in self.positions.items():
            self.positions[name] = position.removesuffix(EVICTED) + EVICTED

    def dump(self) -> bytes:
        """Return the snapshot chunk: I, a count u32, then the outcome, names and positions."""
        items = [self.outcome, *[word for pair in self.positions.items() for word in pair]]
        return b"I" + len(items).to_bytes(4, "little") + pack_items(items)

    def load(self, chunk: bytes) -> None:
        """Adopt the state that `dump` returned."""
        self.outcome, *words = unpack_items(chunk, 5, int.from_bytes(chunk[1:5], "little"))
        self.positions = dict(zip(words[::2], words[1::2], strict=True))
