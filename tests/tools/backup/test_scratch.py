"""A replay keeps its data in temporary files, whose size follows the data and not the log."""

import resource

import pytest

from respkv.base.entry import Entry
from respkv.data.keyspace.slots import Layout
from respkv.data.wire.run import encode_command
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.cut import cut_at_end
from respkv.tools.backup.history.replay import replay
from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.log_range import LogRange
from respkv.tools.backup.scratch import scratch_directory

KEYS, WRITES, VALUE_BYTES = 100, 1_000, 40_000


def write(index):
    return b"%d" % (index % KEYS if index < KEYS else index % 50), b"%*d" % (VALUE_BYTES, index)


def entries():
    return (Entry(1, at + 1, 1, encode_command([b"SET", *write(at)])) for at in range(WRITES))


def replayed(check=None):
    partition = PartitionHistory(0, LogRange(), None, entries)
    history = History("test", [partition], Layout(1), 1, 0, 1, 0)
    replay(history, cut_at_end(history), check, cache_bytes=VALUE_BYTES)


@pytest.fixture
def scratch(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", None)


@pytest.mark.slow
def test_a_long_replay_needs_little_memory_and_space_and_no_file_names(scratch, tmp_path):
    values = {}

    def check(keyspace, offset_ms):
        (database,) = keyspace.databases.values()
        values.update({key: value for key, value, _ in database.iter_items()})
        assert keyspace.backing.budget.used_bytes < 3 * VALUE_BYTES
        assert keyspace.backing.store.disk_bytes() < 3 * KEYS * VALUE_BYTES
        assert not list(tmp_path.iterdir())

    replayed(check)
    assert values == dict(map(write, range(WRITES)))


def test_a_failed_write_names_the_directory_and_the_way_out(scratch, tmp_path):
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (2 << 20, limits[1]))
    try:
        with pytest.raises(BackupError, match=f"in {tmp_path}: .*; set TMPDIR"):
            replayed()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


def test_a_lack_of_descriptors_is_not_reported_as_a_full_disk(scratch):
    scratch_directory()  # the first call opens a file
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        with pytest.raises(BackupError, match="ulimit -n"):
            replayed()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
