"""`respkv feed`, `GET /feed`, `respkv export --follow` and the manual, on real processes."""

import json
import subprocess
import sys
from contextlib import contextmanager
from itertools import islice
from random import Random

import pytest

from tests.data.feed.test_stream import check_permissions
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import examples
from tests.replication.cluster.split.splits import shard, split
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import run, succeed
from tests.tools.migration.sources import REDIS_7, REDIS_8, VALKEY, Source
from tests.tools.migration.tools import assert_equal
from tests.tools.migration.workload import write_some

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def standalone(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("feed") / "data") as server:
        yield Deployment(server)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with LocalCluster(tmp_path_factory.mktemp("feed"), "--cluster-partitions", "4") as nodes:
        yield Deployment(*nodes.nodes)


@pytest.fixture
def data(request):
    """An empty deployment whose feed is off; a standalone server, unless a parameter names one."""
    deployment = request.getfixturevalue(getattr(request, "param", "standalone"))
    assert feed(deployment, "off") == {"state": "off", "streams": []}
    deployment.clear()
    return deployment


both_modes = pytest.mark.parametrize("data", ["standalone", "cluster"], indirect=True)


def feed(data, *words):
    return succeed("feed", *words, "--port", data.port)


def failure(data, *words):
    result = run(*words, "--port", data.port)
    assert result.status == 1
    return result.err


@both_modes
def test_tail_resumes_from_its_cursor(data):
    assert "respkv feed on" in failure(data, "feed", "tail")
    feed(data, "on", "--prefix", "a", "b", "--keep", 3)
    assert feed(data, "on", "--prefix", "b", "--prefix", "a")["streams"][0]["keep"] == 3
    assert "other prefixes" in failure(data, "feed", "on")
    data.run(("SET", "c", "1"), ("SET", "a", "1"))
    first = feed(data, "tail", "--from", "oldest", "--count", 1)
    data.run(("SADD", b"b\xff", "1"))
    second = feed(data, "tail", "--from", first["cursor"], "--count", 1)
    assert (first["key"], second["event"], second["key"]) == ("a", "sadd", {"base64": "Yv8="})
    data.run(*[("INCR", "a")] * 4)
    assert "FEEDGAP" in failure(data, "feed", "tail", "--from", second["cursor"])
    assert "invalid --from" in failure(data, "feed", "tail", "--from", "x")


def test_a_standalone_server_checks_permissions(data):
    def send(lines):
        with data.connect() as client:
            return client.pipeline(*lines.split(";"))[-1]

    check_permissions(send)


def test_the_example_of_the_manual(data, capsys):
    feed(data, "on", "--prefix", "user:")
    exec(examples("change-feed.md").replace("6379", str(data.port)), {})
    assert capsys.readouterr().out == "hset user:2 {'name': 'Grace'}\n"


def test_info_metrics_and_the_overview_show_the_feed(data):
    assert (data.info("feed_enabled"), data.info("feed_bytes")) == ("0", "0")
    feed(data, "on")
    data.run(*[("INCR", "a")] * 3)
    size = int(data.info("feed_bytes"))
    assert size > 0
    with HttpServer(data.port) as server, server.client() as http:
        metrics = http.get("/metrics").text.splitlines()
        (node,) = http.get("/overview").json()["nodes"]
    for name, value in {"feed_enabled": 1, "feed_events": 3, "feed_bytes": size}.items():
        assert f"respkv_{name} {value}" in metrics
        assert node[name] == value
    assert {"respkv_importing 0", "respkv_once_repeats_total 0"} <= set(metrics)


def messages(response):
    """Yield the fields of each server-sent event."""
    fields = {}
    for line in response.iter_lines():
        name, _, value = line.partition(": ")
        if value:
            fields[name] = value
        elif fields:
            yield fields
            fields = {}


@both_modes
def test_server_sent_events_resume_without_a_gap(data):
    keys, seen = list("abcdef"), []
    with HttpServer(data.port) as server, server.client() as http:
        assert http.get("/feed").status_code == 404
        feed(data, "on", "--keep", 10)
        assert http.get("/feed?from=1-x").status_code == 400
        with http.stream("GET", "/feed") as response:
            resume = {"Last-Event-ID": next(messages(response))["id"]}
        data.run(*[("SET", key, "v") for key in keys])
        for _ in range(2):
            with http.stream("GET", "/feed?from=oldest", headers=resume) as response:
                seen += islice(messages(response), 1, 4)
            resume = {"Last-Event-ID": seen[-1]["id"]}
        assert sorted(json.loads(each["data"])["key"] for each in seen) == keys
        with http.stream("GET", "/feed", headers=resume) as response:
            events = islice(messages(response), 1, None)
            data.run(("DEL", "a"))
            assert json.loads(next(events)["data"])["event"] == "del"
            data.run(("MSET", *["k", "v"] * 11))
            assert [each["event"] for each in events] == ["gap"]
        assert http.get("/feed", headers=resume).status_code == 410
        data.call("ACL", "SETUSER", "web", "on", ">p", "+@all", "~__feed__*")
        assert http.get("/feed", auth=("web", "p")).status_code == 403
        wait_until(lambda: not any(int(data.info("blocked_clients", at)) for at in data.ports))


