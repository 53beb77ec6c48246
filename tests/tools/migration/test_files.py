"""`respkv import` of the files that real servers write, and `respkv export` back into them."""

import gzip
import subprocess
from random import Random

import pytest

from respkv.tools.backup.times import now_ms
from tests.harness.wait import wait_until
from tests.tools.backup.tools import create, fail, run, succeed, wait_past
from tests.tools.migration import fuzz
from tests.tools.migration.data import content, fill, fill_large
from tests.tools.migration.module_source import commands
from tests.tools.migration.sources import KINDS, REDIS_6, REDIS_7, REDIS_8, VALKEY
from tests.tools.migration.tools import assert_equal
from tests.tools.migration.workload import write_some


def refused(target, *arguments):
    error = fail("import", *arguments, "--port", target.port)
    assert not target.all_keys()
    assert target.info("respkv_importing") == "0"
    return error


@pytest.mark.parametrize("kind", KINDS)
def test_a_round_trip_keeps_every_type_and_the_digest(kind, start, target, tmp_path):
    source = start(kind)
    fill(source.data, kind)
    source.data.run("SET other 1", db=9)
    result = succeed("import", source.saved(), "--port", target.port)
    assert result["keys"] == len(source.data.all_keys())
    assert content(target, kind) == content(source.data, kind)
    export = "export", tmp_path / "dump.rdb", "--port", target.port
    if kind in (REDIS_8, VALKEY):
        assert "--for redis or --for valkey" in fail(*export)
        assert not list(tmp_path.glob("dump*"))
    succeed(*export, "--for", "valkey" if kind == VALKEY else "redis")
    back = start(REDIS_7 if kind == REDIS_6 else kind, "--dir", tmp_path)
    assert back.data.call("DEBUG", "DIGEST") == source.data.call("DEBUG", "DIGEST")
    assert content(back.data, kind) == content(source.data, kind)
    assert target.info("respkv_backup_age_seconds") == "-1"  # an export is not a backup


def test_a_cluster_takes_large_values_and_exports_for_all_servers(source, start, cluster, tmp_path):
    fill(source.data, REDIS_7)
    fill_large(source.data)
    succeed("import", source.saved(), "--port", cluster.port)
    create(tmp_path / "backup", cluster)
    cluster.run("SET later 1")
    succeed("export", tmp_path / "dump.rdb", "--from-backup", tmp_path / "backup")
    assert "--force" in fail("export", tmp_path / "dump.rdb", "--port", cluster.port)
    for kind in (REDIS_7, REDIS_8, VALKEY):
        back = start(kind, "--dir", tmp_path)
        assert content(back.data, REDIS_7) == content(source.data, REDIS_7)


def test_redis_cli_fetches_an_rdb_file(start, target, tmp_path):
    fill(target, REDIS_7)
    target.run(("SET", "large", Random(1).randbytes(3 << 20)))
    command = ["redis-cli", "--rdb", tmp_path / "dump.rdb", "-p"]
    subprocess.run([*command, str(target.port)], check=True, capture_output=True)
    assert content(start(REDIS_7, "--dir", tmp_path).data, REDIS_7) == content(target, REDIS_7)


@pytest.mark.parametrize(
    ("kind", "preamble"), [(REDIS_6, "yes"), (REDIS_7, "no"), (REDIS_8, "no"), (VALKEY, "yes")]
)
def test_an_aof_is_replayed_without_early_expiry(kind, preamble, start, target):
    timestamps = () if kind == REDIS_6 else ("--aof-timestamp-enabled", "yes")
    source = start(kind, "--aof-use-rdb-preamble", preamble, "--appendfsync", "always", *timestamps)
    fill(source.data, kind)
    source.data.call("CONFIG", "SET", "appendonly", "yes")
    wait_until(lambda: source.data.info("aof_rewrite_in_progress") == "0")
    source.data.run("SET flushed 1", "FLUSHDB SYNC", db=2)
    for seed in range(8):
        write_some(source.data, kind, Random(seed), has_databases=True)
    wait_past(now_ms() + 200)
    source.data.call("CLIENT", "PAUSE", "600000", "WRITE")  # no more DEL of expired keys
    name = "appendonly.aof" if kind == REDIS_6 else "appendonlydir"
    assert succeed("import", source.directory / name, "--port", target.port)["commands"] > 100
    assert_equal(source.data, target, kind)


def test_what_cannot_be_imported_is_listed_first_and_skipped_on_request(start, cluster):
    source = start(REDIS_8)
    source.data.run("VADD vectors VALUES 2 1 0 a", "ARSET array 0 a 1 1.5", "SET a 1", db=2)
    source.data.run("SET b 1")
    error = refused(cluster, source.saved())
    for words in ("vectorset (1, such as 'vectors')", "array", "--skip-unsupported", "database 2"):
        assert words in error
    command = "import", source.saved(), "--port", cluster.port, "--skip-unsupported", "--db", 2
    assert "Memory needed" in run(*command, "--dry-run").out
    assert not cluster.all_keys()
    assert succeed(*command)["left_out"] == 1
    assert cluster.all_keys() == {(0, b"a")}
    assert "not empty" in fail(*command)


def test_files_of_several_masters_are_combined(start, target):
    one, other = start(REDIS_7), start(VALKEY)
    one.data.run("RPUSH both a", "SET one 1")
    other.data.run("RPUSH both b")
    succeed("import", one.saved(), other.saved(), "--port", target.port)
    assert target.run("GET one", "LRANGE both 0 -1") == [b"1", [b"b"]]


