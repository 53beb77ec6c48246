"""Fuzzes FT.SEARCH, FT.HYBRID, the stages of FT.AGGREGATE, and the definitions of FT.CREATE.

Each input must get a reply or a CommandError. Two indexes hold the same documents after different
histories, and must reply alike.

python -m tests fuzz-search [--seconds 60] [--seed 1]
"""

import argparse
import json
import struct
import time
import warnings
from collections.abc import Callable
from random import Random

from respkv.base.errors import CommandError
from respkv.base.steps import finish
from respkv.data.search.aggregation import functions
from respkv.data.search.aggregation.cursors import Cursors
from respkv.data.search.aggregation.replies import aggregated
from respkv.data.search.index.index import Index
from respkv.data.search.result_guard import ResultGuard
from respkv.data.search.schema import parse_schema
from respkv.data.wire.reply import SteppedReply, encode

DEFINITION = (
    "ON JSON PREFIX 1 k SCHEMA $.t AS t TEXT WEIGHT 2 INDEXEMPTY $.u AS u TEXT NOSTEM SORTABLE "
    "$.c AS c TAG SEPARATOR , INDEXMISSING INDEXEMPTY $.n AS n NUMERIC $.g AS g GEO "
    "$.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC "
)
WORDS = ["run", "Running", "runs", "red", "the", "Été", "a\\-b", "shoe", "x,y", ""]
CLAUSES = (
    "*;run;the;@t:the;red.the;été;ru*;*un*;w'r?n*';%rum%;%%$w%%;$w;$w*;\"red shoe\";@t|u:(red run);@t:'';"
    '@c:{red|x};@c:{r*};@c:{$w};@c:{""};@n:[(1 $n];@n:[-inf +inf];@n!=2;@n>=-$n;@g:[1 2 300 km];'
    "ismissing(@c);@v:[VECTOR_RANGE 1 $v];@v:[VECTOR_RANGE $n $v]=>{$yield_distance_as:d}"
).split(";")
FORMS = "A B,A|B,(A) (B),(A|B),-A,~A B,(A B)=>{$slop:1; $inorder:true},(A)=>{$weight:3}".split(",")
OPTIONS = (
    "LIMIT 7 30,LIMIT 0 0,SORTBY t,SORTBY u DESC,SORTBY c,SORTBY n DESC,SORTBY d,NOCONTENT,"
    "WITHSCORES,VERBATIM,NOSTOPWORDS,SLOP 1,INORDER,LANGUAGE french,SCORER BM25STD.NORM,"
    "SCORER DISMAX,"
    "RETURN 5 d c $.n AS x,INKEYS 2 k1 k2,INFIELDS 1 u,FILTER n (0 3,GEOFILTER g 1 1 99 mi,"
    "DIALECT 2,DIALECT 3"
).split(",")
OPERANDS = "@n @t @c @g @__key @x 0 2.5 1e308 inf 'a,b' \"%s%\" $n $w NULL".split()
OPERATORS = ["&&", "||", *map(bytes.decode, [*functions.ARITHMETIC, *functions.COMPARISONS])]
REDUCERS = (
    "COUNT 0,SUM 1 @x,AVG 1 @n,MAX 1 @x,STDDEV 1 @x,COUNT_DISTINCT 1 @x,TOLIST 1 @x,"
    "QUANTILE 2 @x 0.5,RANDOM_SAMPLE 2 @t 2,FIRST_VALUE 4 @t BY @x DESC"
).split(",")
NOISE = [bytes([code]) for code in b"()[]{}|@$*%~-\\\"':;=> ,.?0\0\xff"] + (
    b"nan inf -1 1e999 99999999999999999999 => AS TAG TEXT NUMERIC GEO NOINDEX UNF INT8 BFLOAT16 "
    b"FLOAT16 FLOAT64 $ $..* STOPWORDS"
).split()


