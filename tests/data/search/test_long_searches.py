"""A long search pauses for other clients, and still sees the data as it was when it began."""

import struct

import pytest

from respkv.data.search.index import matching
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

CREATE = "FT.CREATE idx SCHEMA t TEXT c TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
ORIGIN = r'PARAMS 2 q "\x00\x00\x00\x00"'
COUNT = "FT.SEARCH idx * LIMIT 0 0"
KNN = f'FT.SEARCH idx "(word -@c:{{x}} -@c:{{y}})=>[KNN 3 @v $q]" {ORIGIN}'
SEARCHES = [
    KNN,
    f'FT.SEARCH idx "@v:[VECTOR_RANGE 9 $q]" SORTBY t DESC RETURN 1 other {ORIGIN}',
    f'FT.AGGREGATE idx "*=>[KNN 3 @v $q]" LOAD 1 @other SORTBY 1 @t {ORIGIN}',
    f'FT.AGGREGATE idx "%ward%=>[KNN 3 @v $q]" LOAD * {ORIGIN}',
    "FT.SEARCH idx '\"same word\"' WITHSCORES NOCONTENT",
]
CHANGES = [
    ["HSET d1 t x other y", "DEL d2", "RENAME d3 d0", "HDEL d4 v"],
    ["FLUSHALL"],
    ["FT.DROPINDEX idx DD"],
    ["SWAPDB 0 1"],
    ["FT.ALTER idx SCHEMA ADD other TAG", "HSET d1 other y"],
    [f"EVAL \"redis.call('DEL', 'd1') return redis.call(unpack(ARGV))\" 0 {COUNT}"],
]


@pytest.fixture
def group(monkeypatch):
    """Every search pauses as often as it can, and a step takes longer than a write."""
    monkeypatch.setattr(matching, "FIRST_SLICE_WORK", 0)
    monkeypatch.setattr(matching, "SLICE_WORK", 0)
    with SimulatedReplicatedCluster() as group:
        writes = [
            ["HSET", f"d{n}", "t", f"same word {n}", "other", f"o{n}", "v", struct.pack("<f", n)]
            for n in range(1, 9)
        ]
        InlineClient(group.leader()).pipeline(CREATE, *writes, COUNT)
        for node in group.nodes:
            node.machine.slice_gap_us = 20_000, 20_000
        yield group


def begun(group, node, search):
    """Return a client whose search has paused, and the reply that it is due."""
    client = InlineClient(node)
    due = client(search)
    assert due[0] > 2
    client.send_all(search)
    group.advance(0.01)
    return client, due


@pytest.mark.slow
@pytest.mark.parametrize("changes", CHANGES, ids=lambda changes: changes[0].split()[0])
@pytest.mark.parametrize("search", SEARCHES, ids=range(len(SEARCHES)))
def test_no_change_during_a_search_affects_its_reply(group, search, changes):
    client, due = begun(group, group.followers()[0], search)
    assert "ERR" not in str(InlineClient(group.leader()).pipeline(*changes))
    assert client.reply() == due


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_other_clients_run_during_a_search(group, role):
    node = group.leader() if role == "leader" else group.followers()[0]
    client, due = begun(group, node, KNN)
    other = InlineClient(node)
    assert other.pipeline("DEL d1", "EXISTS d1") == [1, 0]
    answered = node.machine.world.now
    assert client.reply() == due
    assert node.machine.world.now > answered + 100_000
    assert other(COUNT) == [7]


@pytest.mark.parametrize("behind", [[], ["PING"]], ids=["alone", "pipelined"])
def test_a_search_sees_a_write_that_the_index_lacks_for_a_paused_one(group, behind):
    leader, node = group.leader(), group.followers()[0]
    other = InlineClient(node)
    client, due = begun(group, node, KNN)
    group.delay(leader, node, 0.05)  # the write arrives during the read round
    assert InlineClient(leader)("DEL d1") == 1
    assert other.pipeline(COUNT, *behind)[0] == [7]
    assert client.reply() == due


def test_a_search_whose_client_has_left_holds_nobody(group):
    client, _ = begun(group, group.leader(), KNN)
    client.close()
    assert InlineClient(group.leader()).pipeline("DEL d1", COUNT) == [1, [7]]


def test_a_search_sees_no_write_that_is_undone(group):
    leader = group.leader()
    client, due = begun(group, leader, KNN)
    group.cut(leader)
    InlineClient(leader).send_all("EVAL \"redis.call('HSET', 'd1', 'other', 'undone')\" 0")
    assert client.reply() == due


def test_an_error_after_a_pause_is_the_reply(group, monkeypatch):
    monkeypatch.setattr(matching, "WORK_MAX", 50_000)
    failed, pong = InlineClient(group.leader()).pipeline(KNN, "PING")
    assert ("limit on the work" in failed, pong) == (True, b"PONG")
