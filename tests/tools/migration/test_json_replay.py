"""The JSON commands of an AOF act as they did at the source. RedisJSON 2.8.3 gave these results."""

import json

import pytest

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.payload import seal
from respkv.data.keyspace.rdb.primitives import pack_string
from respkv.tools.migration.target.json_numbers import as_redis_stores
from tests.tools.backup.tools import fail, succeed
from tests.tools.backup.workload import FAR_DEADLINE_MS
from tests.tools.migration.module_source import commands, module_source, module_value
from tests.tools.migration.test_command import applied, opening
from tests.tools.migration.test_rdb_versions import rdb, restore_command

SENT, STORED = "0.9452706955539223", "0.9452706955539224"
# The document, a command without its key, and the document after it
WRITES = [
    ('{"a":1}', "MERGE $.a null", '{"a":null}'),
    ('{"a":1}', 'MERGE $.b {"c":null}', '{"a":1,"b":{"c":null}}'),
    ('{"a":{"c":1}}', 'MERGE $.a {"c":null}', '{"a":{}}'),
    ('{"a":1}', "MERGE $..a null FORMAT JSON", '{"a":null}'),
    ("1", f'SET $ [{SENT},"{SENT}"]', f'[{STORED},"{SENT}"]'),
    ("[]", f"ARRAPPEND $ 1 {SENT}", f"[1,{STORED}]"),
    ("[1]", f"ARRINSERT $ 0 {SENT}", f"[{STORED},1]"),
    ("1", f"NUMMULTBY $ {SENT}", STORED),
    ("9223372036854775807", "NUMINCRBY $ 1", "-9223372036854775808"),
    ("18446744073709551615", "NUMINCRBY $ 1", "1.8446744073709552e19"),
    ("[7]", "NUMPOWBY $[?(@>1)] -1", "[7410920395338640823]"),
    ("[1,2]", "SET $[-9] 7", "[7,2]"),
    ("[1,2,3]", "DEL $[-2]", "[1,3]"),
    ('{"a":1}', f"MSET $.absent.b 1 KEY $.a {SENT}", f'{{"a":{STORED}}}'),
    ('[{"n":1},{"n":2}]', "DEL $[?(@.n>1)]", '[{"n":1}]'),
    ('{"a":1,"b":2}', "DEL $.*", "{}"),
]
# The document, a command that releases of RedisJSON run differently, and a part of the warning
DOUBTS = [
    (str(list(range(11))).replace(" ", ""), "DEL $[*]", "begin alike"),
    ("[1]", "NUMINCRBY $[0,0] 1", "twice"),
    ("[[[1]]]", "ARRPOP $..*", "contain each other"),
    ('{"a":1}', "SET $[?(@==1)] 2", "other than an array"),
    ("[{}]", "DEL $[?(@.a!=@.b)]", "compares two paths"),
    ("[[1]]", "DEL $[*][-2]", "negative index"),
    ("{}", r'SET $["a\\b"] 1', "escape"),
    ("{}", "MSET $.a {} KEY $.a.b 1", "has just set"),
    ("[1]", "CLEAR $[?(@>5)]", "matches nothing"),
]


def write_aof(path, cases, start=b""):
    lines = []
    for key, (before, line, _) in enumerate(cases):
        name, arguments = line.replace("KEY", str(key)).split(" ", 1)
        lines += f"JSON.SET {key} $ {before}", f"JSON.{name} {key} {arguments}"
    path.write_bytes(start + commands(*lines))
    return path


@pytest.mark.parametrize(
    ("sent", "stored"),
    [
        (SENT, STORED),
        ("-9.452706955539223e-1", f"-{STORED}"),
        ("0.1", "0.1"),
        ("-0", "-0.0"),
        ("1e-400", "0.0"),
        ("18446744073709551615", "18446744073709551615"),
        ("-9223372036854775809", "-9.223372036854776e18"),
        ("123456789012345678901234567890", "1.2345678901234568e29"),
        (f'"\\"{SENT}"', f'"\\"{SENT}"'),
    ],
)
def test_a_number_becomes_the_one_that_redis_stores(sent, stored):
    assert repr(json.loads(as_redis_stores(sent.encode()))) == repr(json.loads(stored))


@pytest.mark.parametrize(
    ("semantics", "text"), [(6, b'{"b":{}}'), (7, b'{"a":null,"b":{"c":null}}')]
)
def test_a_logged_merge_keeps_its_effect(semantics, text):
    lines = 'JSON.SET k $ {"a":1}', "JSON.MERGE k $.a null", 'JSON.MERGE k $.b {"c":null}'
    assert applied(Keyspace(), 1, *lines, semantics=semantics).lookup(b"k").dump() == text


