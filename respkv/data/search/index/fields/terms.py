"""What TAG and TEXT fields share: terms with posting lists, and strings to sort by."""

import numpy as np
from mypy_extensions import mypyc_attr

from respkv.data.search.index.matching import Condition, Context
from respkv.data.search.index.ordering import Criterion
from respkv.data.search.index.structures.columns import Array, Column, Memory
from respkv.data.search.index.structures.dictionary import Dictionary
from respkv.data.search.index.structures.postings import Postings


@mypyc_attr(serializable=True)
class SortValues:
    """One string for each document, stored once in a dictionary that may also hold terms."""

    def __init__(self, memory: Memory, strings: Dictionary) -> None:
        self._strings = strings
        self.by_document = Column(memory, np.uint32)
        self._uses = Column(memory, np.uint32)

    def is_used(self, entry: int) -> bool:
        return entry < len(self._uses.values) and self._uses.values.item(entry) > 0

    def add(self, document: int, value: bytes | None) -> int:
        """Set a document's string, and return its ID, or 0 for none."""
        entry = 0 if value is None else self._strings.find(value) or self._strings.add(value)
        self.by_document.set(document, entry)
        self._uses.set(entry, self._uses.values.item(entry) + 1 if self.is_used(entry) else 1)
        return entry

    def remove(self, document: int) -> int:
        """Return the ID of a document's string, which the caller removes if it is now unused."""
        entry: int = self.by_document.values.item(document)
        self._uses.values[entry] -= 1
        return entry

    def of(self, ids: Array) -> list[bytes]:
        """Return the strings of documents that have one."""
        return self._strings.strings.take(self.by_document.values.take(ids).tolist())

    def criteria(self) -> list[Criterion]:
        entries = self.by_document.values
        return [
            lambda ids: self._strings.coarse_ranks(entries.take(ids)),
            lambda ids: self._strings.exact_ranks(entries.take(ids)),
        ]


class HasTerm(Condition):
    """Matches the documents that have any of some terms."""

    def __init__(self, context: Context, postings: Postings, terms: list[int]) -> None:
        self.context, self._postings, self._terms = context, postings, terms
        self.size = postings.count(terms)

    def matches(self) -> Array:
        ids = self.context.read(self._postings, self._terms)
        return self.context.distinct(ids) if len(self._terms) > 1 else ids

    def test(self, ids: Array) -> Array:
        return self.context.contains(self.context.read(self._postings, self._terms, ids), ids)
