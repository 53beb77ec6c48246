"""Unusual names and values in paths, and calls that multiply their work or memory."""

import json
import tracemalloc

import pytest

from respkv.data.modules.json.editing import Editor
from respkv.data.modules.json.paths import ROOT
from respkv.data.modules.json.value import PARSED_BYTES_MIN, TREES, Document
from tests.harness.client import InlineClient


@pytest.fixture
def client(server):
    with InlineClient(server) as client:
        yield client


def store(client, value, key="doc"):
    assert client.call("JSON.SET", key, "$", json.dumps(value)) == b"OK"


def test_a_filter_distinguishes_large_integers(client):
    store(client, [2**53, 2**53 + 1])
    assert client(f"JSON.DEL doc $[?(@=={2**53 + 1})]") == 1
    assert client("JSON.GET doc") == b"[%d]" % 2**53


def test_a_filter_accepts_unusual_names(client):
    for name in ("2fa", "1", "$id", "@type", "a:b", "a-b", "in"):
        store(client, [{name: {name: 1.5}}, {name: {name: 1}}])
        assert client(f"JSON.GET doc $[?(@.{name}.{name}>1.25)].{name}.{name}") == b"[1.5]"


def test_a_comparison_holds_for_any_selected_value(client):
    store(client, [{"id": 1, "tags": ["x", "y"]}, {"id": 2, "tags": ["y"]}, {"id": 3, "tags": []}])
    for test, ids in {
        '@.tags[*]=="x"': [1],
        '"y"==@.tags[*]': [1, 2],
        '@.tags[*]=~"^x"': [1],
        '"x" in @.tags': [1],
        "@.id<>1": [2, 3],
    }.items():
        assert json.loads(client.call("JSON.GET", "doc", f"$[?({test})].id")) == ids, test


@pytest.mark.slow
def test_a_filter_compares_members_of_every_type(client):
    values = [1, 1.0, 2, True, None, "1", "b", [1], {"0": 1}]
    items = [{"at": at, "v": value} for at, value in enumerate(values)]
    store(client, {"least": 2, "items": [*items, {"at": 9}, 5]})
    for test, positions in {
        "@.v==1": [0, 1],
        "@.v!=1 && @.at<5": [2, 3, 4],
        "@.v>=$.least": [2],
        '@.v>"1"': [6],
        "@.v==true || @.v==null": [3, 4],
        "@.v[0]==1": [7],
        "@.v[-1]<=1": [7],
        "@.v[-2]": [],
        "@.v==$.absent": [9],
        "length(@.v)==1": [5, 6, 7, 8],
    }.items():
        reply = client.call("JSON.GET", "doc", f"$.items[?({test})].at")
        assert json.loads(reply) == positions, test


def test_every_read_can_filter_a_large_document(client):
    store(client, [{"id": number, "name": "abc"} for number in range(70_000)])
    assert client("JSON.TYPE doc $[?(@.id==69999)]") == [b"object"]
    assert client("JSON.STRLEN doc $[?(@.id==69999)].name") == [3]
    assert "does not exist" in client("JSON.STRLEN doc .[?(@.id<0)]")


def test_every_scalar_exists(client):
    store(client, [False, 0, "", None])
    for test in ("@", "count(@)==1", "value(@)==@"):
        assert client(f"JSON.GET doc $[?({test})]") == b'[false,0,"",null]'


def test_a_name_with_escapes_adds_a_member(client):
    names = ["é", "😀", 'a"b', "a\\u0041", "a\nb", ""]
    store(client, {})
    for quoted in (*map(json.dumps, names), r" 'it\'s' "):
        assert client.call("JSON.SET", "doc", f"$[{quoted}]", "1") == b"OK"
    assert list(json.loads(client("JSON.GET doc"))) == [*names, "it's"]


def test_only_a_pattern_without_repeats_may_search_a_long_string(client):
    store(client, ["ab" * 500_000 + "c"])
    assert "too much work" in client.call("JSON.STRLEN", "doc", '$[?(@=~"[ab]*[cd]")]')
    assert client.call("JSON.STRLEN", "doc", '$[?(@=~"bc")]') == [1_000_001]


def test_copies_of_a_value_count_as_work(client):
    store(client, [0] * 1000)
    for call in (
        ["JSON.MERGE", "doc", "$[*]", json.dumps(dict.fromkeys(range(500), 1))],
        ["JSON.SET", "doc", "$[*]", json.dumps([[]] * 2000)],
        ["JSON.MSET", *["doc", "$[*]", json.dumps("a" * 10_000)] * 10],
    ):
        assert "too much work" in client.call(*call)
    assert json.loads(client("JSON.GET doc")) == [0] * 1000


def test_overlapping_matches_are_limited_across_keys(client):
    for key in "abc":
        store(client, ["a" * 100_000], key)
    assert "64 MiB" in client(f"JSON.MGET a b c $[{'0,' * 230}0]")


def test_documents_that_grow_do_not_all_stay_parsed():
    TREES.fit(0)
    documents = [Document(b"{}") for _ in range(48)]
    tracemalloc.start()
    try:
        for document in documents:
            Editor(document, ROOT).put(("a",), "a" * (1 << 20))
            document.dump()
        only_trees = tracemalloc.Filter(True, __file__)
        traces = tracemalloc.take_snapshot().filter_traces([only_trees]).traces
    finally:
        tracemalloc.stop()
    assert sum(trace.size for trace in traces) < 1.5 * PARSED_BYTES_MIN
