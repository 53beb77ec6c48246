"""The target of an unfinished import refuses the writes of clients, as a replica does."""

import pytest

from respkv.data.wire.run import encode_command
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import fail, succeed
from tests.tools.migration.data import LIBRARY
from tests.tools.migration.tools import LiveImport

pytestmark = pytest.mark.system

WRITES = (
    ["INCR a"],
    ["RESPKV.ONCE me 1 INCR a"],
    ["MULTI", "DEL a", "EXEC"],
    ["BLPOP a 0"],
    ["EVAL return(redis.call([[DEL]],KEYS[1])) 1 a"],
    ["EVAL return(redis.call([[GEORADIUS]],KEYS[1],1,1,1,[[m]],[[STORE]],KEYS[1])) 1 {a}b"],
    ["GEORADIUS a 1 1 1 m STORE a"],
    ["FLUSHDB"],
    [("FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('own', function() end)")],
    ["FUNCTION FLUSH"],
)
INDEX_WRITES = (
    ["FT.CREATE own SCHEMA n NUMERIC"],
    ["FT.ALTER idx SCHEMA ADD m NUMERIC"],
    ["FT.DROPINDEX idx DD"],
    ["RESPKV.ONCE me 2 FT.DROPINDEX idx"],
    ["MULTI", "FT.DROPINDEX idx DD", "EXEC"],
    ["EVAL return(redis.call([[FT.DROPINDEX]],[[idx]],[[DD]])) 0"],
)


@pytest.fixture(scope="module")
def replicated_nodes(tmp_path_factory):
    with LocalReplicated(tmp_path_factory.mktemp("replicated")) as cluster:
        yield cluster.nodes


@pytest.fixture
def replicated(replicated_nodes):
    deployment = Deployment(*replicated_nodes)
    deployment.clear()
    return deployment


def assert_refused(client, writes):
    for lines in writes:
        replies = str(client.pipeline(*lines))
        assert "READONLY" in replies, lines
        assert "respkv import --abort" in replies, lines


def aof(tmp_path, *lines):
    path = tmp_path / "appendonly.aof"
    path.write_bytes(b"".join([encode_command(line.encode().split()) for line in lines]))
    return path


@pytest.mark.parametrize("mode", ["target", "replicated", "cluster"])
def test_writes_are_refused_until_the_cut_over(mode, request, source, tmp_path):
    target = request.getfixturevalue(mode)
    source.data.run("SET a 1", "PFADD {a}visitors x y")
    source.data.call("FUNCTION", "LOAD", LIBRARY)
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
    for port in [target.router()("a")] if mode == "cluster" else target.ports:
        with target.connect(port) as client:
            assert_refused(client, WRITES)
            assert client.call("EVAL", "return redis.call('GET', KEYS[1])", "1", "a") == b"1"
            sketch = client.call("GET", "{a}visitors")
            assert client.pipeline("PFCOUNT {a}visitors", "GET {a}visitors") == [2, sketch]
    succeed("import", "--finish", "--port", target.port)
    assert target.run("INCR a") == [2]


@pytest.mark.parametrize("end", ["--abort", "FLUSHALL"])
def test_a_file_that_was_imported_in_part_is_read_only_until_that_ends(end, target, tmp_path):
    lines = "FT.CREATE idx SCHEMA n NUMERIC", "HSET doc n 1", "INCR doc"
    assert "refuses writes" in fail("import", aof(tmp_path, *lines), "--port", target.port)
    with target.connect() as client:
        assert_refused(client, (*WRITES, *INDEX_WRITES, ["DEBUG POPULATE 1"]))
        assert client.pipeline("DBSIZE", "FT._LIST") == [1, [b"idx"]]
    if end == "FLUSHALL":
        target.call(end)
    else:
        succeed("import", end, "--port", target.port)
    assert target.run("INCR a", "FT.CREATE own SCHEMA n NUMERIC") == [1, b"OK"]


@pytest.mark.parametrize("mode", ["target", "replicated"])
def test_a_worker_that_waited_before_the_import_takes_no_job(mode, request, tmp_path):
    target = request.getfixturevalue(mode)
    port = target.ports[-1]
    with target.connect(port) as worker, target.connect(port) as reader:
        worker.send("BLMOVE", "jobs", "taken", "LEFT", "LEFT", "0")
        reader.send("XREAD", "BLOCK", "0", "STREAMS", "events", "0")
        wait_until(lambda: target.info("blocked_clients", port) == "2")
        succeed("import", aof(tmp_path, "RPUSH jobs a", "XADD events 1 n 1"), "--port", target.port)
        assert "READONLY" in str(worker.reply())
        assert reader.reply() == [[b"events", [[b"1-0", [b"n", b"1"]]]]]
    assert target.run("LRANGE jobs 0 -1") == [[b"a"]]


@pytest.mark.parametrize("mode", ["target", "replicated"])
def test_the_source_may_drop_an_index_with_its_documents(mode, request, tmp_path):
    target = request.getfixturevalue(mode)
    lines = "FT.CREATE idx SCHEMA n NUMERIC", "HSET doc n 1", "SET a 1", "FT.DROPINDEX idx DD"
    succeed("import", aof(tmp_path, *lines), "--port", target.port)
    for port in target.ports:
        assert target.call("KEYS", "*", port=port) == [b"a"]
