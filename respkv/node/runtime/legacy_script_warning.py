"""Warns that a process died while running a script from the log: the next one may die too."""

import logging
from typing import Final

from respkv.log.files import FileSystem
from respkv.log.script_mark import IN_SERVER, IN_SNAPSHOT, read_mark

logger = logging.getLogger("respkv")

_PROCESSES: Final = {IN_SERVER: "the server", IN_SNAPSHOT: "the snapshot process"}
_AT_START: Final = (
    "It may have been killed externally, so the script runs again. If this start also crashes or "
    "hangs"
)
_IN_SNAPSHOT: Final = "Without a snapshot the log grows. If the next attempt also fails there"


def warn_at_start(fs: FileSystem, directory: str) -> None:
    """Warn if the previous server or snapshot process of this directory died in a script."""
    for name in _PROCESSES:
        _warn(fs, directory, name, _AT_START)


def warn_of_snapshot(fs: FileSystem, directory: str) -> None:
    """Warn if the snapshot process has just died in a script."""
    _warn(fs, directory, IN_SNAPSHOT, _IN_SNAPSHOT)


def _warn(fs: FileSystem, directory: str, name: str, advice: str) -> None:
    found = read_mark(fs, directory, name)
    if found is None:
        return
    text = repr(found.source)[2:-1]
    logger.warning(
        "%s exited while running a script from the log: partition %d, entry %d.%d, '%s'. %s, kill "
        "the server if it is still running, and check what dropping the script would lose with: "
        "respkv wal salvage %s",
        _PROCESSES[name],
        found.partition,
        found.term,
        found.index,
        text,
        advice,
        directory,
        extra={
            "fields": {
                "event": "ended_by_script",
                "process": "server" if name == IN_SERVER else "snapshot",
                "partition": found.partition,
                "term": found.term,
                "index": found.index,
                "script": text,
                "advice": f"respkv wal salvage {directory}",
            }
        },
    )
