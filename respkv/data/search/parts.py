"""What a client's node asks of each partition for an FT command, and what it gets.

These structures are part of the peer protocol, as MessagePack. A reader skips unknown fields.
"""

from collections.abc import Iterator
from typing import Any, Final

from msgspec import Struct
from msgspec.msgpack import Decoder, Encoder

from respkv.base.steps import Steps
from respkv.data.keyspace.snapshots.database_view import DatabaseView

PAGE_BYTES: Final = 256 << 10  # of hits, after which a message is full

# A match: its key, KNN distance, raw score, value to sort by, and its fields or its row. Each but
# the key may be None.
Hit = list[Any]


class Statistics(Struct):
    """All that a score takes from other documents."""

    documents: int
    length: int  # of their texts, in words
    matches: list[int]  # of each word of the query


class Figures(Struct):
    """What FT.INFO counts. The fraction is None if the index does not fit into memory."""

    documents: int
    last_id: int
    terms: int
    size: int
    fraction_indexed: float | None
    failures: int
    failure: tuple[bytes, bytes] | None  # a key, and why it is left out


class PartRequest(Struct, omit_defaults=True):
    """It is sent with the client's command."""

    partition: int = 0
    user: bytes = b""
    limited_user: bytes = b""  # the same, unless it has no restrictions
    may_wait: bool = True  # the caller asks again if the index is not ready
    definition: list[bytes] | None = None  # of an earlier pass; with another, nothing is done
    statistics: Statistics | None = None  # of all partitions
    loaded: list[bytes] | None = None  # the only keys whose fields are wanted
    loads_all: bool = False  # even if most hits precede the page
    position: list[int] = []


class Part(Struct, omit_defaults=True):
    """A partition's answer. While it has a `position`, further ones add to its `chunks`."""

    error: bytes = b""
    wait_ms: int = 0  # the index is not ready, and a search may wait this long for it
    definition: list[bytes] | None = None  # empty if there is no such index; None if nothing ran
    splits: int = 0  # `SplitState.partitions` when it ran
    listed: list[list[bytes]] = []
    figures: Figures | None = None
    statistics: Statistics | None = None  # instead of hits, if the query needs those of all
    total: int = 0
    top_score: float = 0.0  # only for BM25STD.NORM
    chunks: list[bytes] = []
    position: list[int] = []


pack: Final = Encoder().encode
unpack_request: Final = Decoder(PartRequest).decode
unpack_part: Final = Decoder(Part).decode
_unpack_hits: Final = Decoder().decode


class Hits:
    """A partition's hits in their order. No later write affects them."""

    def __init__(self, batches: Iterator[list[Hit]], view: DatabaseView[Any] | None = None) -> None:
        self.has_more = True
        self._batches, self._view = batches, view

    def next_chunks(self) -> Steps[list[bytes]]:
        """Return the chunks of one message."""
        chunks, size = [], 0
        for batch in self._batches:
            if batch:
                chunks.append(pack(batch))
                if (size := size + len(chunks[-1])) >= PAGE_BYTES:
                    return chunks
            yield 0 if self._view is None else self._view.next_step()
        self.has_more = False
        return chunks


def hits_of(part: Part) -> Iterator[Hit]:
    """Yield the hits of a complete part, and free its chunks on the way."""
    chunks, part.chunks = part.chunks[::-1], []
    while chunks:
        yield from _unpack_hits(chunks.pop())


def summed_statistics(parts: list[Part]) -> Statistics | None:
    """Return the statistics of all partitions; None if the parts have hits instead."""
    found = [part.statistics for part in parts if part.statistics is not None]
    if not found:
        return None
    return Statistics(
        sum([each.documents for each in found]),
        sum([each.length for each in found]),
        list(map(sum, zip(*[each.matches for each in found], strict=True))),
    )


def summed_figures(parts: list[Part]) -> Figures:
    """Return the figures of all partitions."""
    found = [part.figures for part in parts if part.figures is not None]
    fractions = [each.fraction_indexed for each in found if each.fraction_indexed is not None]
    return Figures(
        sum([each.documents for each in found]),
        sum([each.last_id for each in found]),
        sum([each.terms for each in found]),
        sum([each.size for each in found]),
        sum(fractions) / len(found) if len(fractions) == len(found) else None,
        sum([each.failures for each in found]),
        next((each.failure for each in found if each.failure), None),
    )
