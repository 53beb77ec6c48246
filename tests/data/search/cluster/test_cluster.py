"""What search does in cluster mode besides giving the replies of a standalone server."""

import json

import pytest

from respkv.base.semantics import CLUSTER_SEARCH_SEMANTICS
from respkv.data.search import definitions, indexer, parts
from respkv.server.daemon.search import indexing
from respkv.server.daemon.search.cluster import gather
from tests.data.commands.newer.test_before_upgrade import UPGRADE
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import (
    partitions_at,
    request_shard,
    request_split,
    wait_for_shard,
    wait_for_split,
)

CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA n NUMERIC t TEXT"
COUNT = "FT.SEARCH idx * LIMIT 0 0"
LOWEST = "FT.SEARCH idx * SORTBY n LIMIT 0 2 NOCONTENT"
DOCUMENTS = 24

pytestmark = pytest.mark.slow


def fill(cluster, count=DOCUMENTS):
    """Write each document at every node, of which the leader takes it."""
    writes = [f"HSET doc:{n} n {n} t word{n % 3}" for n in range(count)]
    for node in cluster.running():
        node.pipeline(*writes)


def at_all_nodes(cluster, line, login=""):
    """Return the reply that every node gives."""
    first, *others = [InlineClient(node, login)(line) for node in cluster.running()]
    assert others == [first] * len(others)
    return first


def holders(cluster):
    """Return the names of the indexes that any replica has."""
    replicas = [each for node in cluster.running() for each in node.machine.node.replicas()]
    return {tuple(each.keyspace.indexes.by_name) for each in replicas}


@pytest.fixture
def cluster():
    with SimulatedCluster() as cluster:
        fill(cluster)
        assert cluster.nodes[1].pipeline(CREATE) == [b"OK"]
        yield cluster


def test_transactions_and_scripts_refuse_every_command(cluster):
    client = InlineClient(cluster.leader_of(b"doc:1"))
    others = "FT.INFO idx", "FT._LIST", "FT.DROPINDEX idx DD", "FT.CREATE b SCHEMA n TAG"
    for line in (COUNT, "FT.AGGREGATE idx *", "FT.CURSOR READ idx 1", "RESPKV.INDEXES", *others):
        _, queued, executed = client.pipeline("MULTI", line, "EXEC")
        assert "not allowed inside a transaction" in queued
        assert executed.startswith("EXECABORT")
        for keys in ("0", "1 doc:1"):
            reply = client(f'EVAL "return redis.pcall(unpack(ARGV))" {keys} {line}')
            assert "not allowed from script" in reply
    assert client(COUNT) == [DOCUMENTS]


def test_a_pipeline_keeps_its_order(cluster):
    client = InlineClient(cluster.leader_of(b"doc:1"))
    replies = client.pipeline("DEL doc:1", LOWEST, COUNT, "HSET doc:1 n -1", LOWEST, "PING")
    assert replies == [1, [23, b"doc:0", b"doc:2"], [23], 1, [24, b"doc:1", b"doc:0"], b"PONG"]


def test_a_cursor_exists_only_at_its_node_and_ends_with_its_index(cluster):
    own, other = InlineClient(cluster.nodes[0]), InlineClient(cluster.nodes[1])
    _, cursor = own("FT.AGGREGATE idx * LOAD 1 @n WITHCURSOR COUNT 1")
    assert other(f"FT.CURSOR READ idx {cursor}").startswith("Cursor not found")
    assert other("FT.ALTER idx SCHEMA ADD more TAG") == b"OK"
    assert own(f"FT.CURSOR READ idx {cursor}") == [[DOCUMENTS, [b"n", b"1"]], cursor]
    assert other("FT.DROPINDEX idx") == b"OK"
    assert own(f"FT.CURSOR READ idx {cursor}").startswith("Unknown index name")
    assert other("FT.CREATE idx PREFIX 1 other: SCHEMA n TAG") == b"OK"
    assert own(f"FT.CURSOR READ idx {cursor}").startswith("Cursor not found")


def test_a_user_needs_all_prefixes(cluster):
    admin = InlineClient(cluster.nodes[0])
    assert admin("ACL SETUSER ann on >pw +@all ~doc:1*") == b"OK"
    changes = "FT.DROPINDEX idx", "FT.ALTER idx SCHEMA ADD a TAG", "FT.CREATE b SCHEMA n TAG"
    for line in (COUNT, "FT.AGGREGATE idx *", "FT.INFO idx", "FT.CURSOR DEL idx 1", *changes):
        assert at_all_nodes(cluster, line, "ann pw").startswith("NOPERM")
    assert b"doc:*" in admin("ACL LOG 1")[0]
    assert admin("ACL SETUSER ann %R~doc:*") == b"OK"
    assert at_all_nodes(cluster, "FT.DROPINDEX idx DD", "ann pw").startswith("NOPERM")
    assert at_all_nodes(cluster, COUNT, "ann pw") == [DOCUMENTS]
    assert admin.pipeline("AUTH ann pw", "FT.CREATE b SCHEMA n TAG")[1].startswith("NOPERM")


