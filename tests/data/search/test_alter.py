"""After FT.ALTER, the old fields stay searchable, and a new one never gives a partial result."""

import pytest

from tests.data.search.test_aggregations import CREATE, DOCUMENTS, text_of
from tests.data.search.test_consistency import COUNT, MANY, RED, fill
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until

ALTER = "FT.ALTER idx SCHEMA ADD extra AS e TAG"
NEW = "FT.SEARCH idx @e:{x} NOCONTENT"
REFUSED = "TRYAGAIN this node is still indexing"


def create(client):
    fill(client)
    client.pipeline(*DOCUMENTS, CREATE)
    assert client.until_run(COUNT) == [MANY + len(DOCUMENTS)]


def test_only_a_query_that_needs_a_new_field_waits_for_it(server):
    calls = [
        (ALTER, "OK"),
        (RED, "[2 doc:a doc:b]"),
        ("FT.SEARCH idx shoe RETURN 1 e", "[1 doc:a [e x]]"),
        ("FT.AGGREGATE idx shoe GROUPBY 1 @e", "[1 [e x]]"),
        ("FT.SEARCH idx 'shoe -@e:{x}'", REFUSED),
        ("FT.SEARCH idx * SORTBY e", REFUSED),
        ("HSET doc:new color red extra x note shoe", "3"),
        ("FT.ALTER idx SCHEMA ADD note TEXT", "OK"),
        ("DEL doc:b", "1"),
        (RED, "[2 doc:a doc:new]"),
        (NEW, REFUSED),
        ("FT.SEARCH idx shoe", REFUSED),
        ("FT.AGGREGATE idx '\"red shoe\"'", REFUSED),
        ("FT.SEARCH idx @title:shoe NOCONTENT", "[1 doc:a]"),
        ("FT.SEARCH idx shoe INFIELDS 1 title NOCONTENT", "[1 doc:a]"),
    ]
    with InlineClient(server) as client:
        create(client)
        cursor = client("FT.AGGREGATE idx hat LOAD 1 @__key WITHCURSOR COUNT 1")[1]
        replies = client.pipeline("MULTI", *[call for call, _ in calls], "EXEC")[-1]
        assert [text_of(each).split(": ")[0] for each in replies] == [due for _, due in calls]
        assert client.until_run(NEW) == [2, b"doc:a", b"doc:new"]
        assert client("FT.SEARCH idx shoe LIMIT 0 0") == [2]
        assert text_of(client(f"FT.CURSOR READ idx {cursor}")) == "[[2 [__key doc:c]] 0]"

        other = CREATE.replace("doc:", "other:") + " extra AS e TAG note TEXT a TAG b TAG"
        again = "FT.ALTER idx SCHEMA ADD a TAG", RED, "FT.DROPINDEX idx", other, RED
        assert REFUSED in str(client.pipeline("MULTI", *again, "EXEC")[-1][-1])


@pytest.mark.slow
def test_nodes_stay_ready_and_current_during_the_build_and_one_may_restart():
    with SimulatedReplicatedCluster() as group:
        clients = [InlineClient(node) for node in group.nodes]
        create(clients[0])
        fill(clients[0], 4_000)
        assert [each.until_run(RED)[0] for each in clients] == [2] * 3
        assert clients[0].pipeline(ALTER, "DEL doc:b") == [b"OK", 1]
        for node, client in zip(group.nodes, clients, strict=True):
            assert client(RED) == [1, b"doc:a"]
            info = client("FT.INFO idx")
            assert [info[info.index(at) + 1] for at in (b"indexing", b"num_docs")] == [1, 4_003]
            assert node.info("respkv")["ready"] == "1"
        node = group.followers()[0]
        node.kill()
        group.start(node)
        wait_until(lambda: node.info("respkv")["ready"] == "1")
        assert InlineClient(node).pipeline(RED, NEW) == [[1, b"doc:a"]] * 2
