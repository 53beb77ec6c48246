"""A random call of FT.SEARCH or FT.AGGREGATE, and the comparison of its reply with a full scan."""

import json
import math
from collections.abc import Sequence
from random import Random
from typing import Any

from tests.data.search.model.documents import KEYS, from_hash, from_json
from tests.data.search.model.queries import EVERYTHING, Corpus, Queries, Scores

NO_INDEX = "Unknown index name"


class Search:
    """`argv` is the search. `scan` reads the definitions and `keys`, which must be all keys."""

    def __init__(self, rng: Random, kind: str, keys: Sequence[str] = KEYS) -> None:
        self._kind, self._keys = kind, [key.encode() for key in keys]
        read = "JSON.GET" if kind == "JSON" else "HGETALL"
        self.scan = [["RESPKV.INDEXES"], *[[read, key] for key in keys]]
        queries = Queries(rng)
        self._query = EVERYTHING if rng.random() < 0.15 else queries.tree(rng.randint(0, 3))
        text = self._query.text
        self._nearest = rng.choice((0, 0, 0, 0, 0, 1, 3, 50))
        if self._nearest:
            self._vector, name = queries.vector()
            text = f"({text})=>[KNN {self._nearest} @v {name} AS d]"
        options: list[list[Any]] = [["DIALECT", 2]]
        if queries.parameters:
            options.append(["PARAMS", len(queries.parameters), *queries.parameters])
        self.argv = self._call(rng, text, options)

    def _call(self, rng: Random, text: str, options: list[list[Any]]) -> list[Any]:
        options.append(["WITHSCORES"])
        self._sort_by = rng.choice(("", "", "", "n", "title"))
        self._descends = rng.random() < 0.5
        if self._sort_by:
            options.append(["SORTBY", self._sort_by, "DESC" if self._descends else "ASC"])
        self._page = slice(10)
        if rng.random() < 0.5:
            offset, count = rng.choice(((0, 0), (0, 2), (1, 3), (0, 1000), (4, 20)))
            self._page = slice(offset, offset + count)
            options.append(["LIMIT", offset, count])
        rng.shuffle(options)
        return ["FT.SEARCH", self._kind, text, *[word for option in options for word in option]]

    def check(self, reply: Any, scanned: list[Any]) -> int:
        """Assert that a RESP2 reply agrees with the replies to `scan`; return the total."""
        try:
            return self._check(reply, scanned[0], scanned[1:])
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.argv}\nreply: {reply}\nscan: {scanned}") from None

    def _check(self, reply: Any, definitions: list[list[bytes]], values: list[Any]) -> int:
        definition = next((each for each in definitions if each[0].decode() == self._kind), None)
        if definition is None:
            assert NO_INDEX in str(reply), "a search used a dropped index"
            return 0
        assert isinstance(reply, list), f"a search failed: {reply}"
        prefixes = tuple(definition[5 : definition.index(b"SCHEMA")])
        corpus, contents = Corpus({}, definition[definition.index(b"DISTANCE_METRIC") + 1]), {}
        for key, value in zip(self._keys, values, strict=True):
            if value and not isinstance(value, Exception) and key.startswith(prefixes):
                is_json = self._kind == "JSON"
                contents[key] = {b"$": value} if is_json else _pairs(value)
                if document := from_json(value) if is_json else from_hash(contents[key]):
                    corpus.documents[key] = document
        return self._compare(reply, corpus, contents)

    def _compare(self, reply: list[Any], corpus: Corpus, contents: dict[bytes, Any]) -> int:
        scores = self._query.matches(corpus)
        ordered = self._ordered(corpus, scores)
        page, keys = ordered[self._page], reply[1::3]
        assert reply[0] == len(ordered), f"a search finds {reply[0]} keys, a scan {ordered}"
        assert len(set(keys) & set(ordered)) == len(keys) == len(page), f"a scan finds {page}"
        for due, key, score, fields in zip(page, keys, reply[2::3], reply[3::3], strict=True):
            assert math.isclose(float(score), scores[key]), f"{key} must score {scores[key]}"
            # Rounding may decide between equal sums.
            is_tie = scores[key] and math.isclose(scores[key], scores[due])
            is_by_score = not (self._sort_by or self._nearest)
            assert key == due or (is_tie and is_by_score), f"the order must be {page}"
            content = _pairs(fields)
            if self._nearest:
                assert float(content.pop(b"d")) == self._distance(corpus, key), "a wrong distance"
            if self._kind == "JSON":
                content.pop(self._sort_by.encode(), None)
            assert content == contents[key], f"{key} has the wrong content"
        return len(ordered)

    def _distance(self, corpus: Corpus, key: bytes) -> float:
        return corpus.distance(corpus.documents[key]["v"][0], self._vector)

    def _ordered(self, corpus: Corpus, scores: Scores) -> list[bytes]:
        keys = sorted(scores, key=lambda key: (-scores[key], key))
        if self._nearest:
            keys = sorted(key for key in keys if corpus.documents[key]["v"])
            keys = sorted(keys, key=lambda key: self._distance(corpus, key))[: self._nearest]
        if not self._sort_by:
            return keys
        firsts = {
            key: values[0] if self._sort_by == "n" else values[0].lower()
            for key in sorted(keys)
            if (values := corpus.documents[key][self._sort_by])
        }
        return sorted(firsts, key=firsts.get, reverse=self._descends) + sorted(keys - firsts.keys())


