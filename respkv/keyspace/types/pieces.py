"""The dump of a value in pieces, so that a large one is never in memory as a whole."""

from typing import Final, TypeAlias

# Of a dump: its bytes, or strings for a `Packer`. Adjacent lists of strings are packed as one.
Piece: TypeAlias = bytes | list[bytes]

PIECE_ITEMS: Final = 2_048  # packing them takes under a millisecond
PIECE_BYTES: Final = 256 << 10
