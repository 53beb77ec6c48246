"""The query language, the options and the replies, as a client sees them."""

import json
import struct
from collections.abc import Iterator
from functools import partial
from math import log, nan
from typing import Any

import pytest
import redis

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.manual.pages import examples

VECTOR = "VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC"
SCHEMA = (
    "title TEXT WEIGHT 2 body TEXT NOSTEM INDEXEMPTY color TAG INDEXMISSING INDEXEMPTY "
    f"color AS exact TAG CASESENSITIVE SEPARATOR ; price NUMERIC place GEO v {VECTOR} L2"
)
vector = struct.Struct("<2f").pack
NAMES = ("title", "body", "color", "price", "place", "v")
ROWS = {
    "a": ("Red running shoes", "notes.mira", "Red, sky-blue", "10", "13.4,52.5", vector(0, 0)),
    "b": ("Shoes for the red run", "running", "red", "20", "179.99,0", vector(1, 0)),
    "c": ("ÉTÉ e\\-mail", "red", "", "-5", None, vector(0, 2)),
    "d": ("hat", "", None, None, None, None),
}
# The query, its options, and the keys that it finds.
MATCHES = r"""
* ## abcd
runs ## ab
run # VERBATIM # b
@body:run ##
@title|body:red ## abc
red # INFIELDS 1 body # c
the ##
the hat ## d
@title:the hat # DIALECT 2 # d
@title:the @color:{red} ## b
@title:("will") @color:{red} ##
@title:(-the) @color:{red} ## a
@title:shoes.for ## b
@title:("shoes.for") ## b
the hat # NOSTOPWORDS #
été e\-mail ## c
mail ##
"shoes for the red" ## b
"red run" ## b
@title:'shoes red' ## ab
@title:'shoes red' # DIALECT 2 # b
@title:$p # PARAMS 2 p Runs # ab
@title:$p # PARAMS 2 p red,running #
@title:$p # PARAMS 2 p e-mail # c
@title:$p # PARAMS 2 p e\-mail # c
@body:notes.mi* # DIALECT 2 # a
@body:("notes.mira") ## a
@body:"" ## d
*nin* ## ab
w'?t?' ## c
%hot% ## d
%hoot% ##
%%hoot%% ## d
red shoes # SLOP 0 # b
red shoes # INORDER # a
(red (shoes|hat))=>{$slop: 1; $inorder: true} ## a
-red shoes ## cd
-red shoes # DIALECT 2 #
@title:shoes mira ##
@title:shoes mira # DIALECT 2 # a
hat | @price:[10 10] @color:{red} ## a
hat | @price:[10 10] @color:{red} # DIALECT 2 # ad
@color:{ RED } ## ab
@color:{sky\-blue | green} @color:{"sky-blue"} @color:{sky*} @color:{*blue} ## a
@color:{sky\*} ##
@exact:{Red\,\ sky\-blue|RED} ## a
@exact:{$a $b} # PARAMS 4 a Red, b sky-blue # a
@exact:{x | Red, $b*} # PARAMS 2 b sky # a
@exact:{$a $b} # PARAMS 4 a Red, b * #
@exact:{from $5} ##
@color:{""} ## c
@title:red=shoes ## ab
red = shoes= # DIALECT 2 # ab
red=>[KNN 1 @v $v] ## a
ismissing(@color) ## d
-@color:{red} ## cd
@price:[(10 +inf] ## b
@price:[-inf (10] ## c
@price:[10] ## a
@price>=10 @price<20 ## a
@price!=10 ## bcd
@price==-$n # PARAMS 2 n 5 # c
@place:[13.4 52.6 11.2 km] ## a
@place:[13.4 52.6 11.1 km] ##
* # GEOFILTER place -179.99 0 2 mi # b
* # FILTER price (-5 20 INKEYS 3 b c x # b
@v:[VECTOR_RANGE 1 $v] ## ab
(-@price:[10 10])=>[KNN 1 @v $v EF_RUNTIME 10] ## b
*=>[KNN 9 @v $v] ## abc
"""
REFUSALS = r"""
(red ## Syntax error at offset 4
red| ## Syntax error
@color:{red ## Syntax error
@size:{x} ## Unknown field 'size'
@color:red ## use @field:{tag}
@price:[nan 1] ## expected a number
@place:[0 91 1 km] ## latitude
ismissing(@price) ## INDEXMISSING
@color:{$x} ## No such parameter
*=>[KNN 1 @v $x] # PARAMS 2 x abc # size is 3 bytes
*=>[KNN 1 @v $v AS price] ## already exists
red=>{$phonetic: true} ## phonetic
* # HIGHLIGHT # HIGHLIGHT
* # SCORER HAMMING # HAMMING
* # DIALECT 5 # DIALECT
* # LIMIT -1 1 # LIMIT
* # SORTBY size # 'size'
"""


