"""FT.HYBRID, DIALECT 4 and SVS-VAMANA, as a client sees them."""

import json
import struct
from random import Random

import pytest

from respkv.base.semantics import HYBRID_SEMANTICS
from respkv.tools.remote.index_info import definition_from_info
from respkv.tools.remote.indexes import is_same_index
from tests.data.commands.newer.test_before_upgrade import UPGRADE
from tests.data.search.test_aggregations import text_of
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

SCHEMA = "title TEXT color TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
SVS = "v VECTOR SVS-VAMANA 10 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 COMPRESSION LeanVec4x8 REDUCE 1"
# By `shoe`, the order is a, b. By the distance from the origin, it is c, b, d; e has no vector.
DOCUMENTS = {
    "a": ("shoe shoe", "red", 1, (3, 0)),
    "b": ("shoe hat", "blue", 2, (1, 0)),
    "c": ("hat", "red", 3, (0, 0)),
    "d": ("sock", "blue", 4, (0, 2)),
}


def blob(*numbers):
    return struct.pack("<2f", *numbers)


def fill(client, schema=SCHEMA):
    assert client(f"FT.CREATE idx SCHEMA {schema}") == b"OK"
    for key, (title, color, n, vector) in DOCUMENTS.items():
        client.call("HSET", key, "title", title, "color", color, "n", str(n), "v", blob(*vector))
    client("HSET e title scarf")


@pytest.fixture
def client(server):
    with InlineClient(server) as client:
        fill(client)
        yield client


def hybrid_call(line, vector=(0, 0)):
    return ["FT.HYBRID", "idx", *line.split(), "PARAMS", "2", "v", blob(*vector)]


def pairs(items):
    return dict(zip(items[::2], items[1::2], strict=True))


def rows_of(client, line, vector=(0, 0)):
    return [pairs(row) for row in pairs(client.call(*hybrid_call(line, vector)))[b"results"]]


def keys_of(client, line):
    return b"".join([row[b"__key"] for row in rows_of(client, line)]).decode()


@pytest.mark.parametrize(
    ("line", "keys"),
    [
        ("SEARCH shoe VSIM @v $v", "bacd"),
        ("SEARCH shoe VSIM @v $v KNN 4 K 1 EF_RUNTIME 10", "acb"),  # a and c tie
        ("SEARCH shoe VSIM @v $v COMBINE RRF 2 WINDOW 1", "ac"),
        ("SEARCH shoe VSIM @v $v COMBINE RRF", "bacd"),
        ("SEARCH scarf VSIM @v $v RANGE 4 RADIUS 1 EPSILON 0.1", "ceb"),
        ("SEARCH none VSIM @v $v RANGE 2 RADIUS 99 COMBINE RRF 2 WINDOW 2", "cb"),
        ("SEARCH none VSIM @v $v RANGE 2 RADIUS 4 FILTER @color:{blue}", "bd"),
        ("SEARCH shoe VSIM @v $v KNN 2 K 1 FILTER @n:[4,4]", "adb"),
        ("SEARCH none VSIM @v $v YIELD_SCORE_AS s FILTER 3 @n>2 POLICY ADHOC", "cd"),
        ("SEARCH none VSIM @v $v YIELD_SCORE_AS s FILTER @n>2 COMBINE RRF 0", "cd"),
        ("SEARCH none VSIM @v $v YIELD_SCORE_AS s FILTER @s<0.4", "da"),
        ("SEARCH none VSIM @v $v FILTER @n>9", ""),
        ("SEARCH shoe VSIM @v $v COMBINE LINEAR 4 ALPHA 1 BETA 0", "abcd"),
        ("SEARCH shoe VSIM @v $v COMBINE LINEAR 4 ALPHA 0 BETA 1", "cbda"),
        ("SEARCH shoe VSIM @v $v LIMIT 1 2 TIMEOUT 1 NOSORT", "ac"),
        ("SEARCH shoe VSIM @v $v SORTBY 2 @n DESC", "dcba"),
        ("SEARCH shoe VSIM @v $v LIMIT 1 2 SORTBY 2 @n DESC", "cb"),
    ],
)
def test_the_order_of_the_results(client, line, keys):
    assert keys_of(client, line) == keys


