"""Makes fdatasync fail in the process whose id is in a flag file next to the data directory.

Two processes sync the log: a helper, and the server itself if the batch is small and the disk fast.
"""

import errno
import os
from collections.abc import Callable
from pathlib import Path


def failing_sync_flag(directory: str | Path) -> Path:
    """Return the path of the flag file that holds the id of the process whose syncs fail."""
    return Path(f"{directory}.failing-syncs")


def failing(datasync: Callable[[int], None], directory: str) -> Callable[[int], None]:
    """Wrap `datasync` so that it fails with EIO while the flag file names this process."""
    flag = failing_sync_flag(directory)

    def sync(fd: int) -> None:
        if flag.exists() and flag.read_text() == str(os.getpid()):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        datasync(fd)

    return sync
