"""Random query trees. Each node has its text in DIALECT 2, and a function that evaluates it."""

import math
import re
import struct
from collections.abc import Callable
from fnmatch import fnmatchcase
from random import Random
from typing import Any, NamedTuple

from tests.data.search.model.documents import (
    COLORS,
    NUMBERS,
    PLACES,
    STEMS,
    WEIGHTS,
    Document,
    random_vector,
    words_of,
)

K1, B = 1.2, 0.75
EARTH_KM = 6372.8

Scores = dict[bytes, float]  # of the matching keys


class Corpus(NamedTuple):
    """All documents of an index."""

    documents: dict[bytes, Document]
    metric: bytes

    def distance(self, one: list[float], other: list[float]) -> float:
        pairs = list(zip(one, other, strict=True))
        if self.metric == b"IP":
            return 1 - sum(a * b for a, b in pairs)
        return sum((a - b) ** 2 for a, b in pairs)

    def having(self, field: str, accepts: Callable[[Any], bool]) -> Scores:
        return {key: 0 for key, each in self.documents.items() if any(map(accepts, each[field]))}

    def bm25(self, fields: list[str], accepts: Callable[[str], bool]) -> Scores:
        """Score the accepted words as one word."""
        lengths, frequencies = {}, {}
        for key, document in self.documents.items():
            words = [
                (name, word) for name in WEIGHTS for word in words_of(" ".join(document[name]))
            ]
            lengths[key] = len(words)
            if found := sum(
                WEIGHTS[name] for name, word in words if name in fields and accepts(word)
            ):
                frequencies[key] = found
        rarity = math.log(1 + (len(lengths) - len(frequencies) + 0.5) / (len(frequencies) + 0.5))
        mean = sum(lengths.values()) / max(1, len(lengths))
        return {
            key: rarity * found * (K1 + 1) / (found + K1 * (1 - B + B * lengths[key] / mean))
            for key, found in frequencies.items()
        }


class Query(NamedTuple):
    text: str
    matches: Callable[[Corpus], Scores]


EVERYTHING = Query("*", lambda corpus: dict.fromkeys(corpus.documents, 0))


