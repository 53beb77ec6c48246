"""Real servers read every value that respkv gives them, by each route, and respkv reads theirs."""

import subprocess

import pytest
from hiredis import ReplyError

from tests.data.feed.test_tools import following
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import succeed
from tests.tools.migration.boundaries.data import (
    AMBIGUOUS,
    add_ambiguous,
    add_collections,
    add_counts,
    add_streams,
    add_unambiguous,
    check_streams_change,
    content,
    text,
)
from tests.tools.migration.sources import REDIS_6, REDIS_7, REDIS_8, VALKEY

SERVERS = (REDIS_7, REDIS_8, VALKEY)
DIALECTS = {REDIS_7: "redis-7.0", REDIS_8: "redis", VALKEY: "valkey"}
SANITIZE = "--sanitize-dump-payload"


@pytest.fixture(scope="module")
def common(redis_programs, tmp_path_factory):
    """A respkv with the keys that have one encoding, their content, and the folder of an export."""
    folder = tmp_path_factory.mktemp("common")
    with ServerProcess(folder / "data") as server:
        data = Deployment(server)
        add_unambiguous(data)
        add_counts(data)
        assert succeed("export", folder / "dump.rdb", "--port", data.port)["warnings"] == []
        yield data, content(data), folder


@pytest.fixture(scope="module")
def ambiguous(redis_programs, tmp_path_factory):
    """A respkv with the streams for which servers differ, their keys, and their content."""
    with ServerProcess(tmp_path_factory.mktemp("ambiguous") / "data") as server:
        data = Deployment(server)
        yield data, add_ambiguous(data), content(data)


def migrate(data, server, keys, *options):
    words = "MIGRATE", "127.0.0.1", str(server.port), "", "0", "60000", "COPY", *options
    return data.call(*words, "KEYS", *keys)


@pytest.mark.parametrize("kind", SERVERS)
def test_all_other_boundaries_have_one_encoding_in_files_and_payloads(kind, common, start):
    data, expected, folder = common
    server = start(kind, "--dir", folder, SANITIZE, "yes")
    assert content(server.data) == expected
    server.data.call("FLUSHALL")
    migrate(data, server, data.call("KEYS", "*"))
    assert content(server.data) == expected
    check_streams_change(server.data, server.data.call("KEYS", "value:*"))


@pytest.mark.parametrize("kind", SERVERS)
def test_a_file_for_a_server_is_read_by_it_and_names_the_keys(kind, ambiguous, start, tmp_path):
    data, keys, expected = ambiguous
    words = "export", tmp_path / "dump.rdb", "--for", DIALECTS[kind], "--port", data.port
    (warning,) = succeed(*words)["warnings"]
    assert all(repr(key.decode()) in warning for key in keys)
    for sanitizes in ("no", "yes"):
        server = start(kind, "--dir", tmp_path, SANITIZE, sanitizes)
        assert content(server.data) == expected
        check_streams_change(server.data, keys)


def test_redis_cli_fetches_a_file_that_only_a_suitable_server_loads(ambiguous, start, tmp_path):
    data, _, expected = ambiguous
    command = ["redis-cli", "-p", str(data.port), "--rdb", tmp_path / "dump.rdb"]
    subprocess.run(command, check=True, capture_output=True)
    assert "'value:16378'" in data.servers[0].log_text()
    assert content(start(REDIS_8, "--dir", tmp_path).data) == expected
    for kind in (REDIS_7, VALKEY):
        with pytest.raises(RuntimeError, match="RDB format version 14"):
            start(kind, "--dir", tmp_path)


@pytest.mark.parametrize("kind", SERVERS)
def test_a_payload_is_read_correctly_or_refused(kind, ambiguous, start):
    data, keys, expected = ambiguous
    server = start(kind, *["--rdb-version-check", "relaxed"] * (kind == VALKEY))
    with server.data.connect() as client:
        for key in keys:
            ttl_ms = str(max(data.call("PTTL", key), 0))
            reply = client.call("RESTORE", key, ttl_ms, data.call("DUMP", key))
            assert reply == b"OK" if kind == REDIS_8 else isinstance(reply, ReplyError), reply
    assert content(server.data) == (expected if kind == REDIS_8 else {})


