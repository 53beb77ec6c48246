"""`respkv import` of running servers, the cut-over, and `respkv compare`."""

import json
from contextlib import ExitStack, closing
from random import Random

import pytest

from respkv.data.keyspace.positions.imports import Imports
from respkv.tools.backup.times import now_ms
from respkv.tools.migration.errors import ImportEnded
from respkv.tools.migration.live.follower import Follower
from respkv.tools.migration.server import server_at
from respkv.tools.migration.target import deployment
from respkv.tools.remote.target import Target
from tests.harness.certificates import Authority
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import fail, run, succeed, wait_past
from tests.tools.migration.data import FAR_MS, LIBRARY, content, fill
from tests.tools.migration.rounds import STANDALONE, Round
from tests.tools.migration.sources import (
    REDIS_6,
    REDIS_7,
    REDIS_8,
    VALKEY,
    fail_over,
    source_cluster,
)
from tests.tools.migration.tools import LiveImport, assert_equal
from tests.tools.migration.workload import write_some


def test_both_sides_are_equal_after_each_process_was_killed(redis_programs, tmp_path):
    with ExitStack() as resources:
        Round(tmp_path, resources, REDIS_8, False, STANDALONE).run(1, ("source", "tool", "leader"))


def test_a_cluster_is_followed_master_by_master(start, cluster, tmp_path):
    with source_cluster(VALKEY, tmp_path) as masters:
        source = Deployment(*masters)
        fill(source, VALKEY)
        with LiveImport(tmp_path, masters[0].url, cluster) as tool:
            tool.wait_current(source)
            masters[1].data.call("FLUSHALL")  # its partitions hold other masters' keys too
            for seed in range(4):
                write_some(source, VALKEY, Random(seed), has_databases=False)
            replica = start(VALKEY, "--cluster-enabled", "yes")
            fail_over(masters[2], replica, masters[:2])
            source = Deployment(*masters[:2], replica)
            tool.wait_current(source)
            succeed("import", "--finish", "--port", cluster.port)
            assert tool.status() == 0
        assert_equal(source, cluster, VALKEY)


def test_commands_over_several_slots_are_split_or_named(source, cluster, tmp_path):
    with LiveImport(tmp_path, source.url, cluster) as tool:
        tool.wait_current(source.data)
        source.data.run("MSET a 1 b 2 c 3", "DEL b c")
        source.data.call("FUNCTION", "LOAD", LIBRARY)
        tool.wait_current(source.data)
        assert content(cluster, REDIS_7) == content(source.data, REDIS_7)
        source.data.run("RENAME a b")
        assert tool.status() == 1
        assert "RENAME 'a' 'b' has keys in several slots" in tool.log_text()
    assert cluster.info("respkv_importing") == "1"
    assert succeed("import", "--abort", "--port", cluster.port)["aborted"] == source.url
    assert cluster.run("GET a") == [b"1"]
    assert "no live import" in fail("import", "--finish", "--port", cluster.port)


def test_partitions_that_are_ahead_skip_what_they_have(source, cluster, tmp_path):
    def position():
        imports = Imports()
        imports.load(*cluster.run("RESPKV.IMPORT STATE b", key_at=2))
        return imports.positions.popitem()

    with LiveImport(tmp_path, source.url, cluster) as tool:
        tool.wait_current(source.data)
        _, earlier = position()
        source.data.run("INCR a")
        tool.wait(lambda: cluster.run("GET a") == [b"1"])
    # As if the tool had been killed after its batch for the partition of a, before that of b
    cluster.run(("RESPKV.IMPORT", "SEEK", "b", *position(), earlier), key_at=2)
    assert "continuing" in run("import", "--finish", "--port", cluster.port).out
    assert cluster.run("GET a") == [b"1"]


def test_the_cut_over_continues_a_stopped_import_and_corrects_old_ttls(start, target, tmp_path):
    source = start(REDIS_6)
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
    source.data.run("SET late 1 EX 9000", "INCR count", db=3)
    latest_ms = now_ms() + 9_000_000
    wait_past(now_ms() + 1_500)
    result = run("import", "--finish", "--port", target.port)
    assert "continuing" in result.out
    assert "Clients may switch" in result.out, result.err
    assert target.run("GET count", db=3) == [b"1"]
    assert target.run("PEXPIRETIME late", db=3)[0] < latest_ms + 1_000
    with source.data.connect() as writer:
        writer.send("SET", "lost", "1")
        wait_until(lambda: source.data.info("blocked_clients") == "1")


