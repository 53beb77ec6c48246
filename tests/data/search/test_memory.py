"""An index that does not fit into the memory limit stops, and the keys stay available."""

import sys
from pathlib import Path

import pytest

from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

VECTOR_FIELD = "VECTOR FLAT 6 TYPE FLOAT32 DIM 1024 DISTANCE_METRIC L2"
# Each document of 4 KiB takes 64 KiB in the index, and a limit of 81 MiB has room for about 190.
FIELDS = " ".join(f"v AS v{number} {VECTOR_FIELD}" for number in range(16))
CREATE, COUNT = f"FT.CREATE idx PREFIX 1 doc: SCHEMA {FIELDS}", "FT.SEARCH idx * LIMIT 0 0"
NO_MEMORY = "ERR this index does not fit into the memory limit"
ALARM = "alarm_search_memory"
linux = pytest.mark.skipif(sys.platform != "linux", reason="measures the process")


def fill(client, count):
    client.pipeline(*[["HSET", f"doc:{at}", "v", bytes(4096), "t", "a"] for at in range(count)])


def deletion(start, stop):
    return "DEL " + " ".join(f"doc:{at}" for at in range(start, stop))


@pytest.fixture
def limited():
    with SimulatedServer("--memory-limit", "81mb") as server:
        yield server


@pytest.mark.parametrize(
    ("cure", "count"),
    [("CONFIG SET memory-limit 128mb", 220), (deletion(20, 220), 20)],
    ids=["more memory", "fewer documents"],
)
def test_a_build_that_does_not_fit_stops_until_it_does(limited, cure, count):
    node = limited.nodes[0]
    with InlineClient(node) as client:
        fill(client, 220)
        assert client.pipeline(CREATE, "FT.CREATE tags SCHEMA t TAG") == [b"OK", b"OK"]
        assert client(COUNT).startswith(NO_MEMORY)
        limited.advance(1)
        assert "'idx'" in node.info("respkv")[ALARM]
        assert int(node.info("search")["search_used_memory_indexes"]) < 1 << 20
        assert client("FT.INFO idx")[-1][-1] == b"OOM failure"
        assert client.pipeline("SET new 1", "FT.SEARCH tags * LIMIT 0 0") == [b"OK", [220]]
        client(cure)
        while "Raise that limit" in (alarm := node.info("respkv")[ALARM]):
            limited.advance(0.01)
        assert "'idx' is being built again" in alarm
        wait_until(lambda: ALARM not in node.info("respkv"))
        assert client(COUNT) == [count]


@pytest.mark.slow
def test_the_old_fields_stay_searchable_if_added_ones_do_not_fit(limited):
    node = limited.nodes[0]
    with InlineClient(node) as client:
        fill(client, 220)
        client.call("MSET", *map(str, range(2_000)))
        assert client.pipeline("FT.CREATE idx PREFIX 1 doc: SCHEMA t TAG", COUNT) == [b"OK", [220]]
        client(f"FT.ALTER idx SCHEMA ADD {FIELDS}")
        wait_until(lambda: ALARM in node.info("respkv"))
        assert client.pipeline("DEL doc:0", COUNT) == [1, [219]]
        client("FT.DROPINDEX idx")
        wait_until(lambda: ALARM not in node.info("respkv"))


@pytest.mark.slow
def test_an_index_that_outgrows_a_follower_stops_only_there():
    with SimulatedReplicatedCluster() as group:
        follower = group.followers()[0]
        with InlineClient(group.leader()) as client, InlineClient(follower) as other:
            other("CONFIG SET memory-limit 81mb")
            client(CREATE)
            assert other(COUNT) == [0]
            fill(client, 260)
            wait_until(lambda: ALARM in follower.info("respkv"))
            assert other(COUNT).startswith(NO_MEMORY)
            assert (client(COUNT), other("DBSIZE")) == ([260], 260)


@pytest.mark.slow
def test_the_builds_of_all_partitions_share_the_limit_and_come_to_rest():
    options = "--memory-limit", "81mb", "--cluster-partitions", "8"
    with SimulatedCluster(*options, count=1) as cluster, InlineClient(cluster.nodes[0]) as client:
        node, sizes = cluster.nodes[0], []
        fill(client, 2_000)
        client(CREATE)
        for _ in range(300):
            cluster.advance(0.15)
            sizes.append(int(node.info("search")["search_used_memory_indexes"]))
        assert max(sizes) < 20 << 20
        assert max(sizes[200:]) < 2 << 20  # all are stopped, and none has begun again
        assert client(COUNT).startswith(NO_MEMORY)
        assert client("SET new 1") == b"OK"
        client("CONFIG SET memory-limit 256mb")
        wait_until(lambda: ALARM not in node.info("respkv"))
        assert client(COUNT) == [2_000]


def test_an_index_that_has_shrunk_gives_up_the_space_of_its_former_documents(limited):
    with InlineClient(limited.nodes[0]) as client:
        fill(client, 100)
        assert client.pipeline(CREATE, COUNT) == [b"OK", [100]]
        client(deletion(0, 95))
        for _ in range(5):
            assert client(COUNT) == [5]
            limited.advance(0.1)
        info = client("FT.INFO idx")
        assert info[info.index(b"max_doc_id") + 1] == 5


def peak_mebibytes(server):
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) >> 10


