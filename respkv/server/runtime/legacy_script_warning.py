"""Warns that a process died while running a script from the log: the next one may die too."""

import logging
from typing import Final

from respkv.data.log.files import FileSystem
from respkv.data.log.script_mark import IN_SERVER, IN_SNAPSHOT, read_mark

logger = logging.getLogger("respkv")

_PROCESSES: Final = {IN_SERVER: "the server", IN_SNAPSHOT: "the snapshot process"}
_ADVICE: Final = (
    "It may have been killed externally, so the script runs again. If this start also crashes or "
    "hangs"
)


def warn_at_start(fs: FileSystem, directory: str) -> None:
    """Warn if the previous server, or an earlier release's snapshot process, died in a script."""
    for name in _PROCESSES:
        _warn(fs, directory, name)


def _warn(fs: FileSystem, directory: str, name: str) -> None:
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
        _ADVICE,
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