def cases(table: str) -> list[list[str]]:
    return [[cell.strip() for cell in line.split("#")] for line in table.strip().splitlines()]


@pytest.fixture
def shop(server: ServerProcess) -> Iterator[Client]:
    with Client(server.port) as client:
        client.call("FT.CREATE", "shop", "SCHEMA", *SCHEMA.split())
        for key, row in ROWS.items():
            pairs = [pair for pair in zip(NAMES, row, strict=True) if pair[1] is not None]
            client.call("HSET", key, *(item for pair in pairs for item in pair))
        yield client
        client.call("FLUSHALL")


def search(client: Client, query: str, options: str = "", index: str = "shop") -> Any:
    return client.call(
        "FT.SEARCH", index, query, *options.split(), "PARAMS", "2", "v", vector(0, 0)
    )


def test_queries_find_their_documents(shop: Client) -> None:
    for query, options, keys in cases(MATCHES):
        total, *found = search(shop, query, f"NOCONTENT {options}")
        assert (total, b"".join(sorted(found)).decode()) == (len(keys), keys), (query, options)


def test_bad_queries_are_refused_with_their_cause(shop: Client) -> None:
    limits = [["(" * 99, "", "64 levels"], ["x " * 20_000, "", "terms"], ["x" * 2**20, "", "bytes"]]
    for query, options, cause in cases(REFUSALS) + limits:
        assert cause in str(search(shop, query, options))


def test_bad_definitions_are_refused_with_their_cause(shop: Client) -> None:
    for definition, cause in {
        "SKIPINITIALSCAN SCHEMA t TEXT": "SKIPINITIALSCAN",
        "LANGUAGE chinese SCHEMA t TEXT": "chinese",
        "SCHEMA t TEXT PHONETIC dm:en": "PHONETIC",
        "SCHEMA t GEOSHAPE": "GEOSHAPE",
        "SCHEMA t TEXT t TAG": "Duplicate",
        "SCHEMA v VECTOR FLAT 2 DIM 2": "needs TYPE",
        "ON JSON SCHEMA $[ TAG": "path",
    }.items():
        assert cause.lower() in str(shop.call("FT.CREATE", "bad", *definition.split())).lower()
    assert shop.call("FT._LIST") == [b"shop"]


def test_a_parameter_is_never_syntax(shop: Client) -> None:
    for value in ["*", "re*", "x|red", "x}|@color:{red", "-x", "$v", "the"]:
        for query in ["@color:{$p}", "shoes @title:$p"]:
            assert search(shop, query, f"PARAMS 2 p {value}") == [0]
        shop.call("HSET", "e", "color", value)
        assert search(shop, "@color:{$p}", f"NOCONTENT PARAMS 2 p {value}") == [1, b"e"]


def test_scores_are_bm25(shop: Client) -> None:
    shop.call("HSET", "d", "title", "hat hats hat hat", "body", "hat")
    frequency, length, mean_length = 2 * 4 + 1, 5, (5 + 4 + 3 + 5) / 4
    saturation = frequency + 1.2 * (0.25 + 0.75 * length / mean_length)
    score = log(1 + 3.5 / 1.5) * frequency * 2.2 / saturation
    reply = search(shop, "~hat=>{$weight: 3}", "NOCONTENT WITHSCORES")
    assert reply[1::2] == [b"d", b"a", b"b", b"c"]
    assert list(map(float, reply[2::2])) == pytest.approx([3 * score, 0, 0, 0])


def test_replies_have_the_shape_of_their_protocol(shop: Client) -> None:
    request = "*=>[KNN 3 @v $v]", "LIMIT 2 1 RETURN 5 __v_score absent price AS p"
    assert search(shop, *request) == [3, b"c", [b"__v_score", b"4", b"p", b"-5"]]
    shop.call("HELLO", "3")
    result = {b"id": b"c", b"extra_attributes": {b"__v_score": b"4", b"p": b"-5"}, b"values": []}
    assert search(shop, *request) == {
        b"attributes": [],
        b"format": b"STRING",
        b"results": [result],
        b"total_results": 3,
        b"warning": [],
    }