def test_a_ttl_is_kept_if_the_value_looks_like_an_option(start, target, tmp_path):
    source = start(REDIS_6)
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        source.data.run("SET a iframe EX 9000", "SET b IFEQ PX 9000000", "SET c EX EX 9000")
        tool.wait_current(source.data)
    assert min(target.run("TTL a", "TTL b", "TTL c")) > 8_000


def test_a_late_geo_search_finds_a_key_that_has_expired_since(source, target, tmp_path):
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
    script = """
        redis.call('GEOADD', 'places', 13, 38, 'home')
        redis.call('PEXPIRE', 'places', 500)
        redis.call('GEOSEARCHSTORE', 'a', 'places', 'FROMMEMBER', 'home', 'BYRADIUS', 1, 'km')
        redis.call('GEORADIUS', 'places', 13, 38, 1, 'km', 'store', 'b')
        redis.call('GEORADIUSBYMEMBER', 'places', 'home', 1, 'km', 'STOREDIST', 'c')
    """
    source.data.call("EVAL", script, "0")
    wait_past(now_ms() + 500)
    succeed("import", "--finish", "--no-compare", "--port", target.port)
    assert target.run("EXISTS a b c", "EXISTS places") == [3, 0]


def test_a_half_finished_cut_over_is_repeated_without_doubling(redis_programs, cluster, tmp_path):
    with source_cluster(REDIS_7, tmp_path) as masters:
        source = Deployment(*masters)
        source.run("RPUSH b once")
        with LiveImport(tmp_path, masters[0].url, cluster) as tool:
            tool.wait_current(source)
        # As if the cut-over had been killed after the two partitions of the first master
        cluster.run("RESPKV.IMPORT END b finished", "RESPKV.IMPORT END c finished", key_at=2)
        succeed("import", "--finish", "--no-compare", "--port", cluster.port)
    assert cluster.run("LRANGE b 0 -1") == [[b"once"]]


def test_a_follower_that_connects_after_the_cut_over_leaves_the_target_alone(source, target):
    server, request = server_at(source.url, "", ""), deployment.Request(source.url, is_live=True)
    with closing(deployment.Deployment(Target("127.0.0.1", target.port, ""), 60)) as own:
        late = Follower(server, *server.shards(), own, request, lambda *_: late.stop())
        succeed("import", source.url, "--finish", "--port", target.port)
        target.run("SET switched 1")
        with pytest.raises(ImportEnded, match="finished"):
            late.open(is_repeat=True)
    assert target.run("GET switched") == [b"1"]


def test_a_follower_that_connects_while_partitions_end_reopens_none(source, cluster, tmp_path):
    with LiveImport(tmp_path, source.url, cluster) as tool:
        tool.wait_current(source.data)
    server, request = server_at(source.url, "", ""), deployment.Request(source.url, is_live=True)
    with closing(deployment.Deployment(Target("127.0.0.1", cluster.port, ""), 60)) as own:
        late = Follower(server, *server.shards(), own, request, lambda *_: late.stop())
        assert own.resume()
        cluster.run("RESPKV.IMPORT END b finished", key_at=2)
        cluster.run("SET b switched")
        with pytest.raises(ImportEnded, match="finished"):
            late.open(is_repeat=True)
    assert cluster.run("GET b") == [b"switched"]


def test_a_refused_import_leaves_a_cut_over_in_progress_alone(source, start, cluster, tmp_path):
    with LiveImport(tmp_path, source.url, cluster) as tool:
        tool.wait_current(source.data)
    _, ended = cluster.run("RESPKV.IMPORT END b finished", "RESPKV.IMPORT STATE b", key_at=2)
    assert "unfinished import" in fail("import", start(REDIS_7).url, "--port", cluster.port)
    assert cluster.run("RESPKV.IMPORT STATE b", key_at=2) == [ended]


def test_the_cut_over_is_refused_while_sentinel_may_fail_over(source, start, target):
    replica = start(REDIS_7, "--replicaof", "127.0.0.1", source.port)
    wait_until(lambda: replica.data.info("master_link_status") == "up")
    command = "import", source.url, "--finish", "--port", target.port
    with source.data.connect() as sentinel:
        sentinel.call("CLIENT", "SETNAME", "sentinel-02d46a3d-cmd")
        assert f"replica-priority 0 on 127.0.0.1:{replica.port}," in fail(*command)
        assert source.data.run("INCR count") == [1]
        replica.data.call("CONFIG", "SET", "replica-priority", "0")
        succeed(*command)
    assert target.run("GET count") == [b"1"]


