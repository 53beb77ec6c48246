"""An index by itself, at sizes where its structures split and its shortcuts apply."""

import gc
import tracemalloc
import weakref
from random import Random
from typing import Any

import numpy as np
import pytest

from respkv.base.errors import CommandError
from respkv.data.search.index.index import Index
from respkv.data.search.index.structures.codes import CodedQuery, Codes
from respkv.data.search.index.structures.columns import Memory
from respkv.data.search.index.structures.matrix import Matrix
from respkv.data.search.schema import LANGUAGES, parse_schema
from respkv.data.wire.reply import SteppedReply
from tests.fuzz import search_queries

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


class Hashes:
    def __init__(self, definition: str) -> None:
        self.index = Index(b"i", parse_schema(definition.encode().split()))
        self.sources: dict[bytes, dict[bytes, bytes]] = {}

    def put(self, number: int, **fields: bytes) -> None:
        key = b"k%d" % number
        self.sources[key] = {name.encode(): value for name, value in fields.items()}
        self.index.put(key, self.sources[key])

    def search(self, query: str, options: str = "", vector: bytes = b"") -> Any:
        arguments = [query.encode(), *options.encode().split(), b"PARAMS", b"2", b"v", vector]
        reply = self.index.search(arguments, self.sources.__getitem__)
        return (reply.finish() if isinstance(reply, SteppedReply) else reply).build(2)


@pytest.fixture(scope="module")
def large() -> Hashes:
    rng = Random(1)
    hashes = Hashes("SCHEMA n NUMERIC c TAG s TAG s AS t TEXT s AS u TEXT SORTABLE")
    for _ in range(5000):
        text = b"common %d" % rng.choice([7, rng.randrange(900)])
        fields = {"n": b"%d" % rng.randrange(40), "s": text} if rng.random() < 0.95 else {}
        hashes.put(rng.randrange(6000), c=rng.choice([b"x", b"x,y"]), **fields)
    for key, source in list(hashes.sources.items()):
        if key.startswith(b"k2") or 10 <= int(source.get(b"n", 0)) < 20:
            hashes.index.remove(key)
            del hashes.sources[key]
    return hashes


@pytest.mark.parametrize("direction", ["ASC", "DESC"])
@pytest.mark.parametrize("field", "nstu")
def test_every_page_is_a_slice_of_the_whole_order(
    large: Hashes, field: str, direction: str
) -> None:
    values = {
        key: int(source[b"n"]) if field == "n" else source[b"s"]
        for key, source in sorted(large.sources.items())
        if b"n" in source
    }
    order = sorted(values, key=values.__getitem__, reverse=direction == "DESC")
    order += sorted(large.sources.keys() - values.keys())
    for start, count in [
        (0, 10),
        (150, 300),
        (900, 5),
        (len(values) - 9, 40),
        (0, 9999),
        (9999, 1),
    ]:
        reply = large.search("*", f"NOCONTENT SORTBY {field} {direction} LIMIT {start} {count}")
        assert reply == [len(order), *order[start : start + count]]


@pytest.mark.parametrize(("low", "high"), [(3, 3), (0, 39), (8, 25), (12, 15), (30, 2)])
def test_an_intersection_is_right_whichever_side_is_selective(
    large: Hashes, low: int, high: int
) -> None:
    expected = sorted(
        key
        for key, source in large.sources.items()
        if b"y" in source[b"c"] and low <= int(source.get(b"n", -1)) <= high
    )
    reply = large.search(f"@c:{{y}} @c:{{x}} @s:{{com*}} @n:[{low} {high}]", "NOCONTENT LIMIT 3 20")
    assert reply == [len(expected), *expected[3:23]]


def test_a_query_that_needs_too_much_work_fails_and_leaves_no_trace(large: Hashes) -> None:
    before = large.search("common")
    with pytest.raises(CommandError, match="limit on the work"):
        large.search("|".join(["*mm*"] * 3000))
    assert large.search("common") == before


@pytest.mark.parametrize("metric", ["L2", "IP", "COSINE"])
def test_vectors_too_close_for_single_precision_are_ordered_exactly(metric: str) -> None:
    vectors = (100 + np.random.default_rng(1).normal(size=(300, 4096)) / 100).astype("<f4")
    hashes = Hashes(f"SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 4096 DISTANCE_METRIC {metric}")
    for number, vector in enumerate(vectors):
        hashes.put(number, v=vector.tobytes())
    wide, query = vectors.astype(float), vectors[0].tobytes()
    norms = np.linalg.norm(wide, axis=1)
    distances = {
        "L2": ((wide - wide[0]) ** 2).sum(axis=1),
        "IP": 1 - wide @ wide[0],
        "COSINE": 1 - wide @ wide[0] / norms / norms[0],
    }[metric]
    reply = hashes.search("*=>[KNN 9 @v $v AS d]", "RETURN 1 d", query)
    assert reply[1::2] == [b"k%d" % number for number in distances.argsort()[:9]]
    if metric != "IP":
        within = f"@v:[VECTOR_RANGE {float(reply[-1][b'd'])} $v]=>{{$yield_distance_as: d}}"
        assert hashes.search(within, "RETURN 1 d SORTBY d", query) == reply