def test_expired_documents_are_not_found(cluster):
    for node in cluster.nodes:
        node.pipeline(*[f"PEXPIRE doc:{n} 20" for n in range(1, DOCUMENTS)])
    cluster.advance(0.021)
    assert at_all_nodes(cluster, LOWEST) == [1, b"doc:0"]


def test_glide_gets_arrays(cluster):
    client = InlineClient(cluster.nodes[0])
    client.pipeline("HELLO 3", "CLIENT SETINFO LIB-NAME GlidePy")
    assert client(LOWEST) == [DOCUMENTS, b"doc:0", b"doc:1"]


@pytest.mark.parametrize("delay_ms", range(-4, 5))
def test_a_creation_beside_a_flush_leaves_all_partitions_with_the_same_indexes(cluster, delay_ms):
    flusher, creator = InlineClient(cluster.nodes[delay_ms % 3]), InlineClient(cluster.nodes[1])
    calls = [(flusher, "FLUSHALL"), (creator, "FT.CREATE new PREFIX 1 doc: SCHEMA n NUMERIC")]
    for client, line in calls[:: -1 if delay_ms < 0 else 1]:
        client.send_all(line)
        cluster.advance(abs(delay_ms) / 1000)
    assert (flusher.reply(), creator.reply()) == (b"OK", b"OK")
    names = at_all_nodes(cluster, "FT._LIST")
    assert names in ([], [b"new"])
    fill(cluster)
    assert at_all_nodes(cluster, COUNT).startswith("Unknown index name")
    assert (at_all_nodes(cluster, "FT.SEARCH new * LIMIT 0 0") == [DOCUMENTS]) == bool(names)
    cluster.advance(1)
    assert holders(cluster) == {tuple(names)}


def test_a_flush_that_reaches_a_partition_late_leaves_its_new_index(cluster):
    first = cluster.leader_of(b"{06S}")  # slot 0
    one, other = [node for node in cluster.nodes if node is not first]
    flusher = InlineClient(one)
    cluster.stall(one, other, 0.2)
    flusher.send_all("FLUSHALL")
    cluster.advance(0.02)
    assert InlineClient(first)(CREATE) == flusher.reply() == b"OK"
    fill(cluster)
    assert at_all_nodes(cluster, COUNT) == [DOCUMENTS]


def test_a_partition_without_a_leader_fails_the_search():
    with SimulatedCluster("--cluster-replication-factor", "1") as cluster:
        fill(cluster)
        client = InlineClient(cluster.leader_of(b"{06S}"))
        assert client.pipeline(CREATE, COUNT) == [b"OK", [DOCUMENTS]]
        lost = next(node for node in cluster.nodes if node is not cluster.leader_of(b"{06S}"))
        lost.kill()
        for line in (COUNT, "FT.AGGREGATE idx *", "FT.INFO idx", "FT.DROPINDEX idx DD"):
            assert client(line).startswith("TRYAGAIN the leader of partition")
        assert client("FT.CREATE new PREFIX 1 doc: SCHEMA n NUMERIC") == b"OK"
        cluster.start(lost)
        assert at_all_nodes(cluster, "FT.SEARCH new * LIMIT 0 0") == [DOCUMENTS]


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_search_waits_for_an_election(cluster, fault):
    client = InlineClient(cluster.nodes[1])
    assert client(COUNT) == [DOCUMENTS]
    getattr(cluster.nodes[0], fault)()
    assert client(LOWEST) == [DOCUMENTS, b"doc:0", b"doc:1"]


def test_leadership_returns_to_a_restarted_node_once_it_has_built_its_indexes(cluster, monkeypatch):
    client, restarted = InlineClient(cluster.nodes[1]), cluster.nodes[0]
    restarted.kill()
    cluster.wait_ready()
    has_work = indexer.LocalIndex.has_work
    with monkeypatch.context() as patches:
        patches.setattr(
            indexer.LocalIndex,
            "has_work",
            lambda local: cluster.current is not restarted and has_work(local),
        )
        restarted.launch()
        for _ in range(20):
            cluster.advance(0.3)
            assert client(COUNT) == [DOCUMENTS]
            assert not any([each.leads for each in restarted.machine.node.replicas()])
        assert restarted.info()["not_ready"] == "indexing"
    cluster.wait_settled()
    assert restarted.port in cluster.leaders()
    assert at_all_nodes(cluster, COUNT) == [DOCUMENTS]