@contextmanager
def following(data, url):
    """Run `respkv export --follow`, and stop it as for a cut-over."""
    words = "-P", "-m", "respkv", "export", "--follow", url, "--force", "--port", str(data.port)
    with subprocess.Popen([sys.executable, *words], stdout=subprocess.PIPE) as process:
        try:
            line = process.stdout.readline()
            assert line
            yield line
            process.terminate()
            assert b"Finished" in process.communicate(timeout=WAIT_TIMEOUT_SECONDS)[0]
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("data", "kind"),
    [("standalone", REDIS_7), ("standalone", REDIS_8), ("cluster", VALKEY)],
    indirect=["data"],
)
def test_export_keeps_another_server_equal(redis_programs, tmp_path, data, kind):
    rng, has_databases = Random(1), len(data.ports) == 1

    def write():
        for _ in range(3):
            write_some(data, kind, rng, has_databases)

    write()
    with Source(kind, tmp_path / "copy") as copy:
        copy.data.call("SET", "stale", "v")
        assert "respkv feed on" in failure(data, "export", "--follow", copy.url)
        feed(data, "on", "--keep", 1000)
        assert "--force" in failure(data, "export", "--follow", copy.url)
        failure(data, "export", "--force", "--follow", f"127.0.0.1:{data.port}")
        with following(data, copy.url):
            write()
            assert_equal(data, copy.data, kind)
            data.run(("MSET", "{k}trimmed", "v", *["k", "v"] * 1100))
            assert_equal(data, copy.data, kind)
            copy.kill()
            copy.launch()
            copy.wait_ready()
            assert_equal(data, copy.data, kind)
            data.call("FLUSHALL")
            write()
        assert_equal(data, copy.data, kind)


@pytest.mark.parametrize("data", ["standalone"], indirect=True)
def test_export_copies_documents_and_indexes_if_the_server_has_them(redis_programs, tmp_path, data):
    data.run("JSON.SET d $ [1]", "SET k v", "FT.CREATE old SCHEMA t TAG")
    feed(data, "on")
    with Source(REDIS_7, tmp_path / "redis") as redis:
        assert "lacks the type ReJSON-RL" in failure(data, "export", "--follow", redis.url)
        assert not redis.data.all_keys()
    with ServerProcess(tmp_path / "copy") as copy:
        with following(data, f"127.0.0.1:{copy.port}"):
            data.run("JSON.ARRAPPEND d $ 2", "FT.DROPINDEX old", "FT.CREATE new SCHEMA n NUMERIC")
        succeed("compare", f"127.0.0.1:{data.port}", f"127.0.0.1:{copy.port}")


def test_event_source_can_reconnect_during_an_outage(tmp_path):
    with ServerProcess(tmp_path) as node, HttpServer(node.port) as server, server.client() as http:
        node.kill()
        response = http.get("/feed", headers={"Accept": "text/event-stream"})
        assert response.status_code == 200
        assert response.headers["content-type"].startswith("text/event-stream")
        assert "\nretry: " in response.text


def test_running_readers_follow_sharding_and_its_splits(redis_programs, tmp_path):
    keys = list("abcdef")
    with (
        LocalReplicated(tmp_path, count=1) as nodes,
        Source(VALKEY, tmp_path / "copy") as copy,
        HttpServer(nodes.nodes[0].port) as server,
        server.client() as http,
    ):
        data = Deployment(*nodes.nodes)
        feed(data, "on")
        with following(data, copy.url), http.stream("GET", "/feed") as response:
            events = messages(response)
            stored = next(events)["id"]
            data.run(*[("SET", key, "1") for key in keys])
            shard(nodes)
            split(nodes, 4)
            data.run(*[("INCR", key) for key in keys])
            live = [each["data"] for each in islice(events, 12)]
        assert_equal(data, copy.data, VALKEY)
        tail = run("feed", "tail", "--from", stored, "--count", 12, "--json", "--port", data.port)
        for lines in (live, tail.out.splitlines()):
            by_key = sorted(map(json.loads, lines), key=lambda each: each["key"])
            assert [each["event"] for each in by_key] == ["set", "incrby"] * 6
        assert [each["keep"] for each in feed(data, "on")["streams"]] == [250_000] * 4


@pytest.mark.parametrize("data", ["standalone"], indirect=True)
def test_export_names_the_pause_of_its_destination_and_goes_on_after_it(tmp_path, data):
    data.run("SET k v")
    feed(data, "on")
    with ServerProcess(tmp_path / "copy") as server:
        copy = Deployment(server)
        copy.run("CLIENT PAUSE 600000 WRITE")
        with following(data, f"127.0.0.1:{server.port}") as first_line:
            assert b"CLIENT UNPAUSE" in first_line
            copy.run("CLIENT UNPAUSE")
        assert copy.call("GET", "k") == b"v"
