"""Conditions on words: their scores, and their proximity in phrases and under SLOP."""

from collections.abc import Iterator
from math import log, log2
from typing import Any, Final

import numpy as np

from respkv.data.search.index.fields.terms import HasTerm
from respkv.data.search.index.fields.text import TextIndex
from respkv.data.search.index.matching import Condition, Context, Intersection, Union
from respkv.data.search.index.structures.columns import NO_IDS, Array, ascending
from respkv.data.search.index.structures.dictionary import distinct
from respkv.data.search.index.structures.postings import Postings

_K1: Final = 1.2
_B: Final = 0.75
_BATCH_DOCUMENTS: Final = 4096
Terms = dict[TextIndex, list[int]]  # what a word of the query stands for, in each field


class HasWord(Union):
    """A word of the query. All terms that it expands to count as occurrences of that one word."""

    def __init__(
        self, context: Context, terms: Terms, weight: float, all_fields: list[TextIndex]
    ) -> None:
        super().__init__(context, [HasTerm(context, each.postings, terms[each]) for each in terms])
        self.terms, self._weight, self._all_fields = terms, weight, all_fields
        self.is_scored = bool(terms)
        self._is_one_term = sum([len(each) for each in terms.values()]) == 1
        self._count = self.size if self._is_one_term else -1  # of its matches, once that is known
        self.statistics: tuple[int, int, int] | None = None  # in place of `_own_statistics`

    def count(self) -> int:
        """Return the number of its matches."""
        return len(self.matches()) if self._count < 0 else self._count

    def _own_statistics(self) -> tuple[int, int, int]:
        """Return the number of documents, the length of their texts, and the number of matches."""
        length = sum([index.total_length for index in self._all_fields])
        return len(self.context.documents), length, self.count()

    def matches(self) -> Array:
        ids = super().matches()
        self._count = len(ids)
        return ids

    def scores(self, ids: Array) -> Array:
        self.context.charge(20_000 + 25 * len(ids))
        frequencies: Any = 0.0  # an array, unless all documents have the same
        for index, terms in self.terms.items():
            frequencies += index.field.weight * self._frequencies(index, terms, ids)
        if self.context.scorer == "DISMAX":
            return np.full(len(ids), self._weight * frequencies)
        self.context.charge(4 * len(ids) * len(self._all_fields))
        lengths: Array = self._all_fields[0].lengths.values.take(ids).astype(np.float64)
        for index in self._all_fields[1:]:
            lengths += index.lengths.values.take(ids)
        shared = self.statistics
        total, length, matching = self._own_statistics() if shared is None else shared
        mean_length = length / total
        if self.context.scorer.startswith("TFIDF"):
            if self.context.scorer == "TFIDF":
                lengths = np.max(
                    [at.top_frequencies.values.take(ids) for at in self._all_fields], 0
                )
            factor = self._weight * log2(1 + total / max(matching, 1))
        else:
            rarity = log(1 + (total - matching + 0.5) / (matching + 0.5))
            factor = self._weight * rarity * (_K1 + 1)
            lengths = frequencies + _K1 * (1 - _B + _B / mean_length * lengths)
        scores: Array = factor * (frequencies / lengths)
        return scores

    def _frequencies(self, index: TextIndex, terms: list[int], ids: Array) -> Any:
        counts: Any = 1.0 if self._is_one_term else self._members(index.postings, terms, ids)
        for bit, postings in enumerate(index.repeats):
            self.context.charge(100 * len(terms))
            if postings.count(terms):
                counts = counts + self._members(postings, terms, ids) * float(1 << bit)
        return counts

    def _members(self, postings: Postings, terms: list[int], ids: Array) -> Any:
        """Return for each document in how many of the terms' lists it is."""
        context = self.context
        found = context.read(postings, terms, ids)
        if len(terms) == 1:
            return context.contains(found, ids)
        positions = context.positions(ids, ascending(found[context.contains(ids, found)]))
        return np.bincount(positions, minlength=len(ids))


class Proximity(Intersection):
    """Words in one value, with at most `slop` other words among them (-1 for any number).

    Each of `words` is a HasWord, or a union of them.
    """

    def __init__(self, context: Context, words: list[Condition], slop: int, in_order: bool) -> None:
        super().__init__(context, words)
        self._words = [_terms_of(word) for word in words]
        self._slop, self._in_order = slop, in_order

    def matches(self) -> Array:
        return self._verify(super().matches())

    def filter(self, ids: Array) -> Array:
        return self._verify(super().filter(ids))

    def _verify(self, ids: Array) -> Array:
        found = [NO_IDS]
        for index in self._words[0]:
            if all(index in word for word in self._words):
                for start in range(0, len(ids), _BATCH_DOCUMENTS):
                    found.append(self._verify_in(index, ids[start : start + _BATCH_DOCUMENTS]))
        return distinct(np.concatenate(found))

    def _verify_in(self, index: TextIndex, ids: Array) -> Array:
        sequences = index.sequences.take(ids.tolist())
        ends = np.fromiter(map(len, sequences), np.int64).cumsum() // 4
        self.context.charge(30_000 + 200 * len(ids) + 4 * ends.item(-1))
        text = np.frombuffer(b"".join(sequences), np.uint32)
        places = list(self._places(index, text))
        # For each possible first word, find the earliest place by which all have occurred.
        first = last = places[0] if self._in_order else np.concatenate(places)
        for each in places[1:] if self._in_order else places:
            self.context.charge(10_000 + 60 * len(first))
            following = each.searchsorted(last + 1 if self._in_order else first)
            last = np.maximum(last, np.concatenate((each, [len(text)]))[following])
        value_ends = (text == 0).nonzero()[0]
        fits = last < value_ends[value_ends.searchsorted(first)]
        if self._slop >= 0:
            fits &= last - first < len(places) + self._slop
        matching: Array = ends.searchsorted(first[fits], "right")
        return ids[matching]

    def _places(self, index: TextIndex, text: Array) -> Iterator[Array]:
        for word in self._words:
            terms = word[index]
            self.context.charge(30_000 + 100 * len(terms) + min(2 * len(terms), 30) * len(text))
            yield (text == terms[0] if len(terms) == 1 else np.isin(text, terms)).nonzero()[0]


def _terms_of(word: Condition) -> Terms:
    if isinstance(word, HasWord):
        return word.terms
    assert isinstance(word, Union)
    merged: Terms = {}
    for child in word.children:
        for index, terms in _terms_of(child).items():
            merged.setdefault(index, []).extend(terms)
    return merged