class Queries:
    """Generates the nodes of one search, and collects their PARAMS."""

    def __init__(self, rng: Random) -> None:
        self.parameters: list[str | bytes] = []
        self._rng = rng

    def tree(self, depth: int) -> Query:
        if depth and self._rng.random() < 0.7:
            return self._rng.choice((self._and, self._or, self._or, self._not))(depth - 1)
        of_text = (self._word, self._word, self._pattern, self._phrase)
        others = (self._tags, self._range, self._circle, self._missing, self._vector_range)
        return self._rng.choice(of_text + others)()

    def vector(self) -> tuple[list[int], str]:
        """Return a vector, and the reference to its parameter."""
        vector = random_vector(self._rng)
        return vector, self._parameter(struct.pack("<2f", *vector))

    def _parameter(self, value: str | bytes) -> str:
        name = f"p{len(self.parameters)}"
        self.parameters += [name, value]
        return f"${name}"

    def _value(self, value: str, literal: str = "") -> str:
        return self._parameter(value) if self._rng.random() < 0.2 else literal or value

    def _and(self, depth: int) -> Query:
        left, right, is_optional = self.tree(depth), self.tree(depth), self._rng.random() < 0.2

        def matches(corpus: Corpus) -> Scores:
            one, other = left.matches(corpus), right.matches(corpus)
            return {key: one[key] + other.get(key, 0) for key in one if is_optional or key in other}

        return Query(f"({left.text} {'~' * is_optional}{right.text})", matches)

    def _or(self, depth: int) -> Query:
        left, right = self.tree(depth), self.tree(depth)

        def matches(corpus: Corpus) -> Scores:
            one, other = left.matches(corpus), right.matches(corpus)
            return {key: one.get(key, 0) + other.get(key, 0) for key in one | other}

        return Query(f"({left.text} | {right.text})", matches)

    def _not(self, depth: int) -> Query:
        text, inner = self.tree(depth)
        return Query(
            f"(-{text})", lambda corpus: dict.fromkeys(corpus.documents.keys() - inner(corpus), 0)
        )

    def _text_fields(self) -> tuple[str, list[str]]:
        fields = self._rng.sample(list(WEIGHTS), self._rng.randint(0, 2))
        return (f"@{'|'.join(fields)}:", fields) if fields else ("", list(WEIGHTS))

    def _word(self) -> Query:
        (scope, fields), word = self._text_fields(), self._rng.choice(list(STEMS))
        return Query(
            scope + self._value(self._rng.choice((word, word.upper()))),
            lambda corpus: corpus.bm25(fields, lambda each: STEMS[each] == STEMS[word]),
        )

    def _pattern(self) -> Query:
        scope, fields = self._text_fields()
        pattern = self._rng.choice(("ru*", "runn*", "sho*", "*es", "*nn*", "r??", "r?n*"))
        return Query(
            scope + (f"w'{pattern}'" if "?" in pattern else pattern),
            lambda corpus: corpus.bm25(fields, lambda each: fnmatchcase(each, pattern)),
        )

    def _phrase(self) -> Query:
        (scope, fields), words = self._text_fields(), self._rng.choices(list(STEMS), k=2)
        phrase = " ".join(words)

        def has_phrase(text: str) -> bool:
            return f" {phrase} " in f" {' '.join(words_of(text))} "

        def matches(corpus: Corpus) -> Scores:
            scores = [corpus.bm25(fields, word.__eq__) for word in words]
            keys = [key for field in fields for key in corpus.having(field, has_phrase)]
            return {key: sum(each[key] for each in scores) for key in keys}

        return Query(f'{scope}"{phrase}"', matches)

    def _tags(self) -> Query:
        tags = self._rng.sample(COLORS, self._rng.randint(1, 2))
        text = " | ".join(self._value(tag, re.escape(tag)) for tag in tags)
        return Query(
            f"@color:{{{text}}}",
            lambda corpus: corpus.having("color", lambda tag: tag.lower() in map(str.lower, tags)),
        )

    def _range(self) -> Query:
        low, high = bounds = sorted(self._rng.sample((-math.inf, *NUMBERS, math.inf), 2))
        excluded = [bound for bound in bounds if self._rng.random() < 0.3]
        text = " ".join("(" * (bound in excluded) + self._value(str(bound)) for bound in bounds)
        return Query(
            f"@n:[{text}]",
            lambda corpus: corpus.having("n", lambda n: low <= n <= high and n not in excluded),
        )

    def _circle(self) -> Query:
        center, km = self._rng.choice(PLACES), self._rng.choice((1, 10, 50, 1000, 6000))

        def is_inside(place: str) -> bool:
            chord = math.dist(_on_sphere(*center), _on_sphere(*map(float, place.split(","))))
            return 2 * math.asin(chord / 2) * EARTH_KM <= km

        radius = self._rng.choice((f"{km} km", f"{km * 1000} m", f"{km / 1.609} mi"))
        return Query(
            f"@place:[{center[0]} {center[1]} {radius}]",
            lambda corpus: corpus.having("place", is_inside),
        )

    def _missing(self) -> Query:
        field = self._rng.choice(("color", "n"))
        return Query(
            f"ismissing(@{field})",
            lambda corpus: {
                key: 0 for key, each in corpus.documents.items() if field in each["absent"]
            },
        )

    def _vector_range(self) -> Query:
        (vector, name), radius = self.vector(), self._rng.randint(0, 9)
        return Query(
            f"@v:[VECTOR_RANGE {radius} {name}]",
            lambda corpus: corpus.having("v", lambda v: corpus.distance(v, vector) <= radius),
        )


def _on_sphere(longitude: float, latitude: float) -> tuple[float, float, float]:
    east, north = math.radians(longitude), math.radians(latitude)
    return math.cos(north) * math.cos(east), math.cos(north) * math.sin(east), math.sin(north)
