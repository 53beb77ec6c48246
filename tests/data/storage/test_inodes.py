"""Checkpoints continue on a disk without free inodes."""

from contextlib import closing

import pytest

from respkv.base.steps import complete, finish
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.storage.checkpoint import Checkpoint
from respkv.data.storage.manifest import read_manifest
from respkv.data.storage.store import Store
from respkv.data.storage.volume import FileSet, Volume
from respkv.server.daemon.disk_space import FREEING_INODES
from tests.processes.injection.small_volume import small_volume, use_up


@pytest.mark.system
def test_checkpoints_without_a_tick_between_them_do_not_exhaust_the_spare_inodes(tmp_path):
    with small_volume(tmp_path / "volume") as directory:
        volume = Volume(RealFileSystem(), str(directory))
        file_set = FileSet(volume, 0)
        with closing(Store(file_set)) as store:
            table = store.new_table(0)
            for number in range(1000):  # so that its size never calls for an image of the index
                table.write(table.append(), b"old-%d" % number, 0, b"", False)
            assert volume.fs.reserve_inodes(volume.directory, 2 * FREEING_INODES) == 0
            use_up(directory, "inodes")
            for number in range(1, 51):
                table.write(table.append(), b"new-%d" % number, 0, b"", False)
                with closing(Checkpoint(store, {0: table})) as checkpoint:
                    complete(checkpoint.committing(f"checkpoint-{number}", []))
                file_set.remove_manifest(f"checkpoint-{number - 1}")
        with closing(Store(file_set)) as store:
            assert finish(store.opening(read_manifest(volume, "checkpoint-50")))[0].count == 1050
        volume.close_all()
