"""The dump of a value in pieces, so that a large one is never in memory as a whole."""

from array import array
from collections.abc import Iterator
from typing import Any, Final, TypeAlias

from respkv.keyspace.strings.packed import Packer

# Of a dump: its bytes, or strings for a `Packer`. Adjacent lists of strings are packed as one.
Piece: TypeAlias = bytes | list[bytes]
Column: TypeAlias = "list[bytes] | array[Any]"

PIECE_ITEMS: Final = 2_048  # packing them takes under a millisecond
PIECE_BYTES: Final = 256 << 10


def dump_columns(head: bytes, columns: list[Column], packer: Packer) -> bytes:
    """Return the dump of parallel columns, of which those with strings are adjacent."""
    strings: list[bytes] = []
    tail = b""
    for column in columns:
        if isinstance(column, list):
            strings = strings + column if strings else column
        elif strings:
            tail += column.tobytes()
        else:
            head += column.tobytes()
    return b"".join((head, packer.pack(strings), tail))


def column_pieces(head: bytes, columns: list[Column]) -> Iterator[Piece]:
    """Yield what `dump_columns` would return."""
    yield head
    for column in columns:
        for start in range(0, len(column), PIECE_ITEMS):
            piece = column[start : start + PIECE_ITEMS]
            yield piece if isinstance(piece, list) else piece.tobytes()
