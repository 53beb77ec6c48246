"""Files and payloads of Redis 8.10, of Redis Enterprise and of later versions, built by hand."""

import io

import pytest

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.payload import crc64, seal
from respkv.data.keyspace.rdb.primitives import pack_string, pack_strings
from respkv.data.keyspace.type_table.table import neutral_of
from respkv.tools.migration.errors import BadFile
from respkv.tools.migration.files.rdb import RdbFile
from respkv.tools.migration.unsupported import Unsupported
from tests.data.commands.generic.listpacks import pack_listpack
from tests.data.commands.reference import Ours
from tests.tools.backup.tools import fail, succeed
from tests.tools.migration.module_source import commands, module_source
from tests.tools.migration.test_command import applied

FIELDS, VALUES = [b"7", b"age", b"name"], [b"x", b"36", b"Ada"]
HASH = [b"7", b"x", b"age", b"36", b"name", b"Ada"]
PACKED_VALUES = pack_string(pack_listpack([b"5", *VALUES]))
TEMPLATE = b"\xf2\5\3" + pack_strings(FIELDS)
OWN_TEMPLATES = [
    kind + fields + values
    for kind, values in ((b"\x1d", PACKED_VALUES), (b"\x1f", pack_strings(VALUES)))
    for fields in (b"\0" + pack_string(pack_listpack(FIELDS)), b"\1\3" + pack_strings(FIELDS))
]
SHARED_TEMPLATES = b"\x1e\1a" + PACKED_VALUES + b"\x20\1b\5" + pack_strings(VALUES)


def rdb(header, records):
    content = header + b"\xfe\0" + records + b"\xff"
    return content + crc64(content).to_bytes(8, "little")


def values_in(data):
    records = RdbFile(io.BytesIO(data), "file", Unsupported()).records(int)
    return {key: value[1] for _, key, value, _, _ in records}


def refusal(data):
    with pytest.raises(BadFile) as raised:
        values_in(data)
    return str(raised.value)


def short_back_length_list():
    """Return a list whose long element takes 16,383 bytes, as servers write it since May 2026."""
    packed = pack_listpack([b"a", b"x" * 16_378, b"b"]).replace(b"x\0\xff\xff", b"x\x7f\xff")
    return b"\x12\1\2" + pack_string(len(packed).to_bytes(4, "little") + packed[4:])


@pytest.mark.parametrize("header", [b"REDIS0015", b"REDIS0016", b"REDIS0099", b"VALKEY081"])
def test_a_file_of_a_later_version_is_read_if_it_has_nothing_new(header):
    assert values_in(rdb(header, b"\0\1k\1v")) == {b"k": b"v"}


def test_hashes_with_templates_are_read_as_ordinary_hashes():
    own = b"".join([each[:1] + b"\1%d" % at + each[1:] for at, each in enumerate(OWN_TEMPLATES)])
    values = values_in(rdb(b"REDIS0015", TEMPLATE + SHARED_TEMPLATES + own))
    assert list(values.values()) == [HASH] * 6


def test_the_opcodes_of_redis_enterprise_are_skipped():
    deadline = b"\xfc" + (1 << 42).to_bytes(8, "little")
    data = rdb(b"REDIS0012", b"\x79\x7f\xff" + deadline + b"\x6b\x80\0\1\0\0" + b"\0\1k\1v")
    ((_, key, _, deadline_ms, _),) = RdbFile(io.BytesIO(data), "", Unsupported()).records(int)
    assert (key, deadline_ms) == (b"k", 1 << 42)


@pytest.mark.parametrize(
    ("header", "records", "words"),
    [
        (b"REDIS0016", b"\x21\1k\xff", "unknown type 33 for the key 'k'"),
        (b"REDIS0016", b"\xf0\xc7", "unknown opcode or type 240"),
        (b"REDIS0016", b"\x10\1k\3new", "type 16 for the key 'k'"),
        (b"REDIS0012", b"\x65\x7f\xff", "unknown opcode or type 101"),
        (b"VALKEY081", TEMPLATE, "unknown opcode or type 242"),
        (b"VALKEY081", b"\x1f\1k" + OWN_TEMPLATES[3][1:], "unknown type 31"),
    ],
)
def test_an_unknown_record_is_named_and_only_a_damaged_file_is_called_corrupt(
    header, records, words
):
    data = rdb(header, records)
    for intact in data, data[:-8] + bytes(8), data + commands("SET a 1"):
        message = refusal(intact)
        assert words in message
        assert "--scan" in message
        assert "corrupt" not in message
    assert "corrupt" in refusal(data[:-1] + bytes([data[-1] ^ 1]))


