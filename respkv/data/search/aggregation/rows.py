"""Rows, which pass through a pipeline in chunks. Making a chunk is one step of the event loop."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from respkv.data.search.aggregation.values import Value, size_of_value
from respkv.data.search.arguments import invalid
from respkv.data.search.documents import View

CHUNK_ROWS: Final = 256
HELD_BYTES_MAX: Final = 512 << 20

Row = dict[bytes, Value]  # without the fields that its document lacks; None is null
Chunks = Iterator[list[Row]]  # a chunk may be empty; a stage yields at least one for each it gets
Columns = tuple[int, dict[bytes, list[Value]]]  # the number of rows in a chunk, and their fields


@dataclass
class Rows:
    """The input of a pipeline. `is_long`: other clients must be served while it runs."""

    chunks: Chunks
    columns: Iterator[Columns] | None  # a cheaper form of the same, if no document is loaded
    count: int
    size: int  # of what was copied from the index, in bytes
    is_long: bool
    can_wait: bool  # it holds no documents or files, so an idle cursor may keep it
    view: View | None


class Held:
    """Counts the memory of what a stage keeps."""

    def __init__(self) -> None:
        self.size = 0

    def add(self, size: int) -> None:
        self.size += size
        if self.size > HELD_BYTES_MAX:
            raise invalid(
                "an aggregation may hold at most 512 MiB; select fewer documents or fields"
            )

    def add_rows(self, rows: list[Row]) -> None:
        self.add(sum(map(size_of_row, rows)))


def size_of_row(row: Row) -> int:
    return 200 + sum([size_of_value(value) for value in row.values()])