SET = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n"
DAMAGES = {
    "is truncated, or has a corrupt length: the key 'key' at offset": lambda data: data[:-12],
    "the checksum at offset": lambda data: data.replace(b"value", b"vague"),
    "unknown type 99 for the key 'key'": lambda data: data.replace(b"\0\3key", b"c\3key"),
    "needs at least 4,294,967,": lambda data: data.replace(b"\5valu", b"\x80\xff\xff\xff\xff"),
    "is malformed": lambda data: data.replace(b"\0\3key", b"\x10\3key"),
    "without an end marker": lambda data: data[:-9] + b"\0\1a\1b" * 2_000_000,
    "compressed with gzip": gzip.compress,
    "is empty": lambda _: b"",
    "neither an RDB nor an AOF": lambda _: b"port 6379\n",
    "the command at offset 27 is incomplete": lambda _: SET + SET[:-3],
    "the transaction at offset 27": lambda _: SET + b"*1\r\n$5\r\nMULTI\r\n" + SET,
    "is corrupt between the offsets": lambda _: SET + b"DEL a\r\n" + SET,
}


def test_bad_files_are_named_before_anything_is_written(source, target, tmp_path):
    source.data.run("SET key value")
    good, path = source.saved().read_bytes(), tmp_path / "bad.rdb"
    assert "No such file" in refused(target, path)
    assert f"name {source.directory}/dump.rdb" in refused(target, source.directory)
    assert "is not respkv" in fail("import", source.saved(), "--port", source.port)
    for message, damage in DAMAGES.items():
        path.write_bytes(damage(good))
        assert message in refused(target, path)


def test_a_file_in_the_format_of_redis_2_8_is_read(source, target, tmp_path):
    """Built by hand, so redis-server must read the same from it."""
    ziplist = b"\x10\0\0\0\x0d\0\0\0\2\0\0\1a\3\xf2\xff"
    records = [b"%c\1%c\x10%b" % (kind, kind, ziplist) for kind in (10, 12, 13)]
    records += [b"\1\4list\2\1a\1b", b"\3\4zset\2\1a\0031.5\1b\xfe", b"\2\5empty\0"]
    records += [b"\xfd\xff\xff\xff\x7f\0\7seconds\1a", b"\xfd\1\0\0\0\0\7expired\1a"]
    path = source.directory / "dump.rdb"
    path.write_bytes(b"REDIS0006\xfe\0" + b"".join(records) + b"\xff" + bytes(8))
    source.data.call("DEBUG", "RELOAD", "NOSAVE")
    assert succeed("import", path, "--port", target.port)["expired"] == 1
    assert content(target, REDIS_7) == content(source.data, REDIS_7)


@pytest.mark.parametrize(
    ("policy", "message"), [("noeviction", "out of memory"), ("allkeys-random", "has evicted")]
)
def test_an_import_that_lacks_memory_can_be_repeated(policy, message, start, target):
    source = start(REDIS_7, "--appendonly", "yes", "--appendfsync", "always")
    source.data.run(*[("RPUSH", f"list{number}", bytes(100_000)) for number in range(30)])
    target.call("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", policy)
    assert "needs about 3.0 MB" in refused(target, source.saved())
    command = "import", source.directory / "appendonlydir", "--port", target.port
    error = fail(*command)
    assert message in error
    assert "run the same command again" in error
    target.call("CONFIG", "SET", "maxmemory", "0")
    assert "unfinished import of" in fail("import", source.saved(), "--port", target.port)
    succeed(*command)
    assert content(target, REDIS_7) == content(source.data, REDIS_7)


def test_mutated_files_are_read_or_refused(start):
    samples = [sample for kind in KINDS for sample in fuzz.samples_of(start(kind))]
    assert fuzz.search(samples, seed=1, cases=4_000).keys() == {"read", "refused"}


@pytest.mark.parametrize("kind", [REDIS_8, VALKEY])
def test_restore_takes_the_payloads_of_newer_servers(kind, start, target):
    source = start(kind)
    fill(source.data, kind)
    keys = [key for _, key in source.data.all_keys()]
    source.data.call(
        "MIGRATE", "127.0.0.1", str(target.port), "", "0", "60000", "COPY", "KEYS", *keys
    )
    target.call("FUNCTION", "RESTORE", source.data.call("FUNCTION", "DUMP"))
    assert content(target, REDIS_6) == content(source.data, REDIS_6)  # MIGRATE sends TTLs
    assert target.call("FCALL", "price", "0") == 7


@pytest.mark.system
def test_a_sort_whose_order_is_open_gets_a_warning(target, tmp_path):
    (file := tmp_path / "log.aof").write_bytes(commands("SADD s a b", "SORT s BY w* ALPHA STORE l"))
    (warning,) = succeed("import", file, "--port", target.port)["warnings"]
    assert "SORT with BY and ALPHA" in warning


@pytest.mark.system
def test_move_with_replace_is_replayed(target, tmp_path):
    lines = "SET k new", "SELECT 1", "RPUSH k old", "SELECT 0", "MOVE k 1 REPLACE"
    (file := tmp_path / "log.aof").write_bytes(commands(*lines))
    succeed("import", file, "--port", target.port)
    assert target.all_keys() == {(1, b"k")}
    assert target.run("GET k", db=1) == [b"new"]
