"""Makes the records of `faulty_server` cold, and stalls their reads, while a flag file exists."""

import traceback
from pathlib import Path
from typing import Any

from tests.harness.wait import wait_until


def cold_flag(directory: str | Path) -> Path:
    """Return the path of the flag file."""
    return Path(f"{directory}.cold")


def stalled_mark(directory: str | Path) -> Path:
    """Return the path of a file that each stalled read creates."""
    return Path(f"{directory}.stalled")


def _is_scrubbing() -> bool:
    """The flag may appear between the scrubber's probe and its read. A real page would stay cached."""
    stack = traceback.walk_stack(None)
    return any(frame.f_code.co_filename.endswith("scrubber.py") for frame, _ in stack)


def stall_reads(disk: Any, directory: str) -> None:
    """Add the fault to a `FullDisk`."""
    flag, open_file, read_cached = cold_flag(directory), disk.open, disk.read_cached

    def opened(path: str, create: bool = False) -> Any:
        file = open_file(path, create)
        read_at = file.read_at

        def stalled_read(offset: int, size: int) -> Any:
            if flag.exists() and not _is_scrubbing():
                stalled_mark(directory).touch()
                wait_until(lambda: not flag.exists())
            return read_at(offset, size)

        if Path(path).name.startswith("records-"):
            file.read_at = stalled_read
        return file

    disk.open = opened
    disk.read_cached = lambda *where: None if flag.exists() else read_cached(*where)
