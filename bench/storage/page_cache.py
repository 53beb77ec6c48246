"""Moves a server's files into and out of the kernel's page cache."""

import contextlib
import os
from pathlib import Path

from respkv.data.storage.volume import RECORDS

READ_BYTES = 1 << 20


def evict_files(directory: Path) -> None:
    """Evict all files of a data directory. The kernel keeps the pages that are not yet synced."""
    for path in directory.iterdir():
        if path.is_file():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def load_records(directory: Path) -> None:
    """Read the record files of a data directory, so that they are in the page cache."""
    buffer = bytearray(READ_BYTES)
    for path in directory.glob(f"{RECORDS}-*"):
        with contextlib.suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            while file.readinto(buffer):
                pass