@pytest.mark.parametrize("kind", SERVERS)
def test_migrate_moves_the_streams_to_any_server(kind, ambiguous, start):
    data, keys, expected = ambiguous
    server = start(kind)
    assert migrate(data, server, keys) == b"OK"
    assert content(server.data) == expected
    check_streams_change(server.data, keys)
    changed = content(server.data)
    with pytest.raises(ReplyError, match="BUSYKEY"):
        migrate(data, server, keys)
    assert content(server.data) == changed
    assert migrate(data, server, keys, "REPLACE") == b"OK"
    assert content(server.data) == expected


@pytest.mark.parametrize(("kind", "rule"), [(REDIS_6, "+xadd"), (VALKEY, "-xadd")])
def test_a_refused_migrate_changes_neither_side(kind, rule, target, start):
    key, server = add_streams(target, AMBIGUOUS[0])[0], start(kind)
    server.data.call("SET", key, "old")
    server.data.call("ACL", "SETUSER", "default", rule)
    with pytest.raises(ReplyError, match="Target instance replied with error"):
        target.call("MIGRATE", "127.0.0.1", str(server.port), key, "0", "60000", "REPLACE")
    assert (server.data.call("GET", key), target.call("XLEN", key)) == (b"old", 4)


def test_migrate_moves_a_stream_into_a_slot_that_is_being_imported(cluster, start):
    key = add_streams(cluster, AMBIGUOUS[0])[0]
    (entries,) = cluster.run(("XRANGE", key, "-", "+"))
    owner, server = [start(VALKEY, "--cluster-enabled", "yes") for _ in range(2)]
    owner.data.call("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
    owner.data.call("CLUSTER", "MEET", "127.0.0.1", str(server.port))
    wait_until(lambda: b"state:ok" in server.data.call("CLUSTER", "INFO"))
    slot = str(owner.data.call("CLUSTER", "KEYSLOT", key))
    server.data.call("CLUSTER", "SETSLOT", slot, "IMPORTING", owner.data.call("CLUSTER", "MYID"))
    for option in ("COPY", "REPLACE"):
        words = "MIGRATE", "127.0.0.1", str(server.port), key, "0", "60000", option
        assert cluster.run(words, key_at=3) == [b"OK"]
    with server.data.connect() as client:
        assert client.pipeline("ASKING", ("XRANGE", key, "-", "+")) == [b"OK", entries]
    assert cluster.run(("EXISTS", key)) == [0]


@pytest.mark.parametrize("kind", SERVERS)
def test_a_live_export_copies_the_streams_to_any_server(kind, ambiguous, start):
    data, keys, expected = ambiguous
    server = start(kind)
    succeed("feed", "on", "--port", data.port)
    with following(data, server.url):
        wait_until(lambda: server.data.call("DBSIZE") == len(keys))
    succeed("feed", "off", "--port", data.port)
    assert content(server.data) == expected
    check_streams_change(server.data, keys)


@pytest.mark.parametrize("kind", SERVERS)
def test_respkv_reads_each_servers_form_in_every_compact_encoding(kind, start, target):
    limits = [f"--{name}-max-listpack-value" for name in ("hash", "zset", "set")]
    options = [word for each in limits[: 2 if kind == REDIS_7 else 3] for word in (each, 1 << 30)]
    server = start(kind, *options, "--list-max-listpack-size", 1_000)
    for length in (*AMBIGUOUS, 125, 126, 16_377, 16_379):
        add_streams(server.data, length)
        add_collections(server.data, str(length), [b"a", text(length), b"98", b"z"])
    assert server.data.call("OBJECT", "ENCODING", "hash:2097146") == b"listpack"
    expected = content(server.data)
    succeed("import", server.saved(), "--port", target.port)
    assert content(target) == expected
    target.clear()
    migrate(server.data, target, server.data.call("KEYS", "*"))
    assert content(target) == expected
