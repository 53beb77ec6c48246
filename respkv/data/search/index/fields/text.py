"""TEXT fields: the words of each document, and the documents and frequencies of each word."""

import re
from array import array
from collections import Counter, defaultdict
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final

import numpy as np
from pyroaring import BitMap
from Stemmer import Stemmer

from respkv.data.modules.json.budget import Budget
from respkv.data.scripts.preemption import checkpoint
from respkv.data.search.index.fields.base import PACED_ITEMS, FieldIndex, Loader, as_strings, paced
from respkv.data.search.index.fields.terms import SortValues
from respkv.data.search.index.matching import Context
from respkv.data.search.index.ordering import Criterion
from respkv.data.search.index.structures.columns import (
    BYTES_OVERHEAD,
    Array,
    Column,
    Memory,
    ObjectColumn,
)
from respkv.data.search.index.structures.dictionary import Dictionary
from respkv.data.search.index.structures.postings import Postings
from respkv.data.search.query.words import has_separator, lowercase, split_words, stopwords_of
from respkv.data.search.schema import Field, Schema

Parsed = tuple[bytes, list[list[bytes]]]  # the value to sort by, and the words of each value
_BATCH_WORDS: Final = 1 << 19  # sorting this many takes about ten milliseconds
_BATCHED_WORD_BYTES: Final = 200  # while a batch of new words is added
_SPLIT_BYTES: Final = 64 << 10
_UNESCAPED_BREAK: Final = re.compile(rb"(?<!\\)[\s,.;]")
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


def _words_of(text: bytes) -> list[bytes]:
    words: list[bytes] = []
    start = 0
    while found := _UNESCAPED_BREAK.search(text, start + _SPLIT_BYTES):
        words += split_words(text[start : found.end()])
        start = found.end()
        checkpoint()
    words += split_words(text[start:])
    return words


class _TermIds(dict[bytes, int]):
    """Remembers the terms of words; a stopword has 0."""

    def __init__(self, term_of: Callable[[bytes], int]) -> None:
        self._term_of = term_of

    def __missing__(self, word: bytes) -> int:
        term = self[word] = self._term_of(word)
        return term


class _Batch:
    """The documents whose postings have yet to be added, and all their terms."""

    def __init__(self, terms: _TermIds) -> None:
        self.terms = terms
        self.documents, self.sizes, self.words = array("I"), array("i"), array("I")

    def add(self, document: int, sequence: array[int]) -> None:
        self.documents.append(document)
        self.sizes.append(len(sequence))
        self.words += sequence


def _runs(values: Array) -> tuple[Array, Array]:
    """Return where each run of equal values begins, and its length."""
    firsts = np.flatnonzero(np.concatenate([[True][: len(values)], values[1:] != values[:-1]]))
    return firsts, np.diff(firsts, append=len(values))


def _extend(postings: Postings, terms: Array, documents: Array) -> None:
    firsts, counts = _runs(terms)
    packed = documents.tobytes()
    spans = zip(terms[firsts].tolist(), (4 * firsts).tolist(), (4 * counts).tolist(), strict=True)
    for number, (term, start, size) in enumerate(spans, 1):
        postings.extend(term, packed[start : start + size])
        if number % PACED_ITEMS == 0:
            checkpoint()