def random_document(rng: Random) -> bytes:
    def text() -> str:
        return " ".join(rng.choices(WORDS, k=rng.randrange(6)))

    makers = {
        "t": text,
        "u": text,
        "c": lambda: rng.choice(WORDS),
        "n": lambda: rng.randrange(5),
        "g": lambda: f"{rng.randrange(5)},{rng.randrange(5)}",
        "v": lambda: rng.choices([0, 0.1, 0.3, -1, 1e-42, 1e30], k=3),
    }
    document = {
        name: rng.choice([make(), make(), make(), [make(), make()], None])
        for name, make in makers.items()
    }
    if rng.random() < 0.1:
        document[rng.choice("tucngv")] = rng.choice([{}, [], [[]], True, "x", 1e300, [1e300] * 3])
    return json.dumps(document).encode()


def random_query(rng: Random, depth: int) -> str:
    if not depth:
        return rng.choice(CLAUSES)
    parts = (random_query(rng, rng.randrange(depth)) for _ in "AB")
    return rng.choice(FORMS).translate(dict(zip(b"AB", parts, strict=True)))


def mutate(rng: Random, arguments: list[bytes]) -> list[bytes]:
    arguments = arguments.copy()
    while arguments and rng.random() < 0.4:
        at = rng.choice([0, rng.randrange(len(arguments))])
        old, cut = arguments[at], rng.randrange(len(arguments[at]) + 1)
        edited = old[:cut] + rng.choice([b"", *NOISE]) + old[cut + rng.randrange(3) :]
        choices = [[edited], [edited], [old[:cut]], [], [rng.choice(NOISE)], [old, old]]
        arguments[at : at + 1] = rng.choice(choices)
    return arguments


def random_search(rng: Random) -> list[bytes]:
    query = random_query(rng, rng.randrange(4))
    if rng.random() < 0.2:
        query = f"({query})=>[KNN {rng.choice([0, 1, 5, 60])} @v $v AS d]"
    options = " ".join(rng.sample(OPTIONS, rng.randrange(4))).encode().split()
    vector = struct.pack("<3f", *rng.choices([0, 0.1, 0.7, -1], k=3))
    word = rng.choice(WORDS + CLAUSES).encode()
    parameters = [b"PARAMS", b"6", b"n", b"3", b"w", word, b"v", vector]
    return mutate(rng, [query.encode(), *options, *parameters])


def random_expression(rng: Random, depth: int) -> str:
    if not depth:
        return rng.choice(OPERANDS)
    name, (_, fewest, most) = rng.choice([*functions.FUNCTIONS.items(), (b"case", (None, 3, 3))])
    parts = [random_expression(rng, rng.randrange(depth)) for _ in range(4)]
    call = f"{name.decode()}({','.join(parts[: rng.randint(fewest, min(most, 4))])})"
    binary = f"{parts[0]} {rng.choice(OPERATORS)} {parts[1]}"
    return rng.choice([call, call, binary, f"({binary})", rng.choice("!-") + parts[0]])


def random_aggregation(rng: Random) -> list[bytes]:
    stages = [
        ["APPLY", random_expression(rng, 3), "AS", "x"],
        ["FILTER", random_expression(rng, 2)],
        f"GROUPBY 1 {rng.choice(OPERANDS[:6])} REDUCE {rng.choice(REDUCERS)} AS y".split(),
        "SORTBY 3 @x DESC @n MAX 9".split(),
        "LIMIT 1 20".split(),
    ]
    words = ["*", "APPLY", random_expression(rng, 2), "AS", "x"]
    words += [word for stage in rng.sample(stages, rng.randrange(3)) for word in stage]
    return mutate(rng, [word.encode() for word in [*words, *"PARAMS 4 n 3 w red".split()]])


