"""The parts of a search index that FT.INFO omits are never dropped silently."""

import json
import struct

import pytest

from respkv.data.keyspace.rdb.primitives import pack_length, pack_string
from respkv.tools.migration.files.search_state import parts_of_indexes
from respkv.tools.remote.index_info import definition_from_info
from tests.tools.backup.tools import fail, run, succeed
from tests.tools.migration.module_source import commands, index_info, module_source, module_value
from tests.tools.migration.test_rdb_versions import rdb

PLAIN_FLAGS = 0x80053
TEXT_INDEX = [b"attributes", [b"identifier t attribute t type TEXT WEIGHT 1".split()]]
# How RediSearch 2.10 shows each part, and FT.ALIASLIST of Redis 8.10
REPLIES = {
    "synonyms": {b"FT.SYNDUMP": [b"auto", [b"g"], b"car", [b"g"]]},
    "PHONETIC": {b"FT.EXPLAIN": b"UNION {\n  phonetically\n  <FNTK(expanded)\n}\n"},
    "TEMPORARY": {b"FT.DEBUG": 999},
    "aliases": {b"FT.ALIASLIST": [b"other"]},
}


def index_items(name, flags=PLAIN_FLAGS, extras=(), aliases=()):
    """Return the items that RediSearch 2.10 saves for an index with one text field."""
    field = [b"t\0", 0, 1, 0, 2**64 - 1, 0, 1.0]
    rule = [b"HASH\0", 1, b"p\0", 0, 1, b"language\0", 0, 0, 1.0, 0]
    return [name + b"\0", flags, 1, *field, *rule, *extras, 2**64 - 1000, len(aliases), *aliases]


def packed(item):
    if isinstance(item, bytes):
        return b"\5" + pack_string(item)
    return b"\4" + struct.pack("<d", item) if isinstance(item, float) else b"\2" + pack_length(item)


def snapshot_with(items):
    state = module_value("ft_index0", 23, b"".join(map(packed, [1, 1, *items])))
    return rdb(b"REDIS0012", b"\xf7" + state)


def test_the_parts_of_each_index_are_found_in_a_snapshot():
    items = [
        *index_items(b"plain", PLAIN_FLAGS | 0xC000, extras=[1, b"stopword\0"]),
        *index_items(b"aliased", aliases=[b"a\0", b"b\0"]),
        *index_items(b"synonymous", PLAIN_FLAGS | 0x100, [1, b"car\0", 1, b"g\0"]),
        *index_items(b"other", PLAIN_FLAGS | 0x1600),
    ]
    assert parts_of_indexes([1, 4, *items]) == {
        b"plain": [],
        b"aliased": ["aliases"],
        b"synonymous": ["synonyms"],
        b"other": ["TEMPORARY", "PHONETIC", "SKIPINITIALSCAN"],
    }
    assert parts_of_indexes([1, 5, *items]) is None


def test_the_text_options_of_valkey_are_passed_on():
    options = [b"punctuation", b",.", b"with_offsets", b"0", b"min_stem_size", 6]
    assert definition_from_info([*TEXT_INDEX, *options, b"language", b"english"])[:6] == (
        b"PUNCTUATION ,. MINSTEMSIZE 6 NOOFFSETS SCHEMA".split()
    )


@pytest.mark.system
@pytest.mark.parametrize("part", REPLIES)
def test_a_part_that_the_server_reveals_stops_a_copy_and_is_a_difference(target, part):
    with module_source(3, {b"idx": TEXT_INDEX}, replies=REPLIES[part]) as url:
        words = "import", url, "--scan", "--port", target.port
        assert f"{part} in search indexes (1, such as 'idx')" in fail(*words)
        assert not target.all_keys()
        assert succeed(*words, "--skip-unsupported")["indexes"] == 1
        compare = "compare", url, f"127.0.0.1:{target.port}"
        (difference,) = json.loads(run(*compare, "--json").out)["differences"]
        assert (difference["key"], difference["parts"]) == ("idx", [part])
        skipping = run(*compare, "--skip-unsupported")
        assert (skipping.status, part in skipping.out, "equal" in skipping.out) == (0, True, False)
        succeed("compare", url, url)


@pytest.mark.system
def test_parts_that_the_server_does_not_reveal_get_a_warning(target):
    with module_source(3, {b"idx": index_info()}, replies={b"FT.SYNDUMP": []}) as url:
        copied = succeed("import", url, "--scan", "--port", target.port)
        compared = succeed("compare", url, f"127.0.0.1:{target.port}")
    assert all("TEMPORARY or aliases" in each["warnings"][0] for each in (copied, compared))


@pytest.mark.system
def test_a_live_import_stops_at_a_part_that_only_the_snapshot_shows(target):
    file = snapshot_with(index_items(b"idx", PLAIN_FLAGS | 0x200))
    with module_source(3, {b"idx": TEXT_INDEX}, file=file) as url:
        assert "TEMPORARY in search indexes" in fail("import", url, "--port", target.port)


@pytest.mark.system
def test_a_file_import_names_the_indexes_that_it_loses_or_may_keep_wrongly(target, tmp_path):
    tail = commands("FT._CREATEIFNX new SCHEMA t TEXT", "SELECT 1", "FLUSHDB")
    (file := tmp_path / "log.aof").write_bytes(snapshot_with(index_items(b"idx")) + tail)
    lost, flushed = succeed("import", file, "--port", target.port)["warnings"]
    assert "not imported ('idx')" in lost
    assert "FLUSHDB outside database 0" in flushed