class TextIndex(FieldIndex[Parsed]):
    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self._language = schema.language
        self._stopwords = stopwords_of(schema)
        self.by_stopword: defaultdict[bytes, BitMap] = defaultdict(BitMap)
        self.terms = Dictionary(memory)
        self.postings = Postings(memory)
        # `repeats[bit]` has the documents in which that bit of (frequency - 1) is set.
        self.repeats: list[Postings] = []
        self.sequences = ObjectColumn(memory, b"")  # term IDs, with a 0 after each value
        self.lengths = Column(memory, np.uint32)
        self.top_frequencies = Column(memory, np.uint32)  # of each document's most frequent word
        self.total_length = 0
        self._batch: _Batch | None = None
        self._batch_words = _BATCH_WORDS
        self._stems = Dictionary(memory)
        self._inflections = Postings(memory)  # for each stem, its terms other than itself
        self._sort_strings = Dictionary(memory)  # with SORTABLE
        self._sort_values = SortValues(memory, self._sort_strings)
        self._sort_prefixes = Column(memory, np.int64)  # without

    def parse(self, values: list[Any]) -> Parsed:
        strings = as_strings(values)
        empty = [b""] if "INDEXEMPTY" in self.field.flags else []
        texts = [_words_of(string) if string else empty for string in paced(strings)]
        return self._sort_value(strings), texts

    def _sort_value(self, strings: list[bytes]) -> bytes:
        first = strings[0] if strings else b""
        return first if "UNF" in self.field.flags else lowercase(first)

    def add(self, document: int, parsed: Parsed) -> None:
        sort_value, texts = parsed
        batch = self._batch if sum(map(len, texts)) < self._batch_words else None
        terms = _TermIds(self._term_of) if batch is None else batch.terms
        sequence = array("I")
        for words in paced(texts):
            ids = [terms[word] for word in paced(words)]
            if not all(ids):
                for word in self._stopwords.intersection(paced(words)):
                    self.by_stopword[word].add(document)
                ids = list(filter(None, ids))
            sequence.fromlist(ids)
            sequence.append(0)
        if batch is None:
            self._add_postings(document, sequence)
        else:
            batch.add(document, sequence)
            if len(batch.words) > self._batch_words:
                self._add_batch(batch)
                self._batch = _Batch(
                    terms if len(terms) < self._batch_words else _TermIds(self._term_of)
                )
        self.sequences.set(document, sequence.tobytes())
        self.lengths.set(document, len(sequence) - len(texts))
        self.total_length += len(sequence) - len(texts)
        self._memory.used += _sequence_bytes(len(sequence))
        if "SORTABLE" in self.field.flags:
            self._sort_values.add(document, sort_value)
        else:
            prefix = sort_value[:_SORT_PREFIX_BYTES].ljust(_SORT_PREFIX_BYTES, b"\0")
            self._sort_prefixes.set(document, int.from_bytes(prefix))

    def _term_of(self, word: bytes) -> int:
        return 0 if word in self._stopwords else self.terms.find(word) or self._add_term(word)

    def _add_postings(self, document: int, sequence: array[int]) -> None:
        frequencies = Counter(filter(None, paced(sequence)))
        self.top_frequencies.set(document, max(frequencies.values(), default=0))
        for term, frequency in paced(frequencies.items()):
            self.postings.add(term, document)
            if frequency > 1:
                for postings in self._repeats_of(frequency):
                    postings.add(term, document)

    def begin_batches(self, scratch_bytes: int) -> None:
        """Add postings many at a time. Until `end_batches`, documents are only added."""
        self._batch_words = min(scratch_bytes // _BATCHED_WORD_BYTES, _BATCH_WORDS)
        self._batch = _Batch(_TermIds(self._term_of))

    def end_batches(self, keeps: bool = True) -> None:
        batch, self._batch = self._batch, None
        if batch is not None and keeps:
            self._add_batch(batch)

    def _add_batch(self, batch: _Batch) -> None:
        if not batch.documents:
            return
        self.top_frequencies.set(batch.documents[-1], 0)  # makes room, as IDs ascend in a build
        words = np.frombuffer(batch.words, np.uint32)
        pairs = words.astype(np.uint64) << 32 | np.repeat(np.array(batch.documents), batch.sizes)
        pairs = np.sort(pairs[words != 0])
        checkpoint()
        firsts, frequencies = _runs(pairs)
        terms, documents = pairs[firsts] >> 32, pairs[firsts].astype(np.uint32)
        np.maximum.at(self.top_frequencies.values, documents, frequencies.astype(np.uint32))
        checkpoint()
        _extend(self.postings, terms, documents)
        bits = int(frequencies.max(initial=1) - 1).bit_length()
        for bit, postings in enumerate(self._repeats_of(1 << bits)):
            has_bit = (frequencies - 1) >> bit & 1 != 0
            _extend(postings, terms[has_bit], documents[has_bit])

    def remove(self, document: int) -> None:
        for documents in self.by_stopword.values():
            documents.discard(document)
        sequence = array("I", self.sequences.get(document))
        for term, frequency in paced(Counter(filter(None, paced(sequence))).items()):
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
            if entry := self._stems.find(stem):
                terms.update(self._inflections.members([entry]).tolist())
            if stem != word and self._stem(stem) == stem:
                terms.add(self.terms.find(stem))
        return [term for term in terms if term]

    def criteria(self, context: Context, load: Loader) -> list[Criterion]:
        if "SORTABLE" in self.field.flags:
            return self._sort_values.criteria()
        return [self._sort_prefixes.values.take, partial(self._text_ranks, context, load, Budget())]

    def sort_keys(self, context: Context, load: Loader, ids: Array) -> list[Any]:
        if "SORTABLE" in self.field.flags:
            return self._sort_values.of(ids)
        return self._loaded_texts(context, load, Budget(), ids)

    def _loaded_texts(
        self, context: Context, load: Loader, budget: Budget, ids: Array
    ) -> list[bytes]:
        context.charge(12_000 * len(ids), "define the field of SORTBY as SORTABLE")
        return [
            self._sort_value(as_strings(self.flattened(self.selected(load(at), budget))))
            for at in ids.tolist()
        ]

    def _text_ranks(self, context: Context, load: Loader, budget: Budget, ids: Array) -> Array:
        texts = self._loaded_texts(context, load, budget, ids)
        ranks = {text: rank for rank, text in enumerate(sorted(texts))}
        return np.array([ranks[text] for text in texts])


def _sequence_bytes(length: int) -> int:
    return 16 + (BYTES_OVERHEAD + 4 * length if length else 0)
