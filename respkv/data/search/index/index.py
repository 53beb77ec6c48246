"""One search index, as the server uses it. It knows no keyspace, node or clock."""

import sys
from typing import Final

from mypy_extensions import mypyc_attr
from pyroaring import BitMap

from respkv.base.errors import CommandError
from respkv.data.scripts.preemption import checkpoint
from respkv.data.search.aggregation.hybrid import Hybrid
from respkv.data.search.aggregation.request import Aggregation
from respkv.data.search.aggregation.rows import Rows
from respkv.data.search.documents import Load, Source
from respkv.data.search.index.aggregate import Aggregate
from respkv.data.search.index.documents import Documents
from respkv.data.search.index.fields.text import TextIndex
from respkv.data.search.index.fusion import Fusion
from respkv.data.search.index.hits import find_hits
from respkv.data.search.index.info import describe, figures_of
from respkv.data.search.index.search import Search
from respkv.data.search.index.structures.columns import Memory
from respkv.data.search.parts import Figures, Hits, Part, PartRequest
from respkv.data.search.query.request import Request
from respkv.data.search.query.words import stopwords_of
from respkv.data.search.schema import Schema
from respkv.data.wire.reply import Reply

_EMPTY_FIELD_BYTES: Final = 12_000
_PARSERS: Final = {b"FT.SEARCH": Request, b"FT.AGGREGATE": Aggregation, b"FT.HYBRID": Hybrid}


@mypyc_attr(serializable=True)
class Index:
    def __init__(self, name: bytes, schema: Schema) -> None:
        self.name = name
        self.schema = schema  # of queries; FT.ALTER may add fields that the documents lack
        self._stopwords = stopwords_of(schema)
        self._memory = Memory()
        self._documents = Documents(schema, self._memory)
        self._unconfirmed: BitMap | None = None  # see `begin_confirming`
        self._corrected = 0

    def __len__(self) -> int:
        return len(self._documents.ids)

    def put(self, key: bytes, source: Source) -> None:
        """Add or replace a document. One that cannot be indexed is left out, and counted."""
        self._documents.put(key, source)

    def put_all(self, documents: list[tuple[bytes, Source]]) -> None:
        """Put documents during a build."""
        for key, source in documents:
            has_changed = self._documents.put(key, source)
            if self._unconfirmed is not None:
                self._unconfirmed.discard(self._documents.keys.find(key))
                if has_changed:
                    self._corrected += 1
                    checkpoint()

    def remove(self, key: bytes) -> None:
        """Remove a document, if it is present."""
        self._documents.remove(key)

    def can_answer(self, argv: list[bytes]) -> bool:
        """Return whether it has all fields that a call of FT.SEARCH, FT.AGGREGATE or FT.HYBRID needs."""
        parse = _PARSERS[argv[0].upper()]
        try:
            needed = parse(argv[2:], self.schema, self._stopwords).needed_fields()
        except CommandError:  # which is the answer
            return True
        return needed <= self._documents.fields.keys()

    def search(self, arguments: list[bytes], load: Load) -> Reply:
        """Answer FT.SEARCH. The reply keeps what `load` returns, which must not change later."""
        request = Request(arguments, self.schema, self._stopwords)
        return Search(self._documents, request, load).reply()

    def aggregate(self, arguments: list[bytes], load: Load) -> tuple[Aggregation, Rows]:
        """Parse FT.AGGREGATE, and return the rows that enter its pipeline."""
        request = Aggregation(arguments, self.schema, self._stopwords)
        return request, Aggregate(self._documents, request, load).rows()

    def hybrid(self, arguments: list[bytes], load: Load) -> tuple[Aggregation, Rows]:
        """Likewise for FT.HYBRID."""
        request = Hybrid(arguments, self.schema, self._stopwords)
        return request, Fusion(self._documents, request, load).rows()

    def hits(self, argv: list[bytes], load: Load, request: PartRequest, part: Part) -> Hits | None:
        """Fill in a partition's part of any of those three commands; see `find_hits`."""
        query = _PARSERS[argv[0].upper()](argv[2:], self.schema, self._stopwords)
        return find_hits(self._documents, query, load, request, part)

    def begin_build(self, scratch_bytes: int = sys.maxsize) -> None:
        """Index in batches. Until `end_build`, each key is put at most once, and none is searched.

        `scratch_bytes` bounds the memory that the batches take.
        """
        texts = self._texts()
        for index in texts:
            index.begin_batches(scratch_bytes // len(texts))

    def begin_confirming(self) -> None:
        """Begin the build of a saved index. `end_build` removes each document that was not put."""
        documents = self._documents
        self._unconfirmed, self._corrected = documents.ids.copy(), 0
        documents.marks.values.fill(False)  # a search may have run while it was saved
        while documents.failures:
            documents.failures.discard(documents.failures.example()[0])

    def end_build(self) -> int:
        """Return in how many documents a saved index has differed."""
        for index in self._texts():
            index.end_batches()
        unconfirmed, self._unconfirmed = self._unconfirmed or BitMap(), None
        for document in unconfirmed & self._documents.ids:
            self.remove(self._documents.keys.strings.get(document))
            self._corrected += 1
            checkpoint()
        return self._corrected

    def _texts(self) -> list[TextIndex]:
        return [each for each in self._documents.fields.values() if isinstance(each, TextIndex)]

    def info(self, fraction_indexed: float | None, cursors: int) -> Reply:
        """Answer FT.INFO. The fraction is None if the index does not fit into memory."""
        return describe(self.name, self.schema, self.figures(fraction_indexed), cursors)

    def figures(self, fraction_indexed: float | None) -> Figures:
        """Return what FT.INFO counts."""
        return figures_of(self._documents, self.memory_bytes(), fraction_indexed)

    def memory_bytes(self) -> int:
        """Estimate the memory in use, without space that removed documents left for reuse."""
        return self._memory.used + _EMPTY_FIELD_BYTES * (1 + len(self.schema.fields))

    def mean_document_bytes(self) -> int:
        """Estimate the memory that removing a document frees."""
        return self._memory.used // max(1, len(self._documents.ids))

    def free_some(self) -> bool:
        """Free part of an index that is no longer used; return whether more is left."""
        if self._documents.fields:
            for index in self._texts():
                index.end_batches(keeps=False)  # a batch refers to its field
            self._documents = Documents(Schema(), Memory())
        return self._memory.free_some()
