"""TEXT fields: the words of each document, and the documents and frequencies of each word."""

from array import array
from collections import Counter, defaultdict
from functools import cache
from typing import Any, Final

import numpy as np
from pyroaring import BitMap
from Stemmer import Stemmer

from respkv.json.budget import Budget
from respkv.search.index.fields.base import FieldIndex, Loader, as_strings, check_count
from respkv.search.index.fields.terms import SortValues
from respkv.search.index.matching import Context
from respkv.search.index.ordering import Criterion
from respkv.search.index.structures.columns import (
    BYTES_OVERHEAD,
    Array,
    Column,
    Memory,
    ObjectColumn,
)
from respkv.search.index.structures.dictionary import Dictionary
from respkv.search.index.structures.postings import Postings
from respkv.search.query.words import has_separator, lowercase, split_words, stopwords_of
from respkv.search.schema import Field, Schema

# The value to sort by, the words of each value, their frequencies, and the stopwords.
Parsed = tuple[bytes, list[list[bytes]], Counter[bytes], frozenset[bytes]]
_STEMMED_BYTES_MAX: Final = 128
_SORT_PREFIX_BYTES: Final = 7


@cache
def _stemmer(language: str) -> Stemmer:
    return Stemmer(language, 0)


def stem_of(word: bytes, language: str) -> bytes:
    # Escaped punctuation marks an identifier, such as a namespace of LangGraph.
    if len(word) > _STEMMED_BYTES_MAX or has_separator(word):
        return word
    try:
        stem: str = _stemmer(language).stemWord(word.decode())
    except UnicodeDecodeError:
        return word
    return stem.encode() or word


class TextIndex(FieldIndex[Parsed]):
    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self._language = schema.language
        self._stopwords = stopwords_of(schema)
        self.by_stopword = defaultdict[bytes, BitMap](BitMap)
        self.terms = Dictionary(memory)
        self.postings = Postings(memory)
        # `repeats[bit]` has the documents in which that bit of (frequency - 1) is set.
        self.repeats: list[Postings] = []
        self.sequences = ObjectColumn(memory, b"")  # term IDs, with a 0 after each value
        self.lengths = Column(memory, np.uint32)
        self.total_length = 0
        self._stems = Dictionary(memory)
        self._inflections = Postings(memory)  # for each stem, its terms other than itself
        self._sort_strings = Dictionary(memory)  # with SORTABLE
        self._sort_values = SortValues(memory, self._sort_strings)
        self._sort_prefixes = Column(memory, np.int64)  # without

    def parse(self, values: list[Any]) -> Parsed:
        strings = as_strings(values)
        empty = [b""] if "INDEXEMPTY" in self.field.flags else []
        texts = [split_words(string) if string else empty for string in strings]
        frequencies = Counter[bytes]()
        for words in texts:
            frequencies.update(words)
        check_count(len(frequencies))
        stopwords = self._stopwords.intersection(frequencies)
        for word in stopwords:
            frequencies.pop(word)
        return self._sort_value(strings), texts, frequencies, stopwords

    def _sort_value(self, strings: list[bytes]) -> bytes:
        first = strings[0] if strings else b""
        return first if "UNF" in self.field.flags else lowercase(first)

    def add(self, document: int, parsed: Parsed) -> None:
        sort_value, texts, frequencies, stopwords = parsed
        for word in stopwords:
            self.by_stopword[word].add(document)
        terms = {}
        for word, frequency in frequencies.items():
            term = terms[word] = self.terms.find(word) or self._add_term(word)
            self.postings.add(term, document)
            if frequency > 1:
                for postings in self._repeats_of(frequency):
                    postings.add(term, document)
        sequence = array("I")
        for words in texts:
            sequence.extend(filter(None, map(terms.get, words)))
            sequence.append(0)
        self.sequences.set(document, sequence.tobytes())
        self.lengths.set(document, len(sequence) - len(texts))
        self.total_length += len(sequence) - len(texts)
        self._memory.used += _sequence_bytes(len(sequence))
        if "SORTABLE" in self.field.flags:
            self._sort_values.add(document, sort_value)
        else:
            prefix = sort_value[:_SORT_PREFIX_BYTES].ljust(_SORT_PREFIX_BYTES, b"\0")
            self._sort_prefixes.set(document, int.from_bytes(prefix))

    def remove(self, document: int) -> None:
        for documents in self.by_stopword.values():
            documents.discard(document)
        sequence = array("I", self.sequences.get(document))
        for term, frequency in Counter(filter(None, sequence)).items():
            if frequency > 1:
                for postings in self._repeats_of(frequency):
                    postings.remove(term, document)
            if self.postings.remove(term, document):
                self._remove_term(term)
        self.sequences.set(document, b"")
        self.total_length -= self.lengths.values.item(document)
        self._memory.used -= _sequence_bytes(len(sequence))
        if "SORTABLE" in self.field.flags:
            entry = self._sort_values.remove(document)
            if not self._sort_values.is_used(entry):
                self._sort_strings.remove(entry)

    def _repeats_of(self, frequency: int) -> list[Postings]:
        bits = (frequency - 1).bit_length()
        while len(self.repeats) < bits:
            self.repeats.append(Postings(self._memory))
        return [self.repeats[bit] for bit in range(bits) if (frequency - 1) >> bit & 1]

    def _stem(self, word: bytes) -> bytes:
        return word if "NOSTEM" in self.field.flags else stem_of(word, self._language)

    def _add_term(self, word: bytes) -> int:
        term = self.terms.add(word)
        if (stem := self._stem(word)) != word:
            self._inflections.add(self._stems.find(stem) or self._stems.add(stem), term)
        return term

    def _remove_term(self, term: int) -> None:
        word = self.terms.strings.get(term)
        self.terms.remove(term)
        if (stem := self._stem(word)) != word:
            entry = self._stems.find(stem)
            if self._inflections.remove(entry, term):
                self._stems.remove(entry)

    def variants(self, word: bytes, language: str) -> list[int]:
        """Return the terms that equal a query's word, or have the stem that it has in `language`."""
        terms = {self.terms.find(word)}
        if "NOSTEM" not in self.field.flags:
            stem = stem_of(word, language)
            terms.update(self._inflections.members([self._stems.find(stem)]).tolist())
            if self._stem(stem) == stem:
                terms.add(self.terms.find(stem))
        return list(terms - {0})

    def criteria(self, context: Context, load: Loader) -> list[Criterion]:
        if "SORTABLE" in self.field.flags:
            return self._sort_values.criteria()
        budget = Budget()

        def by_whole_text(ids: Array) -> Array:
            context.charge(12_000 * len(ids), "define the field of SORTBY as SORTABLE")
            found = (self.values(load(document), budget) for document in ids.tolist())
            texts = [self._sort_value(as_strings(values)) for values in found]
            ranks = {text: rank for rank, text in enumerate(sorted(texts))}
            return np.array([ranks[text] for text in texts])

        return [self._sort_prefixes.values.take, by_whole_text]


def _sequence_bytes(length: int) -> int:
    return 12 + (BYTES_OVERHEAD + 4 * length if length else 0)