def test_sharding_and_splits_keep_the_indexes_and_every_search_is_whole():
    with SimulatedReplicatedCluster() as cluster:
        fill(cluster)
        client = InlineClient(cluster.followers()[0])
        assert client(CREATE) == b"OK"
        assert json.loads(client("RESPKV.MEMBERS SHARD CHECK"))["has_indexes"]
        assert client.pipeline("MULTI", COUNT) == [b"OK", b"QUEUED"]
        request_shard(cluster.leader())
        cluster.advance(0.1)
        assert client("EXEC").startswith("EXECABORT")
        while partitions_at(cluster.nodes[0]) < 6:
            assert client(LOWEST) == [DOCUMENTS, b"doc:0", b"doc:1"]
        wait_for_shard(cluster)
        assert json.loads(client("RESPKV.MEMBERS PARTITIONS 8 CHECK"))["indexes"]
        request_split(cluster, 8)
        while partitions_at(cluster.nodes[0]) < 8:
            assert client(COUNT) == [DOCUMENTS]
        wait_for_split(cluster, 8)
        assert client.pipeline("FLUSHALL", CREATE, COUNT) == [b"OK", b"OK", [0]]


def test_added_nodes_cause_no_split_and_index_the_replicas_that_they_get(cluster):
    replies = []
    for _ in range(2):
        node_id = cluster.start_joining_node()
        wait_until(lambda node_id=node_id: node_id in str(cluster.nodes[0].call("RESPKV.MEMBERS")))
        replies.append(cluster.nodes[0].call("RESPKV.MEMBERS", "ADD", node_id))
        cluster.wait_settled()
    assert "search indexes" in str(replies)
    assert partitions_at(cluster.nodes[0]) == 6
    assert at_all_nodes(cluster, LOWEST) == [DOCUMENTS, b"doc:0", b"doc:1"]


def test_dropping_with_documents_deletes_them_in_all_partitions(cluster, monkeypatch):
    monkeypatch.setattr(definitions, "DROP_STEP_KEYS", 2)
    assert cluster.at_leader(b"SET", b"doc:string", b"v") == b"OK"
    assert InlineClient(cluster.nodes[2]).pipeline("FT.DROPINDEX idx DD", "FT._LIST") == [b"OK", []]
    assert sum([node.call("DBSIZE") for node in cluster.nodes]) == 1


def test_only_pages_reach_the_client_s_node_and_an_aggregation_has_a_limit(cluster, monkeypatch):
    fill(cluster, 900)
    monkeypatch.setattr(gather, "FETCHED_BYTES_MAX", 5_000)
    monkeypatch.setattr(parts, "PAGE_BYTES", 100)
    client = InlineClient(cluster.nodes[0])
    assert client("FT.SEARCH idx word1 SORTBY n LIMIT 0 3 WITHSCORES")[:2] == [300, b"doc:1"]
    assert "at most 512 MiB from the partitions" in client("FT.AGGREGATE idx * LOAD *")


def test_a_search_gives_up_on_a_long_build_and_info_does_not_wait(cluster, monkeypatch):
    monkeypatch.setattr(indexer, "INLINE_BUILD_KEYS", 0)
    monkeypatch.setattr(indexing, "BUILD_WAIT_MS_MAX", 500)
    client = InlineClient(cluster.nodes[0])
    with monkeypatch.context() as patches:
        patches.setattr(indexer.LocalIndex, "has_work", lambda _: False)
        assert client("FT.CREATE new SCHEMA n NUMERIC") == b"OK"
        assert client("FT.SEARCH new *").startswith("TRYAGAIN this node is still indexing")
        info = client("FT.INFO new")
        assert info[info.index(b"indexing") + 1] == 1
    assert client("FT.SEARCH new * LIMIT 0 0") == [DOCUMENTS]


@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_search_in_cluster_mode_waits_for_the_upgrade(kind):
    with kind() as cluster:
        members = [node.machine.member for node in cluster.nodes]
        for member in members:
            member.view.semantics = CLUSTER_SEARCH_SEMANTICS - 1
        cluster.advance(0.2)
        client = InlineClient(cluster.nodes[0])
        if cluster.is_sharded:
            assert [UPGRADE in client(line) for line in (CREATE, COUNT)] == [True, True]
            assert client("FT._LIST") == []
            assert "search" not in str(client("MODULE LIST"))
        else:
            assert client(CREATE) == b"OK"
            assert "respkv cluster upgrade" in client("RESPKV.MEMBERS SHARD")
        for member in members:
            member.gossip.version_gate.learn(CLUSTER_SEARCH_SEMANTICS)
        cluster.advance(0.2)
        if cluster.is_sharded:
            assert client(CREATE) == b"OK"
        else:
            request_shard(cluster.nodes[0])
            wait_for_shard(cluster)
        assert client(COUNT) == [0]
        assert "search" in str(client("MODULE LIST"))
