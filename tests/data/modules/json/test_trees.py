"""Documents stay parsed. Parsing or printing one allocates its size, by which these tests count."""

import json
import tracemalloc

import pytest

from respkv.data.modules.json.editing import Editor
from respkv.data.modules.json.paths import ROOT
from respkv.data.modules.json.value import TREES, Document
from tests.data.modules.json.test_commands import CASES, DOCUMENT, call_of, expected_text
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedServer

MIB = 1 << 20


def allocated_bytes(work, *arguments):
    tracemalloc.start()
    try:
        work(*arguments)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def array_of(size):
    return json.dumps([{"n": 1, "text": "x" * 4_000}] * (size // 4_000))


@pytest.fixture
def simulated():
    with SimulatedServer("--cache-memory", "64mb") as server:
        yield server


@pytest.fixture
def client(simulated):
    return InlineClient(simulated.leader())


@pytest.mark.parametrize(("count", "size"), [(24, MIB), (300, 40_000)])
def test_documents_that_fit_the_cache_stay_parsed(simulated, client, count, size):
    client.call("JSON.SET", "0", "$", array_of(size))
    client.pipeline(*[f"COPY 0 {key}" for key in range(1, count)])
    simulated.advance(0.2)
    appends = [f"JSON.ARRAPPEND {key} $ 1" for key in range(count)]
    assert client.pipeline(*appends) == [[size // 4_000 + 1]] * count
    assert allocated_bytes(client.pipeline, *appends) < MIB


def test_a_small_document_does_not_evict_a_large_one():
    TREES.fit(0)
    large, small = Document(b'{"a":"%b"}' % (b"x" * 18 * MIB)), Document(b"{}")

    def change_both():
        for document in (large, small):
            Editor(document, ROOT).put(("n",), 1)

    change_both()
    assert allocated_bytes(change_both) < MIB


def test_a_path_neither_prints_nor_parses_the_document(client):
    client.call("JSON.SET", "doc", "$", array_of(2 * MIB))
    for command in [
        "JSON.GET doc $[3:5]",
        "JSON.GET doc $[3,5].n $[0]",
        "JSON.GET doc $[3][?(@==1)]",
        "JSON.MGET doc doc $[3]..n",
        "JSON.OBJLEN doc $[3:5]",
        "JSON.DEBUG MEMORY doc",
        "JSON.MSET doc $[3].n 2 doc $[4:6].n 3",
        "JSON.NUMINCRBY doc $[3:5].n 1",
        ["EVAL", "return redis.call('JSON.ARRAPPEND', KEYS[1], '$', 1)", "1", "doc"],
    ]:
        replies = client.pipeline(command, "JSON.ARRAPPEND doc $ 1")
        assert isinstance(replies[0], (bytes, int, list)), replies
        assert allocated_bytes(client.pipeline, command, "JSON.ARRPOP doc") < MIB, command


def test_no_write_changes_the_fork_of_a_long_read(simulated, client):
    (replica,) = simulated.leader().machine.node.replicas()
    for line, reply, *changes in CASES:
        client.pipeline(["JSON.SET", "doc", "$", DOCUMENT], "JSON.SET doc $.n 1")
        fork = replica.keyspace.lookup(b"doc").fork()
        assert client.call(*call_of(line)) == reply
        assert (fork.dump(), client("JSON.GET doc")) == (DOCUMENT, expected_text(changes)), line


def test_a_failed_mset_leaves_a_parsed_document_unchanged(client):
    client.pipeline("JSON.SET doc $ [[0],[0]]", "JSON.MSET doc $[0][0] 1")
    assert "does not exist" in client("JSON.MSET doc $[0][0] 2 doc $[1][0] 2 doc $.a.b 2")
    assert client("JSON.GET doc $[*]") == b"[[1],[0]]"


def test_a_tree_goes_with_its_document(simulated, client):
    client.pipeline(["JSON.SET", "doc", "$", array_of(MIB)], "JSON.ARRLEN doc")
    simulated.advance(10)
    before = TREES.memory_bytes()
    client("DEL doc")
    simulated.advance(10)
    assert TREES.memory_bytes() < before - MIB


def test_changes_survive_when_more_documents_are_used_than_stay_parsed(simulated, client):
    client("CONFIG SET cache-memory 1mb")
    simulated.advance(0.2)
    keys = [f"k{number}" for number in range(600)]
    for line in ("JSON.SET {} $ []", "JSON.ARRAPPEND {} $ 1", "JSON.ARRAPPEND {} $ 2"):
        client.pipeline(*map(line.format, keys))
    assert set(client.call("JSON.MGET", *keys, ".")) == {b"[1,2]"}