class Aggregation(Search):
    """Computes a number for each match, and then lists or groups the rows."""

    def _call(self, rng: Random, text: str, options: list[list[Any]]) -> list[Any]:
        self._sort_by, self._lowest = "", rng.choice((None, None, -3, 3))
        self._group_by, self._count = rng.choice(("", "color", "n")), rng.choice((2, 100))
        stages: list[Any] = ["LOAD", 2, "@__key", "@n"]
        stages += ["APPLY", "case(exists(@n), 1 + 2 * @n, NULL)", "AS", "m"]
        if self._lowest is not None:
            stages += ["FILTER", f"@m >= {self._lowest}"]
        if self._group_by:
            stages += f"GROUPBY 1 @{self._group_by} REDUCE COUNT 0 AS count".split()
            stages += "REDUCE SUM 1 @m AS sum REDUCE TOLIST 1 @__key AS keys".split()
        else:
            stages += [*"SORTBY 4 @m DESC @__key ASC MAX".split(), self._count]
        words = [word for option in options for word in option]
        return ["FT.AGGREGATE", self._kind, text, *stages, *words]

    def _compare(self, reply: list[Any], corpus: Corpus, contents: dict[bytes, Any]) -> int:
        keys = self._ordered(corpus, self._query.matches(corpus))
        firsts = {key: corpus.documents[key]["n"][:1] for key in keys}
        numbers = {key: 1 + 2 * first[0] for key, first in firsts.items() if first}
        if self._lowest is not None:
            keys = [key for key in numbers if numbers[key] >= self._lowest]
        rows = list(map(_pairs, reply[1:]))
        if not self._group_by:
            keys.sort(key=lambda key: (-numbers.get(key, -math.inf), key))
            due = [(key, numbers.get(key)) for key in keys[: self._count]]
            found = [(row[b"__key"], float(row[b"m"]) if b"m" in row else None) for row in rows]
            assert (reply[0], found) == (len(keys), due), f"a scan gives the rows {due}"
            return len(keys)
        groups: dict[Any, list[bytes]] = {}
        for key in sorted(keys):
            value = next(iter(corpus.documents[key][self._group_by]), None)
            if self._group_by == "color":  # a hash has its tags in one string
                value = contents[key].get(b"color", value and value.encode())
            elif value is not None and self._kind == "JSON":  # LOAD gives a whole array
                value = _hashable(json.loads(contents[key][b"$"])["n"])
            groups.setdefault(value, []).append(key)
        assert reply[0] == len(rows) == len(groups), f"a scan gives the groups {groups}"
        for row in rows:
            value = row[self._group_by.encode()]
            if self._group_by == "n":
                value = value and _hashable(json.loads(value))
            members = groups.pop(value, [])
            assert (sorted(row[b"keys"]), int(row[b"count"])) == (members, len(members)), members
            assert math.isclose(float(row[b"sum"]), sum(numbers.get(key, 0) for key in members))
        return len(keys)


def _hashable(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value


def random_search(rng: Random, kind: str, keys: Sequence[str] = KEYS) -> Search:
    return (Aggregation if rng.random() < 0.3 else Search)(rng, kind, keys)


def _pairs(items: list[bytes]) -> dict[bytes, bytes]:
    return dict(zip(items[::2], items[1::2], strict=True))