@linux
@pytest.mark.system
@pytest.mark.parametrize("create", [CREATE, "FT.CREATE idx SCHEMA t TEXT"], ids=["vectors", "text"])
def test_the_process_stays_within_the_limit_at_each_start(tmp_path, create):
    with ServerProcess(tmp_path, "--memory-limit", "128mb") as server:
        with InlineClient(server) as client:
            fill(client, 2_000)
            texts = [" ".join(f"w{at}x{word}" for word in range(400)) for at in range(2_000)]
            client.pipeline(*[["HSET", f"doc:{at}", "t", text] for at, text in enumerate(texts)])
            client(create)
        for is_restart in (False, True) if create == CREATE else (False,):
            if is_restart:
                server.kill()
                server.start()
            with InlineClient(server) as client:
                wait_until(lambda: NO_MEMORY in client(COUNT))
                assert client("SET new 1") == b"OK"
                assert peak_mebibytes(server) < 128


@linux
@pytest.mark.system
def test_a_full_cache_gives_way_as_fast_as_a_build_grows(tmp_path):
    with (
        ServerProcess(tmp_path, "--memory-limit", "128mb", "--cache-memory", "40mb") as server,
        InlineClient(server) as client,
    ):
        for _ in range(8):  # in some rounds, a tick shrinks the cache in time
            fill(client, 1_000)
            for at in range(300):
                client.call("SET", f"other:{at}", bytes(100_000))
            client(CREATE)
            wait_until(lambda: NO_MEMORY in client(COUNT))
            assert peak_mebibytes(server) < 128
            client("FT.DROPINDEX idx")


@linux
@pytest.mark.system
def test_abandoned_cursors_stay_within_the_limit(tmp_path):
    with (
        ServerProcess(tmp_path, "--memory-limit", "128mb") as server,
        InlineClient(server) as client,
    ):
        fill(client, 400)
        assert client.pipeline("FT.CREATE idx SCHEMA t TAG", COUNT) == [b"OK", [400]]
        client("CONFIG SET cache-memory 16kb")
        replies = [client("FT.AGGREGATE idx * LOAD 1 @v WITHCURSOR COUNT 1") for _ in range(80)]
        assert isinstance(replies[10], list)
        assert "open cursors fill the memory limit" in replies[-1]
        assert peak_mebibytes(server) < 128


TOO_LARGE = "OOM the result does not fit into the memory limit of the server (144 MiB). Ask for"
SEARCH = "FT.SEARCH idx * LIMIT 0 %d"
LOAD = "FT.AGGREGATE idx * LOAD 1 @v"


@pytest.fixture
def large_documents(tmp_path):
    """A server with 100 MB of them, of which a result may hold about half."""
    with (
        ServerProcess(tmp_path, "--memory-limit", "144mb") as server,
        InlineClient(server) as client,
    ):
        client("FT.CREATE idx SCHEMA t TAG")
        for start in range(0, 2_000, 20):
            numbers = range(start, start + 20)
            client.pipeline(*[["HSET", f"d{at}", "v", b"%050000d" % at] for at in numbers])
        yield server, client


@linux
@pytest.mark.system
@pytest.mark.parametrize("hello", ["HELLO 2", "HELLO 3", "CLIENT SETINFO LIB-NAME GlidePy"])
def test_only_a_result_that_does_not_fit_is_refused(large_documents, hello):
    server, client = large_documents
    client.pipeline("HELLO 3", hello)
    for query in (
        SEARCH % 2_000,
        LOAD,
        f"{LOAD} SORTBY 1 @v MAX 2000",
        f"{LOAD} GROUPBY 0 REDUCE COUNT_DISTINCT 1 @v",
    ):
        assert client(query)[: len(TOO_LARGE)] == TOO_LARGE
    for query in (SEARCH % 700, f"{LOAD} LIMIT 0 700 GROUPBY 0 REDUCE TOLIST 1 @v"):
        assert len(str(client(query))) // 50_000 in (700, 701)
    cursor = client(f"{LOAD} WITHCURSOR COUNT 1")[1]
    assert client(f"FT.CURSOR READ idx {cursor} COUNT 2000").startswith(TOO_LARGE)
    parts = [str(client(f"FT.CURSOR READ idx {cursor} COUNT 500")) for _ in range(4)]
    assert [len(part) // 50_000 for part in parts] == [500, 500, 500, 499]
    assert client("SET new 1") == b"OK"
    assert peak_mebibytes(server) < 144


@linux
@pytest.mark.system
@pytest.mark.parametrize("query", [SEARCH, f"{LOAD} LIMIT 0 %d"])
def test_a_script_whose_result_is_refused_has_no_effect(large_documents, query):
    server, client = large_documents
    read, delete = "local r = redis.pcall(unpack(ARGV))", "redis.call('DEL', 'd0')"
    for count in (800, 2_000):  # the first fits only without its copy in Lua
        words = (query % count).split()
        assert client.call("EVAL", f"{read} {delete}", "0", *words).startswith(TOO_LARGE)
    assert client("EXISTS d0") == 1
    assert "was undone" in client.call("EVAL", f"{delete} {read} return r[1]", "0", *words)
    assert peak_mebibytes(server) < 144
    assert client("DEL d0") == 1
    wait_until(lambda: client("FT.SEARCH idx * LIMIT 0 0") == [1_999], server.log_text)

    def has_run():
        _, queued, _, replies = client.pipeline("MULTI", words, "DEL d1", "EXEC")
        if queued != b"QUEUED":  # until the script's garbage is freed
            assert queued.startswith("OOM")
            assert replies.startswith("EXECABORT")
            return False
        assert (replies[0][0], replies[1]) == (1_999, 1)
        return True

    wait_until(has_run, server.log_text)
