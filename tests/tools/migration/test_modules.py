"""JSON documents and search indexes in imports, exports and comparisons."""

import json

import pytest

from respkv.data.keyspace.rdb.primitives import pack_string
from respkv.tools.remote.index_info import definition_from_info
from respkv.tools.remote.indexes import is_same_index
from tests.tools.backup.tools import fail, run, succeed
from tests.tools.backup.workload import FAR_DEADLINE_MS
from tests.tools.migration.module_source import (
    DOCUMENT,
    commands,
    index_info,
    module_source,
    snapshot,
)
from tests.tools.migration.sources import REDIS_7

pytestmark = pytest.mark.system

SCHEMA = (
    "ON JSON PREFIX 1 d SCHEMA $.t AS t TAG "
    "$.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
)


def assert_has_document(target):
    text, deadline_ms = target.run("JSON.GET d", "PEXPIRETIME d")
    assert (json.loads(text), deadline_ms) == (json.loads(DOCUMENT), FAR_DEADLINE_MS)


@pytest.mark.parametrize("has_index", [False, True])
def test_a_file_is_imported_with_a_warning_about_its_indexes(target, tmp_path, has_index):
    (file := tmp_path / "dump.rdb").write_bytes(snapshot(3, has_index))
    warnings = succeed("import", file, "--port", target.port)["warnings"]
    assert ("FT.CREATE" in str(warnings)) == has_index
    assert_has_document(target)


def test_a_document_beyond_the_limits_is_found_before_any_write(target, tmp_path):
    deep = pack_string(b"[" * 200 + b"]" * 200)
    (file := tmp_path / "dump.rdb").write_bytes(snapshot().replace(pack_string(DOCUMENT), deep))
    assert "128 levels" in fail("import", file, "--port", target.port, "--dry-run")
    assert succeed("import", file, "--port", target.port, "--skip-unsupported")["keys"] == 0


def test_a_newer_encoding_is_copied_by_scan(target):
    with module_source(4, {b"idx": index_info()}) as url:
        assert "--scan" in fail("import", url, "--port", target.port)
        assert succeed("import", url, "--scan", "--port", target.port)["indexes"] == 1
        assert_has_document(target)
        assert target.run("FT.SEARCH idx @t:{é} NOCONTENT") == [[1, b"d"]]
        compare = "compare", url, f"127.0.0.1:{target.port}"
        target.run("FT.DROPINDEX idx", f"FT.CREATE idx {SCHEMA}")
        succeed(*compare)
        target.run("FT.DROPINDEX idx", f"FT.CREATE idx {SCHEMA} $.n NUMERIC", "JSON.SET d n 1")
        differences = json.loads(run(*compare, "--json").out)["differences"]
        assert [each["kind"] for each in differences] == ["value", "index"]


def test_an_index_that_the_target_cannot_take_is_reported_before_any_write(target, cluster):
    with module_source(3, {b"idx": index_info(b"filter", b"@n>1")}) as url:
        for each in target, cluster:
            words = "import", url, "--scan", "--port", each.port
            assert "FILTER" in fail(*words)
            assert not each.all_keys()
            assert "FILTER" in str(succeed(*words, "--skip-unsupported")["unsupported"])
            assert_has_document(each)


@pytest.mark.parametrize("kind", ["target", "cluster"])
def test_a_followed_stream_changes_documents_and_indexes(request, kind):
    target = request.getfixturevalue(kind)
    stream = commands(
        f"FT._CREATEIFNX old {SCHEMA}",
        f"_FT.CREATE new {SCHEMA}",
        "JSON.SET d $.list [1,5]",
        "JSON.DEL d $..list",
        "FT._DROPINDEXIFX old _FORCEKEEPDOCS",
    )
    with module_source(3, {b"idx": index_info(), b"new": index_info()}, stream) as url:
        succeed("import", url, "--finish", "--no-pause", "--port", target.port)
    assert_has_document(target)
    assert sorted(target.call("FT._LIST")) == [b"idx", b"new"]


def test_a_write_with_a_filter_finds_a_key_that_the_source_has_not_expired(cluster, tmp_path):
    (file := tmp_path / "log.aof").write_bytes(
        commands(
            "JSON.MSET a $ [1,5] b $ [1,5]",
            "PEXPIREAT a 1",
            "JSON.NUMINCRBY a $[?(@>2)] 1",
            "PERSIST a",
            "JSON.MSET a $[?(@<2)] 0 b $[0] 7 c $ 1",
        )
    )
    assert succeed("import", file, "--port", cluster.port)["warnings"] == []
    assert cluster.run("JSON.GET a", "JSON.GET b", "JSON.GET c") == [b"[0,6]", b"[7,5]", b"1"]


def test_an_export_holds_documents_and_indexes(target, start, tmp_path):
    file, port = tmp_path / "out.rdb", ("--port", target.port)
    target.run(f"FT.CREATE idx {SCHEMA}", "SET k v")
    assert "FT.CREATE idx ON JSON" in str(succeed("export", file, *port)["warnings"])
    redis = start(REDIS_7, "--dir", tmp_path, "--dbfilename", file.name)
    assert redis.data.run("GET k") == [b"v"]

    target.run(("JSON.SET", "d", "$", DOCUMENT), f"PEXPIREAT d {FAR_DEADLINE_MS}")
    assert "JSON module" in str(succeed("export", file, "--force", *port)["warnings"])
    target.clear()
    succeed("import", file, *port)
    assert_has_document(target)
    assert target.call("RESPKV.INDEXES") == [[b"idx", *SCHEMA.encode().split()]]
    assert is_same_index(
        definition_from_info(target.call("FT.INFO", "idx")), SCHEMA.encode().split()
    )


def test_the_nested_index_information_of_valkey_is_read():
    vector = [b"capacity", 10, b"dimensions", 2, b"distance_metric", b"L2", b"size", b"0"]
    vector += [b"data_type", b"FLOAT32", b"algorithm", [b"name", b"HNSW", b"m", 16]]
    attributes = [
        b"identifier $.t attribute t type TAG CASESENSITIVE 0 size 1".split(),
        [*b"identifier $.v attribute v type VECTOR index".split(), vector],
    ]
    definition = definition_from_info([*index_info()[:-1], attributes])
    assert is_same_index(definition, SCHEMA.encode().split())
