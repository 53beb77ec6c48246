"""A `FileSystem` that stalls log reads and new spare segments while a flag file exists."""

from collections.abc import Callable
from pathlib import Path

from respkv.data.log.files import FileSystem
from respkv.embedded.full_disk import FullDisk, FullDiskFile
from tests.harness.wait import wait_until


def slow_flag(directory: str | Path) -> Path:
    """Return the path of the flag file that stalls log reads and syncs of new spare segments."""
    return Path(f"{directory}.slow")


class SlowDisk(FullDisk):
    """Wraps a disk, which can then be full or stalled."""

    def __init__(self, disk: FileSystem, is_full: Callable[[], bool]) -> None:
        super().__init__(disk, is_full)

        def stalled_read(path: str) -> bytes:
            wait_until(lambda: not slow_flag(Path(path).parent).exists())
            return disk.read_disk(path)

        self.read_disk = stalled_read

    def open(self, path: str, create: bool = False) -> FullDiskFile:
        """Open for reading and writing; `create` makes a new, empty file."""
        file = super().open(path, create)
        if create and Path(path).name.startswith("spare"):
            flag, datasync = slow_flag(Path(path).parent), file.datasync

            def stalled_sync() -> None:
                wait_until(lambda: not flag.exists())
                datasync()

            file.datasync = stalled_sync
        return file
