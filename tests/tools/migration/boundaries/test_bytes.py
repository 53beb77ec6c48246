"""The bytes that respkv writes for an item of an ambiguous size, and that it reads both forms."""

import io

import pytest

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb import streams
from respkv.data.keyspace.rdb.payload import version_of
from respkv.data.keyspace.rdb.primitives import Reader
from respkv.data.keyspace.rdb.stream_entries import pack_entries
from respkv.data.keyspace.rdb.versions import REDIS_7_0
from respkv.data.keyspace.snapshots.rdb_writer import NeedsDialect, RdbWriter
from respkv.data.keyspace.type_table.table import neutral_of
from respkv.data.keyspace.types.streams.stream import Stream
from tests.data.commands.reference import Ours
from tests.data.keyspace.test_stream_payloads import random_stream, restored, state
from tests.tools.backup.tools import fail, run, succeed
from tests.tools.migration.test_command import applied
from tests.tools.migration.test_rdb_versions import values_in

FORMS = {  # by a string's length: its long back-length, and its short one
    16_378: (b"\0\xff\xff", b"\x7f\xff"),
    2_097_146: (b"\0\xff\xff\xff", b"\x7f\xff\xff"),
}


def adding(length):
    item = b"x" * length
    return [[b"XADD", b"s", b"1-0", item, item], [b"XADD", b"s", b"2-0", b"f", item]]


def written(keyspace, dialect):
    file = io.BytesIO()
    writer = RdbWriter(file, dialect)
    list(writer.adding_keys(keyspace, 0, 0))
    writer.finish()
    return file.getvalue(), writer.ambiguous_keys


def entries(stream: Stream):
    return stream.range(0, 9 << 64, 9)


def dumped(ours):
    return ours.call([b"DUMP", b"s"]).partition(b"\r\n")[2][:-2]


@pytest.mark.parametrize("length", FORMS)
@pytest.mark.parametrize(
    ("dialect", "header", "is_short"),
    [
        (None, b"REDIS0010", False),
        ("redis-8.6.2", b"REDIS0010", False),
        ("valkey-9.0", b"REDIS0010", False),
        ("redis", b"REDIS0014", True),
        ("redis-8.10", b"REDIS0014", True),
        ("valkey", b"VALKEY080", True),
    ],
)
def test_a_file_has_the_back_lengths_of_its_dialect(length, dialect, header, is_short):
    keyspace = applied(Keyspace(), 1, *adding(length))
    data, keys = written(keyspace, dialect)
    assert (data[:9], keys) == (header, [(0, b"s")])
    assert data.count(b"x" + FORMS[length][is_short]) == 3
    assert entries(values_in(data)[b"s"].stream) == entries(keyspace.lookup(b"s"))


def test_other_values_are_written_alike_for_all_servers():
    lookalike = [b"XADD", b"s", b"1-0", b"f", b"\xf0\xfa\x3f\0\0" * 4_000]
    keyspace = applied(Keyspace(), 1, lookalike, [b"RPUSH", b"l", b"x" * 16_378])
    assert written(keyspace, "redis") == written(keyspace, "valkey") == written(keyspace, None)
    assert written(keyspace, None)[1] == []


def test_a_release_without_field_deadlines_gets_no_file_with_them():
    keyspace = applied(Keyspace(), 1, "HSETEX h EX 100 FIELDS 1 f v")
    assert written(keyspace, "redis-7.4")[0].startswith(b"REDIS0012")
    for dialect in ("redis-7.2", "valkey-8.1"):
        with pytest.raises(NeedsDialect):
            written(keyspace, dialect)


@pytest.mark.parametrize("name", ["redis-4.0", "redis-7", "keydb"])
def test_an_unknown_dialect_is_refused(name):
    assert "redis-5.0 or valkey-7.2" in fail("export", "dump.rdb", "--for", name)


@pytest.mark.parametrize("length", FORMS)
def test_a_payload_has_the_version_that_determines_its_back_lengths(length):
    ours = Ours(proves=False)
    for argv in adding(length):
        ours.call(argv)
    payload = dumped(ours)
    assert (version_of(payload), payload.count(b"x" + FORMS[length][1])) == (14, 3)
    assert ours.call([b"RESTORE", b"copy", b"0", payload]) == b"+OK\r\n"
    assert ours.call([b"XRANGE", b"copy", b"-", b"+"]) == ours.call([b"XRANGE", b"s", b"-", b"+"])


def test_a_logged_script_stores_the_payload_that_it_stored_at_first():
    script = [b"EVAL", b"redis.call('SET', 'p', redis.call('DUMP', 's'))", b"0"]
    keyspace = applied(Keyspace(), 1, *adding(16_378), script, semantics=3)
    payload = neutral_of(keyspace.lookup(b"p"))[1]
    assert (version_of(payload), payload.count(b"x" + FORMS[16_378][0])) == (10, 3)


@pytest.mark.parametrize("bytes_full", [1, 300, 5_000])
def test_a_full_listpack_takes_no_further_entry(bytes_full):
    stream = random_stream(5)
    listpacks = list(pack_entries(stream, bytes_full))
    assert len(listpacks) > len(list(pack_entries(stream)))
    assert sum(packed[6] for _, packed in listpacks) == len(stream)
    assert state(restored(listpacks)) == state(stream)


def test_a_stream_whose_field_names_fill_listpacks_is_written_in_parts(monkeypatch):
    monkeypatch.setattr(streams, "LISTPACK_BYTES_FULL", 100_000)
    stream = Stream()
    for number in range(1, 10):
        stream.append(number, [b"%d" % number * 30_000, b"v"])
    dumped = b"".join(streams.stream_parts(streams.NeutralStream(stream), REDIS_7_0))
    loaded = streams.load_stream(Reader(dumped[1:], len(dumped) - 1), dumped[0])
    assert state(loaded.stream) == state(stream)


@pytest.mark.system
def test_an_export_asks_for_the_release_and_names_the_stream(target, tmp_path):
    target.run(*adding(16_378), db=3)
    words = "export", tmp_path / "dump.rdb", "--port", target.port
    error = fail(*words)
    assert "1 stream: 's' in database 3" in error
    assert "--for valkey-9.1" in error
    assert not list(tmp_path.iterdir())
    result = run(*words, "--for", "redis-7.4")
    assert result.status == 0
    assert "for Redis 7.0 to 8.6, and Valkey up to 9.0." in result.out
    assert "1 stream: 's' in database 3" in result.out


@pytest.mark.system
def test_an_export_drops_the_state_of_idmp_only_for_a_named_server(target, tmp_path):
    target.run("XADD s IDMP producer 1 * n 1")
    words = "export", tmp_path / "dump.rdb", "--force", "--port", target.port
    assert "add --for redis" in fail(*words)
    assert succeed(*words, "--for", "redis")["warnings"] == []
    assert "IDMP" in succeed(*words, "--for", "valkey-9.1")["warnings"][0]
