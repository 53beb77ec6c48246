"""Bloom filters in imports, exports, comparisons and backups."""

import json

import pytest

from tests.data.modules.bloom.test_commands import FOOTER_BYTES, RDB_FILE, RECORDED
from tests.tools.backup.tools import create, fail, restore_into, run, succeed
from tests.tools.migration.module_source import commands, module_source

pytestmark = pytest.mark.system

ITEMS = list(map(str, range(2_000)))


def test_the_file_of_redisbloom_is_imported_and_exported(target, tmp_path):
    file, port = tmp_path / "out.rdb", ("--port", target.port)
    assert succeed("import", RDB_FILE, *port)["keys"] == 4
    assert target.run("BF.MEXISTS a x y z s t") == [[1, 1, 1, 1, 0]]
    assert "add --for redis" in fail("export", file, *port)
    exported = run("export", file, "--for", "redis", *port)
    assert "Bloom module" in exported.out + exported.err
    assert "Valkey" not in exported.out + exported.err
    for case in [each for each in RECORDED if each["command"].startswith("DUMP")]:
        payload = case["resp2"].encode("latin-1").partition(b"\r\n")[2]
        assert payload[1:-FOOTER_BYTES] in file.read_bytes()
    assert "Valkey cannot load" in fail("export", tmp_path / "other.rdb", "--for", "valkey", *port)


def test_a_filter_with_other_hashes_is_found_before_any_write(target, tmp_path):
    changed = RDB_FILE.read_bytes().replace(b"\2\x0b\2\3\2\5", b"\2\x0b\2\3\2\1")[:-8] + bytes(8)
    (file := tmp_path / "dump.rdb").write_bytes(changed)
    assert "before RedisBloom 2.2" in fail("import", file, "--port", target.port)
    assert succeed("import", file, "--port", target.port, "--skip-unsupported")["keys"] == 3


def test_a_large_filter_passes_through_a_backup_and_a_scan(target, cluster, tmp_path):
    target.run("BF.RESERVE f 0.001 1000 EXPANSION 5000", ("BF.MADD", "f", *ITEMS))
    compare = "compare", f"127.0.0.1:{target.port}", f"127.0.0.1:{cluster.port}"
    create(tmp_path / "backup", target)
    restore_into(cluster, tmp_path / "backup")
    succeed(*compare)
    cluster.run("BF.ADD f other")
    assert len(json.loads(run(*compare, "--json").out)["differences"]) == 1
    cluster.clear()
    succeed("import", f"redis://127.0.0.1:{target.port}", "--scan", "--port", cluster.port)
    assert cluster.run("DUMP f") == target.run("DUMP f")


def test_the_writes_of_redis_are_replayed(target):
    stream = commands(
        "BF.RESERVE full 0.01 1 EXPANSION 0",
        "BF.ADD full a",
        "BF.ADD full refused",
        "BF.INSERT other CAPACITY 5 ITEMS EXPANSION 0",
    )
    with module_source(3, {}, stream) as url:
        succeed("import", url, "--finish", "--no-pause", "--no-compare", "--port", target.port)
    assert target.run("BF.MEXISTS full a refused", "BF.CARD other") == [[1, 0], 2]


def test_the_writes_of_valkey_are_not_replayed(target, tmp_path):
    start = b"REDIS0011\xfa\x0avalkey-ver\x058.1.0\xfa\x08aof-base\xc0\1\xff" + bytes(8)
    (file := tmp_path / "appendonly.aof").write_bytes(start + commands("BF.ADD f a"))
    assert "of Valkey's module" in fail("import", file, "--port", target.port)


def test_replayed_writes_get_the_defaults_of_the_target(target, tmp_path):
    (file := tmp_path / "appendonly.aof").write_bytes(commands("BF.ADD f a"))
    target.run("CONFIG SET bf-initial-size 777")
    try:
        succeed("import", file, "--port", target.port)
    finally:
        target.run("CONFIG SET bf-initial-size 100")
    assert target.run("BF.INFO f CAPACITY") == [[777]]
