"""Copy-on-write views, from which a checkpoint dumps a value in steps while commands change it.

A view is read once, and releases what it has read. Its owner calls `will_change` before each change.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, Generic, TypeAlias, TypeVar

from respkv.keyspace.strings.packed import Packer

Part = TypeVar("Part")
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


class FrozenColumns:
    """Parallel columns. Rows may be appended without notice."""

    def __init__(self, head: bytes, columns: list[Column]) -> None:
        self._head = head
        self._columns = columns
        self._count = len(columns[0])
        # For each column and each of its unread pieces, the replaced items by offset
        pieces = range(-(-self._count // PIECE_ITEMS))
        self._replaced: list[dict[int, dict[int, Any]]] = [
            {number: {} for number in pieces} for _ in columns
        ]

    def will_change(self, position: int) -> None:
        """Keep a row that is about to be overwritten or removed."""
        if position < self._count:
            number, offset = divmod(position, PIECE_ITEMS)
            for at, unread in enumerate(self._replaced):
                replaced = unread.get(number)
                if replaced is not None and offset not in replaced:
                    replaced[offset] = self._columns[at][position]

    def pieces(self) -> Iterator[Piece]:
        """Yield what `dump_columns` would have returned."""
        yield self._head
        for column, unread in zip(self._columns, self._replaced, strict=True):
            for start in range(0, self._count, PIECE_ITEMS):
                size = min(PIECE_ITEMS, self._count - start)
                piece, replaced = column[start : start + size], unread.pop(start // PIECE_ITEMS)
                piece.extend([replaced[offset] for offset in range(len(piece), size)])
                for offset, item in replaced.items():
                    piece[offset] = item
                yield piece if isinstance(piece, list) else piece.tobytes()


class FrozenParts(Generic[Part]):
    """A sequence of small mutable objects. They may be added and removed without notice."""

    def __init__(self, parts: list[Part], copy: Callable[[Part], Part]) -> None:
        self._unread = dict(zip(map(id, reversed(parts)), reversed(parts), strict=True))
        self._copy = copy

    def will_change(self, part: Part) -> None:
        """Keep the content of a part."""
        if self._unread.get(id(part)) is part:
            self._unread[id(part)] = self._copy(part)

    def read(self) -> Iterator[Part]:
        """Yield the parts in order. Each may change once the caller's step has ended."""
        while self._unread:
            yield self._unread.popitem()[1]


def joined(fragments: Iterable[bytes]) -> Iterator[bytes]:
    """Join fragments, each of which takes microseconds to produce, into pieces."""
    batch: list[bytes] = []
    size = 0
    for fragment in fragments:
        batch.append(fragment)
        size += len(fragment)
        if size >= PIECE_BYTES or len(batch) >= PIECE_ITEMS // 8:
            yield b"".join(batch)
            batch, size = [], 0
    yield b"".join(batch)
