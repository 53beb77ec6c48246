"""TAG fields."""

from array import array
from functools import partial
from typing import Any, Final

from respkv.data.search.index.fields.base import FieldIndex, FirstValues, Loader, as_strings, paced
from respkv.data.search.index.fields.terms import HasTerm, SortValues
from respkv.data.search.index.matching import Context
from respkv.data.search.index.ordering import Criterion
from respkv.data.search.index.patterns import expand
from respkv.data.search.index.structures.columns import BYTES_OVERHEAD, Array, Memory, ObjectColumn
from respkv.data.search.index.structures.dictionary import Dictionary
from respkv.data.search.index.structures.postings import Postings
from respkv.data.search.query.tree import Tags
from respkv.data.search.query.words import lowercase
from respkv.data.search.schema import Field, Schema

Parsed = tuple[bytes | None, bytes | None, list[bytes]]  # the first value, as sorted, and the tags
# A stage reads a JSON boolean as a number. These first values stand for them, as no JSON has them.
_BOOLEANS: Final = b"\xff0", b"\xff1"


class TagIndex(FieldIndex[Parsed]):
    """Most documents have one tag, which is also their sort value. The others need a list."""

    column_bytes = 4

    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self.terms = Dictionary(memory)
        self.postings = Postings(memory)
        self.sort_values = SortValues(memory, self.terms)
        self._lists: ObjectColumn[bytes | None] = ObjectColumn(memory, None)
        self.list_count = 0
        self._originals = ObjectColumn(memory, b"")  # first values that differ from the sort value
        self._numbers: dict[bytes | None, Any] = {}
        if schema.is_json:
            self._numbers = {text: float(value) for value, text in enumerate(_BOOLEANS)}

    def parse(self, values: list[Any]) -> Parsed:
        if not values:
            return None, None, []
        flags, separator = self.field.flags, self.field.separator
        strings = as_strings([str(each).lower() if type(each) is bool else each for each in values])
        pieces = separator.join(strings).split(separator) if separator else strings
        if separator:
            pieces = list(map(bytes.strip, paced(pieces)))
        keeps_case = "CASESENSITIVE" in flags
        tags = dict.fromkeys(paced(pieces) if keeps_case else map(lowercase, paced(pieces)))
        if "INDEXEMPTY" not in flags:
            tags.pop(b"", None)
        first = strings[0]
        sort_value = first if keeps_case or "UNF" in flags else lowercase(first)
        if type(values[0]) is bool and "SORTABLE" not in flags:
            first = _BOOLEANS[values[0]]
        return first, sort_value, list(tags)

    def add(self, document: int, parsed: Parsed) -> None:
        first, sort_value, tags = parsed
        if first and first != sort_value:
            self._originals.set(document, first)
            self._memory.used += BYTES_OVERHEAD + 8 + len(first)
        entry = self.sort_values.add(document, sort_value)
        if tags == [sort_value]:
            self.postings.add(entry, document)
        elif entry:
            terms = array("I", [self.terms.find(tag) or self.terms.add(tag) for tag in paced(tags)])
            for term in paced(terms):
                self.postings.add(term, document)
            self._lists.set(document, terms.tobytes())
            self.list_count += 1
            self._memory.used += BYTES_OVERHEAD + 8 + 4 * len(terms)

    def remove(self, document: int) -> None:
        entry = self.sort_values.remove(document)
        if not entry:
            return
        if original := self._originals.get(document):
            self._originals.set(document, b"")
            self._memory.used -= BYTES_OVERHEAD + 8 + len(original)
        terms = [entry]
        if self.list_count and (packed := self._lists.get(document)) is not None:
            terms = array("I", packed).tolist()
            self._lists.set(document, None)
            self.list_count -= 1
            self._memory.used -= BYTES_OVERHEAD + 8 + len(packed)
        for term in paced(terms):
            self.postings.remove(term, document)
        for term in paced({entry, *terms}):
            if not self.sort_values.is_used(term) and not self.postings.count([term]):
                self.terms.remove(term)

    def first_values(self, ids: Array) -> FirstValues:
        entries = self.sort_values.by_document.values.take(ids)
        strings, originals = self.terms.strings.copy_of(entries), self._originals.copy_of(ids)
        return partial(_first_values, entries, strings, originals, self._numbers)

    def criteria(self, context: Context, load: Loader) -> list[Criterion]:
        return self.sort_values.criteria()

    def sort_keys(self, context: Context, load: Loader, ids: Array) -> list[Any]:
        return self.sort_values.of(ids)


def _first_values(
    entries: Array,
    strings: FirstValues,
    originals: FirstValues,
    numbers: dict[bytes | None, Any],
    places: Array,
) -> list[Any]:
    found = strings(places)
    for at, original in enumerate(originals(places)):
        if original:
            found[at] = numbers.get(original, original)
    for at in (entries[places] == 0).nonzero()[0].tolist():
        found[at] = None
    return found


class HasTag(HasTerm):
    def __init__(self, context: Context, index: TagIndex, node: Tags) -> None:
        terms: list[int] = []
        for pattern in node.patterns:
            terms += expand(context, index.terms, pattern)
        super().__init__(context, index.postings, terms)
        self._index = index

    def test(self, ids: Array) -> Array:
        if self._index.list_count or not 1 <= len(self._terms) <= 8:
            return super().test(ids)
        self.context.charge(8 * len(ids))
        tags = self._index.sort_values.by_document.values.take(ids)
        matching: Array = tags == self._terms[0]
        for term in self._terms[1:]:
            matching |= tags == term
        return matching