def test_a_hash_whose_template_is_missing_is_refused():
    assert "'a'" in refusal(rdb(b"REDIS0015", SHARED_TEMPLATES))


def test_restore_reads_newer_payloads():
    ours = Ours()

    def restore(payload):
        return ours.call([b"RESTORE", b"k", b"0", payload, b"REPLACE"])

    for body in OWN_TEMPLATES:
        assert restore(body + b"\x0f\0" + bytes(8)) == b"+OK\r\n"
        assert ours.call([b"HMGET", b"k", b"7", b"age"]) == b"*2\r\n$1\r\nx\r\n$2\r\n36\r\n"
    assert restore(seal(short_back_length_list(), 14)) == b"+OK\r\n"
    assert ours.call([b"LINDEX", b"k", b"2"]) == b"$1\r\nb\r\n"
    for version in 16, 81:
        assert restore(seal(b"\0\1v", version)) == b"+OK\r\n"
        assert b"type 40 of RDB version %d" % version in restore(seal(b"\x28\1v", version))
        assert b"type 0 of RDB version %d" % version in restore(seal(b"\0\1v and more", version))
    assert b"checksum" in restore(seal(b"\0\1v", 15).replace(b"v", b"w", 1))


@pytest.mark.parametrize(
    "payload",
    [
        seal(b"\0\1v", 15),
        seal(b"\0\1v", 81),
        seal(OWN_TEMPLATES[0], 14),
    ],
    ids=["redis", "valkey", "template"],
)
def test_a_logged_restore_that_has_failed_fails_again(payload):
    for semantics, size in (6, 0), (7, 1):
        restore = [b"RESTORE", b"k", b"0", payload]
        assert applied(Keyspace(), 1, restore, semantics=semantics).size() == size


def test_a_logged_restore_that_has_misread_a_short_back_length_does_so_again():
    restore = [b"RESTORE", b"k", b"0", seal(short_back_length_list(), 14)]
    for semantics, last in (6, b"98"), (7, b"b"):
        keyspace = applied(Keyspace(), 1, restore, semantics=semantics)
        assert neutral_of(keyspace.lookup(b"k"))[1][-1] == last


def restore_command(key, payload):
    return b"*4\r\n$7\r\nRESTORE\r\n$1\r\n%b\r\n$1\r\n0\r\n$%d\r\n%b\r\n" % (
        key, len(payload), payload,
    )  # fmt: skip


@pytest.mark.system
def test_an_aof_of_redis_8_10_is_imported(target, tmp_path):
    """Redis 8.10 logs HIMPORT SET as a RESTORE without a checksum."""
    tail = restore_command(b"c", OWN_TEMPLATES[0] + b"\x0f\0" + bytes(8))
    tail += restore_command(b"d", seal(b"\x21new", 16))
    file = tmp_path / "appendonly.aof"
    file.write_bytes(rdb(b"REDIS0015", TEMPLATE + SHARED_TEMPLATES) + tail)
    words = "import", file, "--port", target.port
    assert "keys of type 33 of RDB version 16 (1, such as 'd')" in fail(*words)
    succeed(*words, "--skip-unsupported")
    assert target.run("HGETALL a", "HGETALL b", "HGETALL c", "EXISTS d") == [HASH] * 3 + [0]


@pytest.mark.system
def test_a_running_redis_8_10_is_followed_and_scanned(target):
    replies = {
        b"DUMP": seal(OWN_TEMPLATES[0], 15),
        b"FUNCTION": seal(b"", 15),
        b"PEXPIRETIME": -1,
    }
    file = rdb(b"REDIS0015", TEMPLATE + b"\x1e\1d" + PACKED_VALUES)
    with module_source(3, {}, replies=replies, file=file) as url:
        for options in ["--scan"], ["--finish", "--no-pause"]:
            target.clear()
            assert succeed("import", url, *options, "--port", target.port)["warnings"] == []
            assert target.run("HGETALL d") == [HASH]


@pytest.mark.system
@pytest.mark.parametrize("kind", [33, 16])
def test_a_scan_skips_a_key_of_an_unknown_type_or_form_on_request(target, kind):
    with module_source(3, {}, replies={b"DUMP": seal(b"%c\3new" % kind, 16)}) as url:
        words = "import", url, "--scan", "--port", target.port
        assert f"type {kind} of RDB version 16" in fail(*words, "--dry-run")
        assert succeed(*words, "--skip-unsupported")["keys"] == 0
