"""A `FileSystem` that makes no spare segment of the log while a file beside the directory says so."""

from pathlib import Path

from respkv.embedded.full_disk import FullDisk, FullDiskFile
from tests.patience import wait_until


def slow_flag(directory: str | Path) -> Path:
    """Return the path whose existence keeps a data directory's new spares from being synced."""
    return Path(f"{directory}.slow")


class SlowDisk(FullDisk):
    """Another disk, slow at times."""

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
