"""Logs written by earlier versions stay readable, and recover the same state."""

import shutil
from pathlib import Path
from zlib import crc32

import pytest

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.log.damage import LogDamaged, UnknownFormat
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.salvage import describe_segment
from respkv.data.log.segment import segment_names
from tests.data.log import checkpoint_fixture, format_fixture

FIXTURES = Path(__file__).parent / "fixtures"
# The keyspace digest under dump format 1. A new dump format changes the digest.
DIGEST = "ab48568d3b915248595385a222d5eeb213db242080eaaffb4c36db32765b61ff"
CHECKPOINT_DIGEST = "6204a62b581d52fa79f75327ddd6f22796b038fea644954a151531117e0902e4"


@pytest.fixture(name="directory")
def copy_of_fixture(tmp_path: Path) -> str:
    return str(shutil.copytree(FIXTURES / "format-1", tmp_path / "data"))


def value(keyspace: Keyspace, db: int, key: bytes) -> object:
    keyspace.select(db)
    return keyspace.lookup(key)


def test_a_log_of_format_1_gives_the_state_its_writer_had(directory: str) -> None:
    wal, keyspace = format_fixture.read(RealFileSystem(), directory)
    recovered = wal.recovered
    assert sorted(recovered) == [0, 1, 3]  # partition 2 was dropped
    zero = recovered[0]
    assert (zero.term, zero.vote, zero.snapshot_index, zero.last_index) == (2, 3, 12, 18)
    assert zero.entries == [format_fixture.entry(13, 1)] + [
        format_fixture.entry(index, 2) for index in range(14, 19)
    ]
    assert (recovered[1].term, recovered[1].vote, recovered[1].last_index) == (1, 1, 1)
    assert (recovered[3].snapshot_index, recovered[3].snapshot_term) == (70, 5)
    assert bytes(value(keyspace, 0, b"counter")) == b"%d" % sum(range(1, 19))  # type: ignore[call-overload]
    assert value(keyspace, 1, b"in one") == b"18"
    assert value(keyspace, 2, b"in two") == b"a\r\nb18"
    assert value(keyspace, 0, b"deadline:1") is None
    assert state_digest(keyspace).hex() == DIGEST
    wal.close()


def test_a_log_of_format_1_can_be_written_to(directory: str) -> None:
    fs = RealFileSystem()
    wal, _ = format_fixture.read(fs, directory)
    wal.add_entries(0, [format_fixture.entry(19, 2)])
    wal.write()
    wal.close()
    wal, _ = format_fixture.read(fs, directory)
    assert wal.recovered[0].last_index == 19
    wal.close()


def test_a_checkpoint_of_format_2_gives_the_state_its_writer_had() -> None:
    node = checkpoint_fixture.read()
    keyspace = node.replica.keyspace
    assert state_digest(keyspace).hex() == CHECKPOINT_DIGEST
    (database,) = keyspace.databases.values()
    node.run(*[f"DEL {key.decode()}" for key in database.copy_keys()])  # uses hashes and weights
    assert (database.size(), database.used_bytes()) == (0, 0)
    node.save()


def test_the_fixture_holds_every_type_of_record(directory: str) -> None:
    fs = RealFileSystem()
    text = "\n".join(
        line
        for name in segment_names(fs, directory)
        for line in describe_segment(fs, directory, name)
    )
    for words in ("entry 2.18", "term 2 vote 3", "covers 1.12", "restarts", "dropped", "check"):
        assert words in text
    assert ": 0 records" in text  # the seal


def test_a_directory_of_a_newer_format_is_refused_as_unknown(directory: str) -> None:
    """Durability rule 10: a version never modifies a format that it does not know."""
    identity = Path(directory) / "identity"
    line = b"respkv log format 3"
    identity.write_bytes(b"%b %08x\n" % (line, crc32(line)))
    with pytest.raises(UnknownFormat, match="newer"):
        format_fixture.read(RealFileSystem(), directory)
    identity.write_bytes(line)
    with pytest.raises(LogDamaged, match="identity"):
        format_fixture.read(RealFileSystem(), directory)