def test_a_failed_cut_over_leaves_the_source_in_use(source, target, tmp_path):
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        source.data.call("DEBUG", "POPULATE", "1", "stray")  # which is not replicated
        error = fail("import", "--finish", "--port", target.port)
        assert "key 'stray:0' of database 0 is missing in the target" in error
        assert "Do not switch" in error
        tool.wait_current(source.data)
        target.call("FLUSHALL")
        assert tool.status() == 1
        assert "cancelled by a flush" in tool.log_text()


def test_an_import_continues_at_the_promoted_replica(source, start, target, tmp_path):
    with LiveImport(tmp_path, source.url, target) as tool:
        tool.wait_current(source.data)
        replica = start(REDIS_7, "--replicaof", "127.0.0.1", source.port)
        wait_until(lambda: replica.data.info("master_link_status") == "up")
        assert source.data.run("INCR count", "WAIT 1 0") == [1, 1]
        tool.wait(lambda: target.run("GET count") == [b"1"])
    assert "URL of the master" in fail("import", replica.url, "--finish", "--port", target.port)
    source.kill()
    replica.data.run("REPLICAOF NO ONE", "INCR count")
    assert "continuing" in run("import", replica.url, "--finish", "--port", target.port).out
    assert target.run("GET count") == [b"2"]


def test_tls_and_a_user_with_the_documented_permissions(start, target, tmp_path, monkeypatch):
    authority, port = Authority(tmp_path), listening_port()
    cert, key = authority.issue("server")
    files = "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", authority.cert
    source = start(REDIS_7, "--tls-port", port, *files)
    rules = "+psync +replconf +info +time +select +client +cluster|slots +function|dump +@read"
    source.data.run(f"ACL SETUSER mover on >s3/cret ~* {rules}", "SET a 1")
    url = f"127.0.0.1:{port}?ssl_ca_certs={authority.cert}&ssl_certfile={cert}&ssl_keyfile={key}"
    error = fail("import", f"rediss://mover:mistaken@{url}", "--port", target.port)
    assert "WRONGPASS" in error
    assert "mistaken" not in error
    succeed("import", f"rediss://mover:s3%2Fcret@{url}", "--dry-run", "--port", target.port)
    unverified = f"127.0.0.1:{port}?ssl_certfile={cert}&ssl_keyfile={key}&ssl_cert_reqs="
    scan = "--scan", "--dry-run", "--port", target.port
    assert "not trusted" in fail("import", f"rediss://{unverified}required", *scan)
    succeed("import", f"rediss://{unverified}CERT_NONE", *scan)
    assert not target.all_keys()
    monkeypatch.setenv("RESPKV_SOURCE_PASSWORD", "s3/cret")
    succeed("import", f"rediss://mover@{url}", "--finish", "--port", target.port)
    assert target.run("GET a") == [b"1"]


@pytest.mark.parametrize("kind", [REDIS_6, REDIS_8])
def test_a_source_without_psync_is_copied_by_scan(kind, start, target):
    source = start(kind, "--rename-command", "PSYNC", "hidden")
    fill(source.data, kind)
    source.data.run("SET other 1", db=5)
    error = fail("import", source.url, "--port", target.port)
    assert "--scan" in error
    assert "misses writes" in error
    assert target.info("respkv_importing") == "0"
    succeed("import", source.url, "--scan", "--port", target.port)
    assert content(target, kind) == content(source.data, kind)


def test_compare_lists_each_kind_of_difference(start, cluster):
    source = start(VALKEY)
    fill(source.data, VALKEY)
    succeed("import", source.saved(), "--port", cluster.port)
    command = "compare", source.url, f"127.0.0.1:{cluster.port}"
    assert succeed(*command)["equal"]
    source.data.run("SET other 1", db=5)
    source.data.call("FUNCTION", "FLUSH")
    cluster.run("SET extra 1", "SET hash 1", "LSET list 0 z", f"PEXPIREAT expiring {FAR_MS + 1}")
    cluster.run("HPERSIST fields FIELDS 1 a", "XACK {s} g 1-1", "ZADD zset 2 a", "PFCOUNT visits")
    result = run(*command, "--json")
    assert result.status == 1
    assert {each["key"]: each["kind"] for each in json.loads(result.out)["differences"]} == {
        **dict.fromkeys(("list", "fields", "{s}", "zset"), "value"),
        "other": "only_in_first",
        "extra": "only_in_second",
        "hash": "type",
        "expiring": "deadline",
        "#!lua name=shop": "library",
    }
    assert "7 more" in run(*command, "--limit", 2).out
    source.kill()
    assert run(*command).status == 2
