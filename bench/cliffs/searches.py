"""The data sets and rows of search, which `frequent.py` measures.

In a row, `;` separates commands, and `{i}` is the number of the call. Commas stand for the spaces in
a query's brackets.
"""

from random import Random

from bench.cliffs.case import Argv

Searches = tuple[list[Argv], dict[str, str]]  # the commands that make an index; its rows by title

DIMENSIONS = 384
_WRITTEN = 1_000  # documents, by one script
_CAUGHT_UP = "FT.SEARCH ix none"
_PRODUCT = """
local words = {}
for word = 1, 20 do words[word] = 'w' .. math.floor(5000 ^ math.random()) .. 'x' end
redis.call('HSET', 'p:' .. at, 'title', table.concat(words, ' '), 'brand', 'b' .. at % 100,
  'sku', 's' .. at, 'price', at * 7919 % 1000)
"""
# Each vector is a window of the same random numbers, so the requests stay short.
_VECTOR = f"""
local first = 4 * (at % {_WRITTEN}) + 1
redis.call('HSET', 'p:' .. at, 'brand', 'b' .. at % 100, 'v', ARGV[3]:sub(first, first + {4 * DIMENSIONS - 1}))
"""


def _floats(count: int, seed: int, signs: bytes) -> bytes:
    """Return floats whose most significant bytes are among `signs`, and whose others are letters."""
    rng = Random(seed)
    raw = bytearray(rng.choices(range(65, 91), k=4 * count))
    raw[3::4] = rng.choices(signs, k=count)
    return bytes(raw)


def _index(schema: str, write: str, count: int) -> list[Argv]:
    script = f"math.randomseed(ARGV[1]) for at = ARGV[1], ARGV[2] do {write} end".encode()
    commands = [f"FT.CREATE ix PREFIX 1 p: SCHEMA {schema}".encode().split()]
    for first in range(0, count, _WRITTEN):
        bounds = [b"%d" % first, b"%d" % (min(first + _WRITTEN, count) - 1)]
        numbers = _floats(_WRITTEN + DIMENSIONS, first, b"\x3d\x3e\xbd\xbe")
        commands += [[b"EVAL", script, b"0", *bounds, numbers], _CAUGHT_UP.encode().split()]
    return commands


def _products(count: int) -> Searches:
    schema = "title TEXT brand TAG SORTABLE sku TAG price NUMERIC SORTABLE"
    prices = [f"HSET p:{at} price {{i}}" for at in range(50)]
    rows = {
        "a search for one tag": "FT.SEARCH ix @sku:{s{i}}",
        "a search for a tag and a range": "FT.SEARCH ix @brand:{b7}@price:[100,900] SORTBY price",
        "a search for a rare word": "FT.SEARCH ix w900x",
        "a search for two words": "FT.SEARCH ix w2x,w30x",
        "a search for a fuzzy word": "FT.SEARCH ix %w900x%",
        "GROUPBY": "FT.AGGREGATE ix * GROUPBY 1 @brand REDUCE COUNT 0 AS n REDUCE AVG 1 @price "
        "SORTBY 2 @n DESC",
        "indexing 50 new numbers": "; ".join([*prices, _CAUGHT_UP]),
    }
    return _index(schema, _PRODUCT, count), _titled(rows, f"{count:,} documents")


def _vectors(count: int) -> Searches:
    schema = f"brand TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
    options = f"RETURN 1 d SORTBY d DIALECT 2 PARAMS 2 q {_floats(DIMENSIONS, -1, b'<=>').decode()}"
    rows = {
        "KNN": f"FT.SEARCH ix *=>[KNN,10,@v,$q,AS,d] {options}",
        "KNN with a filter": f"FT.SEARCH ix @brand:{{b7}}=>[KNN,10,@v,$q,AS,d] {options}",
        "VECTOR_RANGE": f"FT.SEARCH ix @v:[VECTOR_RANGE,0.1,$q]=>{{$yield_distance_as:d}} {options}",
    }
    return _index(schema, _VECTOR, count), _titled(rows, f"{count:,} vectors")


def _titled(rows: dict[str, str], size: str) -> dict[str, str]:
    return {f"{title}, {size}": line for title, line in rows.items()}


SMALL_SEARCHES = [_products(1_000), _vectors(100)]
SEARCHES = [*SMALL_SEARCHES, _products(10_000), _vectors(100_000)]