@pytest.mark.parametrize("metric", ["L2", "IP", "COSINE"])
@pytest.mark.parametrize("offset", [0, 10_000], ids=["apart", "too close for single precision"])
def test_the_few_nearest_of_many_vectors_begin_the_whole_order(metric: str, offset: int) -> None:
    vectors = (offset + np.random.default_rng(1).normal(size=(1_100, 1_001))).astype("<f4")
    hashes = Hashes(f"SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1001 DISTANCE_METRIC {metric}")
    for number, vector in enumerate(vectors):
        hashes.put(number, v=vector.tobytes())
    for number in (0, 500, 1_043, 1_099):  # the first block of the matrix ends at 1,045
        few, whole = [
            hashes.search(f"*=>[KNN {count} @v $v]", "NOCONTENT", vectors[number].tobytes())
            for count in (1 + number % 4, 1_100)
        ]
        assert few[1:] == whole[1 : 2 + number % 4]
        hashes.index.remove(b"k%d" % number)


@pytest.mark.parametrize("dimensions", [64, 77, 1_001])
def test_no_product_is_outside_the_bounds_of_its_codes(dimensions: int) -> None:
    generator = np.random.default_rng(dimensions)
    lengths = generator.choice([0, 1e-160, 1e-9, 1, 1, 1, 1e30], (300, 1))
    vectors = generator.normal(3, 1, (300, dimensions)) * lengths
    vectors[::7] = generator.choice([-1, 1], (43, dimensions))  # each code is extreme
    matrix, codes = Matrix(Memory(), dimensions, "f8"), Codes(Memory(), dimensions)
    for document, vector in enumerate(vectors[np.argsort(lengths[:, 0] != 1)], 1):
        if document % 5 == 0:
            matrix.remove(document // 5)  # its row is used again
        codes.update(matrix, *matrix.add(document, [vector]))
    stored = np.concatenate(matrix.scan(0, codes.end))
    for rows in (np.arange(1, codes.end), np.arange(1, codes.end, 9), np.array([5])):
        for query in vectors[:20] / (np.linalg.norm(vectors[:20], axis=1)[:, None] + 1e-60):
            products, errors = CodedQuery(codes, query, 1e-33).products(rows)
            assert (abs(products - stored[rows] @ query) <= errors).all()


def test_every_language_has_a_stemmer() -> None:
    for language in LANGUAGES:
        hashes = Hashes(f"LANGUAGE {language} SCHEMA t TEXT")
        hashes.put(1, t=b"words \xff")
        assert hashes.search("words")[0] == 1


@pytest.mark.slow
def test_memory_is_estimated_stays_flat_and_is_freed_without_the_collector() -> None:
    def overwrite(index: Index, first: int) -> int:
        for number in range(first, first + 1000):
            fields = {b"t": b"%dwalking" % number, b"c": b"x,%d" % number, b"n": b"%d" % number}
            index.put(b"key:%d" % (number % 1000), fields)
        return tracemalloc.get_traced_memory()[0]

    hashes = Hashes("SCHEMA t TEXT c TAG n NUMERIC")
    gc.disable()
    tracemalloc.start()
    try:
        size = overwrite(hashes.index, 1000)
        assert hashes.index.memory_bytes() == pytest.approx(size, rel=0.25)
        assert overwrite(hashes.index, 2000) < 1.1 * size
        hashes.search("2*", "NOCONTENT WITHSCORES SORTBY c")
        while hashes.index.free_some():
            pass
        assert tracemalloc.get_traced_memory()[0] < 0.1 * size
    finally:
        tracemalloc.stop()
        gc.enable()


def test_a_rejected_document_does_not_keep_the_objects_of_its_caller_alive():
    def index_a_bad_number():
        held = Random()  # like the record files of the indexer's key walk
        Hashes("SCHEMA n NUMERIC").put(1, n=b"no number")
        return weakref.ref(held)

    gc.disable()
    try:
        assert index_a_bad_number()() is None
    finally:
        gc.enable()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5, 8))
def test_fuzzed_searches_are_answered_alike_after_any_history(seed: int) -> None:
    assert search_queries.run(seed, searches=200) > 20
