"""Makes reads of the record and value files of `faulty_server` fail, as a bad sector does."""

import errno
import os
from contextlib import suppress
from pathlib import Path
from typing import Any


def unreadable_flag(directory: str | Path) -> Path:
    """Return the path of the flag file. A read fails if its result would contain that file's text."""
    return Path(f"{directory}.unreadable")


def fail_reads(disk: Any, directory: str) -> None:
    """Add the fault to a `FullDisk`."""
    flag, open_file, read_cached = unreadable_flag(directory), disk.open, disk.read_cached

    def is_bad(data: bytes) -> bool:
        with suppress(FileNotFoundError):
            return flag.read_bytes() in data
        return False

    def opened(path: str, create: bool = False) -> Any:
        file = open_file(path, create)
        read_at = file.read_at

        def failing_read(offset: int, size: int) -> Any:
            data = read_at(offset, size)
            if is_bad(data):
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            return data

        if Path(path).name.startswith(("records-", "value-")):
            file.read_at = failing_read
        return file

    def cached(file: Any, offset: int, size: int) -> Any:
        data = read_cached(file, offset, size)
        return None if data is None or is_bad(data) else data

    disk.open, disk.read_cached = opened, cached
