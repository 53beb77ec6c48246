"""Random calls of every FT command that reads, with all their options."""

from random import Random
from typing import Any

from tests.data.search.model.queries import EVERYTHING, Queries

SCORERS = "BM25STD BM25STD.NORM BM25STD.TANH TFIDF TFIDF.DOCNORM DISMAX DOCSCORE".split()
_SORTED = "n n title body color d d r place absent".split()
_FIELDS = "n title color d r __key __score $.n other".split()
_REDUCERS = (
    "COUNT 0; SUM 1 @n; AVG 1 @n; STDDEV 1 @n; MIN 1 @n; QUANTILE 2 @n 0.5; TOLIST 1 @__key; "
    "COUNT_DISTINCT 1 @title; FIRST_VALUE 1 @__key; FIRST_VALUE 4 @title BY @n DESC; "
    "RANDOM_SAMPLE 2 @__key 3"
).split(";")


def random_call(rng: Random, index: str, keys: list[str]) -> list[Any]:
    """Return a query. A few are refused, as when they name a distance that they do not have."""
    queries = Queries(rng)
    make = rng.choice((_search, _search, _aggregation, _hybrid))
    name, *argv = make(rng, queries, keys)
    parameters = ["PARAMS", len(queries.parameters), *queries.parameters]
    return [name, index, *argv, *parameters * bool(queries.parameters)]


def _some(rng: Random, *options: list[Any]) -> list[Any]:
    return [word for option in options if rng.random() < 0.35 for word in option]


def _filter(rng: Random, queries: Queries) -> str:
    text = EVERYTHING.text if rng.random() < 0.2 else queries.tree(rng.randint(0, 2)).text
    if rng.random() < 0.2:
        within = f"@v:[VECTOR_RANGE {rng.randint(0, 9)} {queries.vector()[1]}]"
        text = (
            f"({queries.tree(1).text} {rng.choice(('', '|'))} {within}=>{{$yield_distance_as:r}})"
        )
    return text


def _query(rng: Random, queries: Queries, keys: list[str]) -> list[Any]:
    text = _filter(rng, queries)
    if rng.random() < 0.35:
        text = f"({text})=>[KNN {rng.choice((0, 1, 3, 12, 500))} @v {queries.vector()[1]} AS d]"
    rare = _some(rng, ["VERBATIM"], ["INKEYS", 30, *rng.choices(keys, k=30)], ["SLOP", 1])
    options = _some(rng, ["SCORER", rng.choice(SCORERS)], ["SCORER", "BM25STD.NORM"], rare)
    return [text, "DIALECT", rng.choice((2, 2, 3)), *options]


def _limit(rng: Random) -> list[Any]:
    return ["LIMIT", rng.choice((0, 0, 0, 1, 7, 30)), rng.choice((0, 1, 3, 10, 1000))]


def _search(rng: Random, queries: Queries, keys: list[str]) -> list[Any]:
    options = _some(
        rng,
        ["WITHSCORES"],
        ["WITHSCORES"],
        ["SORTBY", rng.choice(_SORTED), rng.choice(("ASC", "DESC"))],
        rng.choice((["NOCONTENT"], ["RETURN", 2, *rng.sample(_FIELDS, 2)])),
        _limit(rng),
        _limit(rng),
    )
    return ["FT.SEARCH", *_query(rng, queries, keys), *options]


def _stages(rng: Random) -> list[Any]:
    loaded = rng.choice((["*"], [2, "@__key", "@n"], [3, f"@{rng.choice(_FIELDS)}", "AS", "x"]))
    group = f"GROUPBY 1 @{rng.choice(('color', 'n'))} REDUCE {rng.choice(_REDUCERS)} AS x".split()
    return _some(
        rng,
        ["LOAD", *loaded],
        ["LOAD", 1, "@__key"],
        ["APPLY", "case(exists(@n), @n / 3, NULL)", "AS", "third"],
        _some(rng, ["FILTER", "exists(@color)"]),
        group,
        ["SORTBY", 2, f"@{rng.choice(('n', 'color', 'x'))}", rng.choice(("ASC", "DESC"))],
        _limit(rng),
    )


def _aggregation(rng: Random, queries: Queries, keys: list[str]) -> list[Any]:
    options = _some(rng, ["ADDSCORES"], ["ADDSCORES"], ["WITHCURSOR", "COUNT", rng.choice((2, 9))])
    return ["FT.AGGREGATE", *_query(rng, queries, keys), *_stages(rng), *options]


def _hybrid(rng: Random, queries: Queries, keys: list[str]) -> list[Any]:
    text = [_filter(rng, queries), *_some(rng, ["SCORER", rng.choice(SCORERS)])]
    text += _some(rng, ["YIELD_SCORE_AS", "t"])
    vector = [
        "@v",
        queries.vector()[1],
        *rng.choice(([], ["KNN", 2, "K", 4], ["RANGE", 2, "RADIUS", 2])),
    ]
    vector += _some(rng, ["FILTER", queries.tree(1).text], ["YIELD_SCORE_AS", "s"])
    method = rng.choice((["RRF", 4, "CONSTANT", 5], ["LINEAR", 4, "ALPHA", 0.6]))
    combine = ["COMBINE", *method, "WINDOW", rng.choice((1, 5, 99))]
    combine += _some(rng, ["YIELD_SCORE_AS", "c"])
    return ["FT.HYBRID", "SEARCH", *text, "VSIM", *vector, *combine, *_stages(rng)]
