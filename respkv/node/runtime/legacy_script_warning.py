"""Warns of a logged script that was running when a process ended: it may end the next one, too."""

import logging
from typing import Final

from respkv.log.files import FileSystem
from respkv.log.script_mark import IN_SERVER, IN_SNAPSHOT, read_mark

logger = logging.getLogger("respkv")

_PROCESSES: Final = {IN_SERVER: "the server", IN_SNAPSHOT: "the process that builds snapshots"}
_AT_START: Final = (
    "It may have been stopped from outside, so the script is run again. If this start ends or hangs "
    "as well"
)
_IN_SNAPSHOT: Final = "Without a snapshot the log grows. If the next one ends there as well"


def warn_at_start(fs: FileSystem, directory: str) -> None:
    """Warn if the last processes of this directory ended in a script."""
    for name in _PROCESSES:
        _warn(fs, directory, name, _AT_START)


def warn_of_snapshot(fs: FileSystem, directory: str) -> None:
    """Warn if building a snapshot has just ended in a script."""
    _warn(fs, directory, IN_SNAPSHOT, _IN_SNAPSHOT)


def _warn(fs: FileSystem, directory: str, name: str, advice: str) -> None:
    found = read_mark(fs, directory, name)
    if found is None:
        return
    text = repr(found.text)[2:-1]
    logger.warning(
        "%s ended while it ran a script of the log: partition %d, entry %d.%d, '%s'. %s, kill the "
        "server if it is still there, and see what dropping the script would lose with: respkv wal salvage %s",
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