def test_the_reply_has_the_named_scores_and_the_loaded_fields(client):
    sides = "SEARCH @color:{red} YIELD_SCORE_AS t VSIM @v $v KNN 2 K 2 YIELD_SCORE_AS s"
    for rest, expected in {
        "LIMIT 0 1": "[[t 0 s 1 __key c __score 0.032522474881]]",
        "COMBINE LINEAR 2 YIELD_SCORE_AS c": "[[t 0 s 1 c 0.7 __key c] [s 0.5 c 0.35 __key b] "
        "[t 0 c 0 __key a]]",
        "COMBINE RRF 2 CONSTANT 1 YIELD_SCORE_AS c LOAD 1 @n LIMIT 1 1": "[[t 0 c 0.5 n 1]]",
        "LOAD 1 @color GROUPBY 1 @color REDUCE COUNT 0 AS k": "[[color red k 2] [color blue k 1]]",
    }.items():
        assert text_of(pairs(client.call(*hybrid_call(f"{sides} {rest}")))[b"results"]) == expected
    client("HELLO 3")
    reply = client.call(*hybrid_call(f"{sides} LIMIT 0 0"))
    assert reply.pop(b"execution_time") > 0
    assert reply == {b"total_results": 3, b"results": [], b"warnings": []}


@pytest.mark.parametrize("metric", ["L2", "IP", "COSINE"])
@pytest.mark.parametrize("method", ["RRF", "LINEAR"])
def test_the_scores_follow_from_two_searches(server, metric, method):
    rng, vector = Random(1), (0.6, -0.8)
    with InlineClient(server) as client:
        schema = f"$.t AS t TEXT $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC {metric}"
        client(f"FT.CREATE idx ON JSON SCHEMA {schema}")
        words = ["red", "shoe", "hat"]
        made = [{"t": " ".join(rng.choices(words, k=4)), "v": [rng.random(), 1]} for _ in range(60)]
        client.pipeline(*[["JSON.SET", str(at), "$", json.dumps(made[at])] for at in range(60)])
        texts = pairs(client("FT.SEARCH idx red|hat NOCONTENT WITHSCORES LIMIT 0 20")[1:])
        knn = "*=>[KNN 10 @v $v AS d]", "RETURN", "1", "d", "PARAMS", "2", "v", blob(*vector)
        distances = {
            k: float(d[1]) for k, d in pairs(client.call("FT.SEARCH", "idx", *knn)[1:]).items()
        }
        similar = {k: 1 / (1 + d) if metric == "L2" else 1 - d / 2 for k, d in distances.items()}
        expected = {}
        for side, weight in (texts, 0.3), (similar, 0.7):
            for rank, (key, score) in enumerate(side.items(), 1):
                part = 1 / (60 + rank) if method == "RRF" else weight * float(score)
                expected[key] = expected.get(key, 0) + part
        line = f"SEARCH red|hat VSIM @v $v COMBINE {method} 0"
        rows = rows_of(client, f"{line} LIMIT 0 99", vector)
        assert {row[b"__key"]: float(row[b"__score"]) for row in rows} == pytest.approx(expected)
        assert rows == sorted(rows, key=lambda row: (-float(row[b"__score"]), row[b"__key"]))
        assert rows_of(client, line, vector) == rows[:10]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("shoe VSIM @v $v", "needs SEARCH"),
        ("SEARCH shoe LIMIT 0 1", "VSIM must follow"),
        ("SEARCH shoe VSIM v $v", "needs @field"),
        ("SEARCH shoe VSIM @n $v", "NUMERIC field"),
        ("SEARCH shoe VSIM @v $other", "No such parameter"),
        ("SEARCH shoe VSIM @v short", "invalid query vector"),
        ("SEARCH shoe VSIM @v $v KNN 2 EF_RUNTIME 1", "KNN needs K"),
        ("SEARCH shoe VSIM @v $v KNN 4 K 1 K 2", "only one 'K'"),
        ("SEARCH shoe VSIM @v $v KNN 4 K 1 RADIUS 2", "RADIUS"),
        ("SEARCH shoe VSIM @v $v RANGE 2 RADIUS nan", "RADIUS needs a number"),
        ("SEARCH shoe VSIM @v $v COMBINE MAX 0", "use RRF or LINEAR"),
        ("SEARCH shoe VSIM @v $v COMBINE RRF 2 ALPHA 1", "'ALPHA' of COMBINE RRF"),
        ("SEARCH shoe VSIM @v $v COMBINE LINEAR 2 BETA inf", "BETA needs a number"),
        ("SEARCH shoe VSIM @v $v COMBINE RRF 2 WINDOW 0", "WINDOW needs an integer"),
        ("SEARCH shoe YIELD_SCORE_AS s VSIM @v $v YIELD_SCORE_AS s", "already exists"),
        ("SEARCH shoe YIELD_SCORE_AS n VSIM @v $v", "already exists"),
        ("SEARCH shoe VSIM @v $v INKEYS 1 a", "Unknown argument 'INKEYS'"),
        ("SEARCH shoe VSIM @v $v WITHCURSOR", "not supported"),
    ],
)
def test_what_cannot_run_is_refused_by_name(client, line, cause):
    assert cause in client.call(*hybrid_call(line))


