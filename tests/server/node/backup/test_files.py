"""The files that a node keeps for backups survive a restart, and their damage stops nothing."""

import pytest

from respkv.base.entry import Entry
from respkv.base.steps import complete
from respkv.data.log.entry_block import unpack_block
from respkv.data.log.filesystem import RealFileSystem
from respkv.server.node.backup.applied_log import clock_of
from respkv.server.node.backup.kept_log import KeptLog
from respkv.server.node.backup.state import FILE, BackupState, Hold, read_state, write_state
from tests.data.log.checkpoint_fixture import SavingVoter, disk_with


def entries(first, last):
    return [Entry(1, index, index, b"payload") for index in range(first, last + 1)]


def test_the_kept_log_is_found_again_and_a_damaged_file_counts_as_missing(tmp_path):
    written = KeptLog(RealFileSystem(), str(tmp_path))
    complete(written.adding(2, entries(4, 6)))
    complete(written.adding(2, entries(6, 9)))
    (tmp_path / "backup-log-foreign").touch()
    kept = KeptLog(RealFileSystem(), str(tmp_path))
    kept.find()
    assert kept.total_bytes() == written.total_bytes()
    blocks = [kept.block_after(2, index) for index in range(3, 10)]
    anchors = [block and unpack_block(block)[1][0].index for block in blocks]
    assert anchors == [None, 4, 4, 6, 6, 6, None]
    assert kept.block_after(1, 5) is None
    min(tmp_path.glob("backup-log-2-*")).write_bytes(bytes(100))
    assert kept.block_after(2, 5) is None
    (unreadable := max(tmp_path.glob("backup-log-2-*"))).unlink()
    assert kept.block_after(2, 7) is None
    unreadable.mkdir()
    with pytest.raises(OSError, match=unreadable.name):
        kept.block_after(2, 7)


@pytest.mark.parametrize("offset_ms", [0, -5_000])
def test_a_checkpoint_and_its_snapshot_give_the_same_clock(offset_ms):
    node = SavingVoter(disk_with({}))
    node.run("SET key value")
    node.replica.keyspace.clock_offset_ms = offset_ms
    expected = node.replica.keyspace.now_ms, offset_ms
    node.save()
    saved, volume = node.manager.saved, node.storage.volume
    assert clock_of(volume, saved.base) == expected
    saved.with_snapshot(saved.base, lambda _: node.disk.remove(volume.path(saved.base.checkpoint)))
    node.turns()
    assert clock_of(volume, saved.base) == expected


def test_the_oldest_hold_counts_until_it_expires():
    state = BackupState(holds={"base": Hold({0: 5}, 1000), "follow": Hold({0: 9, 1: 3}, 0)})
    assert [state.held_index(partition) for partition in range(3)] == [5, 3, None]
    state.expire(1001)
    assert state.held_index(0) == 9


@pytest.mark.parametrize("damaged", [b"", b"\xff\0", b"{}", b"[]", b'{"holds": []}'])
def test_the_state_is_read_back_or_else_empty(tmp_path, damaged):
    fs, state = RealFileSystem(), BackupState("id", {"follow": Hold({0: 9}, 0)}, 1, 2, 3)
    write_state(fs, str(tmp_path), state.encode())
    assert read_state(fs, str(tmp_path)) == state
    (tmp_path / FILE).write_bytes(damaged)
    assert read_state(fs, str(tmp_path)) == BackupState()
