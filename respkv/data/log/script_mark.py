"""A marker file that names the logged script being replayed, so a crash can be attributed to it.

The file need not survive a power loss, so it is never synced. It is memory-mapped: with two system
calls per script, a server with very many scripts would take 20% longer to start.
"""

import re
from typing import Final

from respkv.data.log.files import FileSystem, join

IN_SERVER: Final = "running-script"
IN_SNAPSHOT: Final = "running-script-in-snapshot"  # written only by releases up to 0.3.0

SOURCE_BYTES: Final = 160
_FILE_BYTES: Final = 4096
_FREE_BYTES_MIN: Final = 1 << 20
_RUNNING: Final = b"running: partition %d entry %d.%d command %d: %b\0"
_FORMAT: Final = re.compile(
    rb"running: partition (\d+) entry (\d+)\.(\d+) command (\d+): (.*?)\0", re.DOTALL
)


class RunningScript:
    """Identifies a script by its entry and its zero-based command `number` within the entry."""

    def __init__(self, partition: int, term: int, index: int, number: int, source: bytes) -> None:
        self.partition = partition
        self.term = term
        self.index = index
        self.number = number
        self.source = source  # the first bytes of the script


class ScriptMark:
    """Writes the marker file; if the disk is full, scripts run without it."""

    def __init__(self, fs: FileSystem, directory: str, name: str) -> None:
        self._fs = fs
        self._directory = directory
        self._path = join(directory, name)
        self._memory: memoryview | None = None  # the mapped file
        self._may_exist = True  # an earlier process may have left one

    def begin(self, partition: int, term: int, index: int, number: int, source: bytes) -> None:
        """Record that a script is about to run."""
        memory = self._memory
        if memory is None:
            memory = self._memory = self._create()
        line = _RUNNING % (partition, term, index, number, source[:SOURCE_BYTES])
        memory[: len(line)] = line

    def end(self) -> None:
        """Record that the script has finished without crashing the process."""
        if self._memory is not None:
            self._memory[0] = 0

    def remove(self) -> None:
        """Remove the marker file, once no logged script remains to be replayed."""
        self._memory = None
        if self._may_exist:
            self._fs.remove(self._path)
            self._may_exist = False

    def _create(self) -> memoryview:
        self._may_exist = True
        try:
            if self._fs.free_bytes(self._directory) >= _FREE_BYTES_MIN:
                return self._fs.share(self._path, _FILE_BYTES)
        except OSError:
            pass
        return memoryview(bytearray(_FILE_BYTES))


def read_mark(fs: FileSystem, directory: str, name: str) -> RunningScript | None:
    """Return the script that was running when the last process exited, or None."""
    if name not in fs.names(directory):
        return None
    file = fs.open(join(directory, name))
    try:
        found = _FORMAT.match(file.read_at(0, _FILE_BYTES))
    finally:
        file.close()
    if found is None:
        return None
    partition, term, index, number, source = found.groups()
    return RunningScript(int(partition), int(term), int(index), int(number), source)