def test_only_a_query_that_needs_a_new_field_waits_for_it(client):
    client.pipeline(*[f"HSET many:{number} title x" for number in range(5_000)])
    client.until_run("FT.SEARCH idx * LIMIT 0 0")
    calls = [hybrid_call(f"SEARCH shoe VSIM @v $v FILTER {each}") for each in ("@n>1", "@e:{x}")]
    _, old, new = client.pipeline("MULTI", "FT.ALTER idx SCHEMA ADD e TAG", *calls, "EXEC")[-1]
    assert old[:2] == [b"total_results", 4]
    assert "still indexing" in str(new)


def test_a_follower_sees_every_acknowledged_write_on_both_sides():
    with SimulatedReplicatedCluster() as group:
        writer, reader = map(InlineClient, group.followers())
        fill(writer)
        line = "SEARCH new VSIM @v $v KNN 2 K 1"
        assert keys_of(reader, line) == "c"
        writer.call("HSET", "d", "title", "new", "v", blob(0, 0))
        writer("DEL c")
        assert keys_of(reader, line) == "d"
        replies = reader.pipeline("MULTI", "HSET a title new", hybrid_call(line), "EXEC")
        assert replies[-1][1][:2] == [b"total_results", 2]


def test_permissions_follow_those_of_a_search():
    with SimulatedReplicatedCluster() as group:
        admin = InlineClient(group.leader())
        fill(admin)
        for rules, is_allowed in {
            "~* +@search": True,
            "~a +@search": False,
            "~* +@all -@search": False,
        }.items():
            admin(f"ACL SETUSER ann reset on >pw {rules}")
            reply = InlineClient(group.leader(), "ann pw").call(*hybrid_call("SEARCH a VSIM @v $v"))
            assert ("NOPERM" not in str(reply)) == is_allowed, rules


def test_svs_vamana_is_exact_and_its_definition_can_be_read_back(server):
    with InlineClient(server) as client:
        fill(client, SVS)
        knn = "*=>[KNN 3 @v $v SEARCH_WINDOW_SIZE 1 USE_SEARCH_HISTORY OFF]"
        options = "NOCONTENT", "DIALECT", "4", "PARAMS", "2", "v", blob(0, 0)
        assert text_of(client.call("FT.SEARCH", "idx", knn, *options)) == "[3 c b d]"
        info = client("FT.INFO idx")
        assert "compression LeanVec4x8 reduced_dim 1" in text_of(info)
        assert is_same_index(definition_from_info(info), f"SCHEMA {SVS}".encode().split())


def test_both_wait_for_their_upgrade():
    with SimulatedReplicatedCluster() as group:
        for each in group.nodes:
            each.machine.member.view.semantics = HYBRID_SEMANTICS - 1
        group.advance(0.2)
        client = InlineClient(group.followers()[0])
        fill(client)
        assert UPGRADE in client.call(*hybrid_call("SEARCH shoe VSIM @v $v"))
        assert UPGRADE in client(f"FT.CREATE other SCHEMA {SVS}")
        assert UPGRADE in client(f"FT.ALTER idx SCHEMA ADD w{SVS}")


def test_the_number_of_queries_may_follow_the_index(client):
    name, index, *rest = hybrid_call("SEARCH shoe VSIM @v $v")
    plain = client.call(name, index, *rest)
    assert client.call(name, index, "2", *rest)[:4] == plain[:4]
    assert "only two subqueries" in str(client.call(name, index, "3", *rest))
