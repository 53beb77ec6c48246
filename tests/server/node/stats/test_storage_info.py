"""`cache-memory`, and what INFO, the metrics and the overview say about the storage engine."""

import pytest

import respkv
from tests.harness.http_server import HttpServer
from tests.harness.wait import wait_until

KEYS, VALUE = 1_000, b"x" * 1_000
DATA_BYTES = KEYS * len(VALUE)
COUNTERS = "cache_hits cache_misses disk_written_bytes compactions compaction_copied_bytes".split()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with respkv.Server(dir=tmp_path_factory.mktemp("storage"), cache_memory="100kb") as server:
        yield server


@pytest.fixture
def client(server):
    with server.client() as client:
        client.flushall()
        fill(client)
        wait_until(lambda: client.info()["cache_bytes"] <= 100 << 10)  # MSET may exceed it
        yield client


def fill(client):
    client.mset(dict.fromkeys(range(KEYS), VALUE))
    client.save()


def test_the_cache_follows_its_limit_and_used_memory_counts_all_data(client):
    info = client.info()
    assert 0 < info["cache_bytes"] <= info["cache_limit_bytes"] == 100 << 10
    assert info["used_memory"] > DATA_BYTES > info["index_bytes"] > 20 * KEYS
    client.config_set("cache-memory", "10mb")
    wait_until(lambda: client.mget(range(KEYS)) and client.info()["cache_keys"] == KEYS)
    assert client.info()["used_memory"] == info["used_memory"]
    client.config_set("cache-memory", "100kb")
    wait_until(lambda: client.info()["cache_bytes"] <= 100 << 10)


def test_only_reads_of_records_are_misses(client):
    client.config_resetstat()
    client.get("absent")
    assert client.info()["cache_misses"] == 0
    client.mget(range(KEYS))
    cold = client.info()
    assert 0.9 * KEYS <= cold["cache_misses"] <= KEYS
    assert cold["cache_hit_rate"] < 0.1
    client.mget([0] * KEYS)
    assert client.info()["cache_hit_rate"] == pytest.approx(0.5, abs=0.05)


def test_a_write_to_an_uncached_key_is_no_hit(client):
    client.config_resetstat()
    client.delete(*range(KEYS))
    assert client.info()["cache_hit_rate"] < 0.25


def test_a_long_string_is_pinned_and_a_large_collection_is_not(client):
    client.hset("hash", mapping=dict.fromkeys(range(5 * KEYS), VALUE))
    wait_until(lambda: client.info()["cache_bytes"] + client.info()["cache_pinned_bytes"] < 200_000)
    client.set("string", VALUE * 5 * KEYS)
    wait_until(lambda: client.info("storage")["cache_pinned_bytes"] > DATA_BYTES)


@pytest.mark.slow
def test_overwrites_are_compacted_and_resetstat_keeps_the_sizes(client):
    client.config_resetstat()
    for _ in range(6):
        fill(client)
    wait_until(lambda: client.info()["disk_total_bytes"] < 4 * DATA_BYTES)
    info = client.info()
    assert info["compactions"] > 0
    assert info["disk_written_bytes"] > 6 * DATA_BYTES
    *_, info = client.pipeline(transaction=False).config_resetstat().info().execute()
    assert [info[name] for name in COUNTERS] == [0] * len(COUNTERS)
    assert DATA_BYTES < info["disk_live_bytes"] < min(1.1 * DATA_BYTES, info["disk_total_bytes"])


@pytest.mark.system
def test_the_metrics_and_the_overview_agree_with_info(server, client):
    info = client.info("storage")
    with HttpServer(server.port) as gateway, gateway.client() as http:
        lines = http.get("/metrics").text.splitlines()
        (node,) = http.get("/overview").json()["nodes"]
    names = {line.split()[0].removesuffix("_total") for line in lines}
    assert {f"respkv_{name}" for name in info} - names == {"respkv_cache_hit_rate"}
    for name in ("cache_bytes", "cache_limit_bytes", "index_bytes", "disk_live_bytes"):
        assert f"respkv_{name} {info[name]}" in lines
        assert node["storage"][name] == info[name]