def random_hybrid(rng: Random) -> list[bytes]:
    words = ["SEARCH", random_query(rng, 2), "YIELD_SCORE_AS", "x", "VSIM", "@v", "$v"]
    words += rng.choice(["", "KNN 2 K 30", "RANGE 2 RADIUS 1"]).split()
    words += rng.choice([[], ["FILTER", random_query(rng, 1)]])
    words += rng.choice(["", "COMBINE RRF 2 WINDOW 3", "COMBINE LINEAR 2 ALPHA -1"]).split()
    words += rng.choice(["", "LOAD 2 @n @__score", "LOAD *", "SORTBY 1 @x LIMIT 2 50"]).split()
    vector = struct.pack("<3f", *rng.choices([0, 0.1, 0.7, -1], k=3))
    return mutate(rng, [*map(str.encode, [*words, *"PARAMS 6 n 3 w red v".split()]), vector])


def aggregate(begin: Callable, arguments: list[bytes], documents: dict[bytes, bytes]) -> bytes:
    """`begin` is a method of an index, which returns the request and its rows."""
    try:
        reply = aggregated(
            *begin(arguments, documents.__getitem__), Cursors(None, None), ResultGuard()
        )
    except CommandError as error:
        return encode(error, 2)
    reply = finish(reply.steps) if isinstance(reply, SteppedReply) else reply
    return encode(reply, 2) + encode(reply, 3)


def answer(index: Index, arguments: list[bytes], documents: dict[bytes, bytes]) -> bytes:
    try:
        reply = index.search(arguments, documents.__getitem__)
    except CommandError as error:
        return encode(error, 2)
    return encode(reply, 2) + encode(reply, 3)


def run(seed: int, searches: int = 400) -> int:
    """Check one seed, and return how many searches found something."""
    rng = Random(seed)
    definition = (DEFINITION + ["L2", "IP", "COSINE"][seed % 3]).encode().split()
    fresh, used = (Index(b"i", parse_schema(definition)) for _ in range(2))
    empty_bytes = used.memory_bytes()
    documents = {b"k%d" % number: random_document(rng) for number in range(rng.choice([3, 200]))}
    for number in rng.sample(range(300), 300):
        used.put(b"k%d" % number, random_document(rng))
    for number in rng.sample(range(300), 300):
        if (key := b"k%d" % number) in documents:
            used.put(key, documents[key])
        else:
            used.remove(key)
    for key, source in documents.items():
        fresh.put(key, source)
    found = 0
    for _ in range(searches):
        arguments = random_search(rng)
        try:
            reply = answer(fresh, arguments, documents)
            assert reply == answer(used, arguments, documents)
            found += not reply.startswith((b"-", b"*1\r"))
            check_definition(mutate(rng, definition), definition, arguments, documents)
            arguments = random_aggregation(rng)
            reply = aggregate(fresh.aggregate, arguments, documents)
            assert reply == aggregate(used.aggregate, arguments, documents)
            arguments = random_hybrid(rng)
            reply = aggregate(fresh.hybrid, arguments, documents)
            assert reply == aggregate(used.hybrid, arguments, documents)
        except Exception as error:
            error.add_note(f"python -m tests fuzz-search --seed {seed}: {arguments}")
            raise
    for key in documents:
        used.remove(key)
    assert used.memory_bytes() == empty_bytes, seed
    return found


def check_definition(
    mutated: list[bytes], original: list[bytes], search: list[bytes], documents: dict[bytes, bytes]
) -> None:
    if mutated == original:
        return
    try:
        index = Index(b"i", parse_schema(mutated))
    except CommandError:
        return
    answer(index, search, documents)
    if index.schema.is_json:
        index.put(b"k0", documents[b"k0"])
    answer(index, search, documents)
    encode(index.info(1.0, 0), 3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    warnings.simplefilter("error")  # numpy reports overflows as warnings
    seed, found, end = options.seed, 0, time.monotonic() + options.seconds
    while time.monotonic() < end:
        found += run(seed)
        seed += 1
    print(f"seeds {options.seed} to {seed - 1} passed; {found} searches found documents")