def test_a_large_page_arrives_whole(shop: Client) -> None:
    shop.pipeline(*(["HSET", f"k{number}", "price", str(number)] for number in range(100, 1300)))
    request = "@price>=100", "LIMIT 0 1000000 SORTBY price"
    assert search(shop, *request)[2::2] == [[b"price", b"%d" % n] for n in range(100, 1300)]
    shop.call("HELLO", "3")
    found = [result[b"id"] for result in search(shop, *request)[b"results"]]
    assert found == [b"k%d" % number for number in range(100, 1300)]
    assert search(shop, "hat")[b"total_results"] == 1


def test_json_paths_may_select_several_values(shop: Client) -> None:
    schema = f"$.t[*] AS t TEXT $.ok AS ok TAG $.n AS n NUMERIC $.v[*] AS v {VECTOR} L2"
    shop.call("FT.CREATE", "docs", "ON", "JSON", "SCHEMA", *schema.split())
    document = {"t": ["red", None, "hat"], "ok": True, "n": [1, 9], "v": [[3, 0], [2, 0]]}
    text = json.dumps(document, separators=(",", ":")).encode()
    shop.call("JSON.SET", "j", "$", text)
    find = partial(search, shop, index="docs")
    assert find("red hat @ok:{true} @n:[9 9] @n:[0 10]") == [1, b"j", [b"$", text]]
    assert find('"red hat" | @n:[2 8]') == [0]
    reply = find("*=>[KNN 5 @v $v AS d]", "RETURN 3 d t $.n")
    assert reply == [1, b"j", [b"d", b"4", b"t", b"red", b"$.n", b"[1,9]"]]
    assert find("*", "RETURN 1 t DIALECT 3")[2] == [b"t", b'["red",null,"hat"]']


def test_null_and_an_empty_array_are_not_missing(shop: Client) -> None:
    shop.call(
        "FT.CREATE docs ON JSON SCHEMA $.a AS a TAG INDEXMISSING $.b AS b NUMERIC INDEXMISSING".split()
    )
    for key, text in {
        "absent": "{}",
        "null": '{"a":null,"b":null}',
        "empty": '{"a":[],"b":[]}',
    }.items():
        shop.call("JSON.SET", key, "$", text)
    for field in "ab":
        assert search(shop, f"ismissing(@{field})", "NOCONTENT", "docs") == [1, b"absent"]


def test_clients_that_read_by_position_or_by_text_are_served(shop: Client) -> None:
    assert str(shop.call("FT.DROPINDEX", "absent")) == "Unknown index name"
    assert "no such index; 'absent' not found" in str(shop.call("FT.INFO", "absent"))
    info = shop.call("FT.INFO", "shop")
    assert (info[8:10], info[44], info[46]) == ([b"num_docs", 4], b"gc_stats", b"cursor_stats")
    shop.pipeline("HELLO 3", "CLIENT SETINFO LIB-NAME GlidePy")
    assert shop.call("FT.INFO", "shop")[8:10] == info[8:10]
    assert search(shop, "hat", "NOCONTENT") == [1, b"d"]


def test_a_document_that_cannot_be_indexed_is_counted_until_it_is_fixed(shop: Client) -> None:
    shop.call("HELLO", "3")
    for field, value in [("price", "x"), ("place", "1"), ("v", "abc"), ("v", vector(nan, 0))]:
        shop.call("HSET", "d", field, value)
        assert search(shop, "hat")[b"total_results"] == 0
        info = shop.call("FT.INFO", "shop")
        assert (info[b"num_docs"], info[b"hash_indexing_failures"]) == (3, 1)
        assert info[b"Index Errors"][b"last indexing error key"] == b"d"
        assert f"'{field}'".encode() in info[b"Index Errors"][b"last indexing error"]
        shop.call("HDEL", "d", field)
        assert search(shop, "hat")[b"total_results"] == 1
        assert shop.call("FT.INFO", "shop")[b"hash_indexing_failures"] == 0


def test_the_example_of_the_manual_runs(server: ServerProcess) -> None:
    names: dict[str, redis.Redis] = {}
    exec(examples("search.md").replace("Redis(", f"Redis(port={server.port}, "), names)
    with names["r"] as client:
        client.flushall()


def test_dismax_sums_frequencies_and_takes_the_best_alternative(shop: Client) -> None:
    shop.call("HSET", "e", "title", "cap cap sock", "body", "cap belt")
    for query, score in {"cap sock": 7, "cap|sock": 5, "(cap|sock) belt": 6, "belt|x": 1}.items():
        reply = shop.call("FT.SEARCH", "shop", query, "SCORER", "DISMAX", "WITHSCORES")
        assert float(reply[2]) == score, query
