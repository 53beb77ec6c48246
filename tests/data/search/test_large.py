"""Large documents, transactions and indexes are searched like small ones."""

import json
from functools import partial

import pytest

from tests.data.commands.large.test_complexity import counted
from tests.data.search.test_consistency import COUNT, CREATE, fill
from tests.harness.client import Client, InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until


@pytest.fixture
def client(server):
    with InlineClient(server) as client:
        yield client


@pytest.mark.slow
def test_a_text_of_many_distinct_words_is_found(tmp_path):
    """Its arrays are large enough for numpy to read the C stack, which once ended the process."""
    text = " ".join(f"req{number}" for number in range(40_000))
    with ServerProcess(tmp_path) as server, Client(server.port) as client:
        assert client.call("HSET", "log", "owner", "mira", "body", text) == 2
        assert client.call("FT.CREATE idx SCHEMA owner TAG body TEXT".split()) == b"OK"
        for query in ("@owner:{mira}", "req39999", '"req39998 req39999"'):
            assert client.call("FT.SEARCH", "idx", query, "NOCONTENT") == [1, b"log"]


@pytest.mark.slow
def test_one_field_of_a_large_hash_is_returned_without_reading_the_others():
    with SimulatedReplicatedCluster() as group, InlineClient(group.leader()) as client:
        client.call("HSET", "k", "a", "x", *map(str, range(20_000)))
        client("FT.CREATE idx SCHEMA a TEXT")
        for line in ("FT.SEARCH idx * SORTBY a RETURN 1 8", "FT.AGGREGATE idx * LOAD 1 @8"):
            assert client.until_run(line)[-1] == [b"8", b"9"]
            counted(partial(client, line))  # Python allocates when it first traces a function
            assert counted(partial(client, line))["bytes allocated"] < 200_000


@pytest.mark.slow
def test_a_search_waits_for_a_few_large_documents_that_have_left_the_cache(tmp_path):
    document = json.dumps({"id": "a", "state": "x" * 1_000_000})
    writes = [["JSON.SET", f"step:{n}", "$", document] for n in range(12)]
    with (
        ServerProcess(tmp_path, "--cache-memory", "16kb") as server,
        InlineClient(server) as client,
    ):
        assert client.pipeline("FT.CREATE idx ON JSON SCHEMA $.id AS id TAG", COUNT) == [b"OK", [0]]
        client.pipeline("MULTI", *writes, "EXEC")
        assert client(COUNT) == [12]


@pytest.mark.slow
def test_small_fields_of_large_documents_are_returned_and_a_transaction_finds_them(client):
    assert client("FT.CREATE idx ON JSON SCHEMA $.id AS id TAG") == b"OK"
    writes = [
        ["JSON.SET", f"step:{n}", "$", json.dumps({"id": str(n), "state": "x" * 1_000_000})]
        for n in range(150)
    ]
    assert client.pipeline("MULTI", *writes[:4], COUNT, "EXEC")[-1][-1] == [4]
    client.pipeline(*writes[4:])
    reply = client("FT.SEARCH idx * RETURN 1 id LIMIT 0 1000")
    assert sorted(int(value) for _, value in reply[2::2]) == list(range(150))


@pytest.mark.slow
def test_a_filter_over_a_large_document_lets_other_clients_run(tmp_path):
    items = [{"id": number, "tags": ["a", f"t{number}"]} for number in range(100_000)]
    with ServerProcess(tmp_path) as server, Client(server.port) as one, Client(server.port) as two:
        assert one.call("JSON.SET", "doc", "$", json.dumps(items)) == b"OK"
        one.send_all("SET begun 1", ["JSON.GET", "doc", '$[?(@.tags[*]=="t99999")].id'])
        wait_until(lambda: two.call("GET", "begun"))
        assert two.call("DEL", "doc") == 1
        assert one.replies(2) == [b"OK", b"[99999]"]


@pytest.mark.slow
def test_a_restarted_node_is_ready_only_with_its_indexes_and_a_small_one_does_not_wait():
    with SimulatedReplicatedCluster() as group:
        writer, node = InlineClient(group.leader()), group.followers()[0]
        fill(writer, 2_500)
        small = "FT.CREATE users PREFIX 1 user: SCHEMA name TAG"
        assert writer.pipeline("HSET user:1 name mira", small, CREATE)[1:] == [b"OK"] * 2
        assert InlineClient(node).until_run(COUNT) == [2_500]
        assert node.call("SAVE") == b"OK"
        node.kill()
        group.start(node)
        reader = InlineClient(node)
        assert reader.until_run("FT.SEARCH users * NOCONTENT") == [1, b"user:1"]
        assert node.info("respkv")["not_ready"] == "indexing"
        wait_until(lambda: node.info("respkv")["ready"] == "1")
        assert reader.pipeline("MULTI", COUNT, "EXEC")[-1] == [[2_500]]
