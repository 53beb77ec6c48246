"""An aggregation reads any number of documents in steps, all as they were when it began."""

import pytest

from respkv.data.keyspace.snapshots import database_view
from respkv.data.search import documents
from respkv.data.search.aggregation import replies, rows
from respkv.data.search.index import aggregate, matching
from tests.data.search.test_aggregations import text_of
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

NUMBERS = range(100, 300)
EXPORT = "FT.AGGREGATE idx * LOAD 1 @t WITHCURSOR COUNT 7"
ROWS = [[b"t", b"T%d" % n] for n in NUMBERS]
CREATE = {
    "HASH": "FT.CREATE idx SCHEMA t TEXT n NUMERIC",
    "JSON": "FT.CREATE idx ON JSON SCHEMA $.t AS t TEXT $.n AS n NUMERIC",
}
WRITE = {"HASH": "HSET d# t T# n #", "JSON": """JSON.SET d# $ '{"t":"T#","n":#}'"""}


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    """The documents can neither be loaded in one step, nor be held as rows."""
    monkeypatch.setattr(matching, "WORK_MAX", 1_000_000)
    monkeypatch.setattr(documents, "LOADED_KEYS_MAX", 10)
    monkeypatch.setattr(aggregate, "_CHUNK_BYTES", 20_000)
    monkeypatch.setattr(rows, "HELD_BYTES_MAX", 30_000)
    monkeypatch.setattr(replies, "AHEAD_BYTES_MAX", 0)


def filled(group, kind="HASH"):
    client = InlineClient(group.followers()[0])
    client.pipeline(CREATE[kind], *[WRITE[kind].replace("#", str(n)) for n in NUMBERS])
    return client


def read_all(client, reply):
    (total, *found), cursor = reply
    while cursor:
        (_, *more), cursor = client(f"FT.CURSOR READ idx {cursor} COUNT 50")
        found += more
    return [total, *found]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "cache"), [("HASH", "16kb"), ("HASH", "8mb"), ("JSON", "16kb")])
def test_no_later_write_changes_the_rows(kind, cache):
    with SimulatedReplicatedCluster("--cache-memory", cache) as group:
        client = filled(group, kind)
        for stages, due in {
            "APPLY substr(@t,0,2) AS p GROUPBY 1 @p REDUCE COUNT 0 AS c": "[2 [p T1 c 100] [p T2 c 100]]",
            "APPLY @n%2 AS n SORTBY 2 @n DESC LIMIT 1 2 LOAD 1 @t": "[200 [t T103 n 1] [t T105 n 1]]",
            "FILTER @n>149 SORTBY 2 @t DESC MAX 1": "[150 [n 299 t T299]]",
            "LOAD 1 @t LIMIT 31 1": "[200 [t T131]]",
        }.items():
            assert text_of(client(f"FT.AGGREGATE idx * {stages}")) == due
        assert client("FT.SEARCH idx * RETURN 1 t LIMIT 0 200")[2::2] == ROWS

        client.pipeline("EXPIRE d200 1", "HEXPIRE d201 1 FIELDS 1 t")
        first = client(EXPORT)
        client.pipeline("HSET d202 t x", "HSET d202 t y", "JSON.STRAPPEND d202 $.t '\"x\"'")
        client.pipeline("DEL d203", "SET d204 x", "RENAME d205 d206", "MOVE d207 1", "HSET e t x")
        group.advance(2.5)
        assert read_all(client, first) == [len(ROWS), *ROWS]

        distinct = "FT.AGGREGATE idx * GROUPBY 0 REDUCE TOLIST 1 @t"
        before = client(distinct)
        assert client.pipeline("MULTI", "SET x 1", distinct, "EXEC")[-1] == [b"OK", before]
        client = InlineClient(group.leader())
        assert client.pipeline("MULTI", distinct, "FLUSHALL", "EXEC")[-1] == [before, b"OK"]


def test_a_cursor_fails_if_too_many_documents_ahead_of_it_change(monkeypatch):
    monkeypatch.setattr(database_view, "COPIED_BYTES_MAX", 5_000)
    monkeypatch.setattr(database_view, "CHECKED_BYTES", 0)
    with SimulatedReplicatedCluster() as group:
        client = filled(group)
        read = f"FT.CURSOR READ idx {client(EXPORT)[1]} COUNT 40"
        assert [part[1:] for part, _ in client.pipeline(read, read)] == [ROWS[7:47], ROWS[47:87]]
        assert client(f"DEL {' '.join(f'd{n}' for n in NUMBERS)}") == len(NUMBERS)
        failed, ended = map(str, client.pipeline("MULTI", read, read, "EXEC")[-1])
        assert "too much data has changed" in failed
        assert ended.startswith("Cursor not found")