@pytest.mark.parametrize(
    ("semantics", "start", "text"),
    [(7, [opening(b"report")], b"2"), (7, [], b"1"), (6, [opening(b"report")], b"1")],
)
def test_the_operand_of_an_import_is_invalid_elsewhere(semantics, start, text):
    lines = *start, "JSON.SET k $ 1", "JSON.NUMINCRBY k $ \0001"
    assert applied(Keyspace(), 1, *lines, semantics=semantics).lookup(b"k").dump() == text


@pytest.mark.system
def test_writes_have_the_effect_that_they_had_in_redis(target, tmp_path):
    payload = seal(b"\7" + module_value("ReJSON-RL", 3, b"\5" + pack_string(SENT.encode())))
    file = write_aof(tmp_path / "log.aof", WRITES, restore_command(b"r", payload))
    assert succeed("import", file, "--port", target.port)["warnings"] == []
    texts = target.run("JSON.GET r", *[f"JSON.GET {key}" for key in range(len(WRITES))])
    assert [text.decode() for text in texts] == [STORED, *[after for _, _, after in WRITES]]


@pytest.mark.system
def test_writes_whose_effect_depends_on_the_release_are_named(target, tmp_path):
    file = write_aof(tmp_path / "log.aof", DOUBTS)
    (warning,) = succeed("import", file, "--port", target.port)["warnings"]
    parts = warning.split("; ")
    for key, ((_, line, words), part) in enumerate(zip(DOUBTS, parts, strict=True)):
        assert all(each in part for each in (f"JSON.{line.split()[0]}", words, f"'{key}'"))


@pytest.mark.system
def test_the_numbers_of_valkey_are_kept(target, tmp_path):
    start = rdb(b"REDIS0011", b"\xfa\x0avalkey-ver\x058.1.0")
    file = write_aof(tmp_path / "log.aof", [("1", f"SET $ {SENT}", "")], start)
    succeed("import", file, "--port", target.port)
    assert target.run("JSON.GET 0") == [SENT.encode()]


@pytest.mark.system
def test_an_option_that_respkv_lacks_is_named_before_any_write(target, tmp_path):
    cases = [("1", "SET $ [0.1] FPHA FP16", ""), ("1", "SET $ x FORMAT BSON", "")]
    words = "import", write_aof(tmp_path / "log.aof", cases), "--port", target.port
    error = fail(*words)
    assert "FPHA of JSON.SET" in error
    assert "JSON.SET with unknown arguments" in error
    assert not target.all_keys()
    succeed(*words, "--skip-unsupported")
    assert target.run("JSON.GET 0", "JSON.GET 1") == [b"[0.1]", b"1"]


def source_with(text, *lines):
    """Return a source whose stream has these commands, and that then holds `text` at the key d."""
    payload = seal(b"\7" + module_value("ReJSON-RL", 3, b"\5" + pack_string(text.encode())))
    return module_source(3, {}, commands(*lines), replies={b"DUMP": payload})


@pytest.mark.system
@pytest.mark.parametrize(
    ("sent", "stored", "is_copied"),
    [
        (f"[{SENT}]", f"[{STORED}]", False),
        (f"[{SENT}]", f"[{SENT}]", True),
        ("[0.000244140625]", "[0.00024414062]", True),
    ],
)
def test_a_cut_over_ends_with_the_floats_of_the_source(target, sent, stored, is_copied):
    with source_with(stored, f"JSON.SET d $ {sent}") as url:
        words = "--finish", "--no-pause", "--port", target.port
        assert bool(succeed("import", url, *words)["warnings"]) == is_copied
    assert target.run("JSON.GET d", "PEXPIRETIME d") == [stored.encode(), FAR_DEADLINE_MS]


@pytest.mark.system
def test_a_cut_over_fails_on_a_float_that_no_rounding_explains(target):
    with source_with(f"[{STORED}]", "JSON.SET d $ [0.9452706955539]") as url:
        words = "import", url, "--finish", "--no-pause", "--port", target.port
        error = fail(*words)
        assert "'d' of database 0 has different values" in error


def test_a_document_is_corrected_only_if_it_is_unchanged_and_the_import_is_open():
    lines = [opening(b"report"), "JSON.SET k $ 1"]
    lines += "RESPKV.IMPORT CORRECT k 1 2", "RESPKV.IMPORT CORRECT k 1 3"
    lines += "RESPKV.IMPORT END k finished", "RESPKV.IMPORT CORRECT k 2 4"
    assert applied(Keyspace(), 1, *lines, semantics=7).lookup(b"k").dump() == b"2"
