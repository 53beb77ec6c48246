"""An index that does not fit into the memory limit stops, and the keys stay available."""

import sys
from pathlib import Path

import pytest

from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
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
        wait_until(lambda: ALARM not in node.info("respkv"))
        assert client(COUNT) == [count]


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
