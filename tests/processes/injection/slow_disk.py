"""A `FileSystem` that neither reads the log nor makes spares while a file beside the directory says so."""

from collections.abc import Callable
from pathlib import Path

from respkv.embedded.full_disk import FullDisk, FullDiskFile
from respkv.log.files import FileSystem
from tests.harness.wait import wait_until


def slow_flag(directory: str | Path) -> Path:
    """Return the path whose existence keeps a log from being read, and new spares from being synced."""
    return Path(f"{directory}.slow")


class SlowDisk(FullDisk):
    """Another disk, slow at times."""

    def __init__(self, disk: FileSystem, is_full: Callable[[], bool]) -> None:
        super().__init__(disk, is_full)

        def read_at_last(path: str) -> bytes:
            wait_until(lambda: not slow_flag(Path(path).parent).exists())
            return disk.read_disk(path)

        self.read_disk = read_at_last

    def open(self, path: str, create: bool = False) -> FullDiskFile:
        """Open for reading and writing; `create` makes a new, empty file."""
        file = super().open(path, create)
        if create and Path(path).name.startswith("spare"):
            flag, datasync = slow_flag(Path(path).parent), file.datasync

            def sync_at_last() -> None:
                wait_until(lambda: not flag.exists())
                datasync()

            file.datasync = sync_at_last
        return file
