"""Which entry each partition is applying, kept in memory that outlives the process.

If applying an entry crashes the process, the next process knows which entry it was. Nothing is
synced: after a restart of the machine no such entry is known, until it crashes a process again.
The same memory lets the next process measure its downtime (`respkv.replica.core.log_clock`).
"""

from typing import Final

from respkv.log.files import FileSystem, join

NAME: Final = "applying"
_MACHINE_START_BYTES: Final = 64
_PARTITIONS_MAX: Final = 1025  # the last is for the metadata group, whose number is higher
_CELLS: Final = 8  # of 64 bits, for each partition; earlier releases read the same layout
_FILE_BYTES: Final = _MACHINE_START_BYTES + _PARTITIONS_MAX * _CELLS * 8

# The cells of a partition.
APPLYING: Final = 0  # the entry being applied, or the last one that was
APPLIED: Final = 1  # the last entry that this process has applied
PASSED: Final = 2  # the highest entry that any earlier process has applied
FATAL: Final = 3  # the entry that the last process to get there has crashed in
DEATHS: Final = 4  # how many processes have crashed in it
DIFFERS: Final = 5  # 1: the state here differs from that of most voters
LOG_TIME_ORIGIN: Final = 6  # log time minus the machine's monotonic clock; 0: unknown
COMMITTED: Final = (
    7  # the last entry in this log known to be committed (`node/cluster/rollback_guard.py`)
)


class ApplyMarks:
    """The marks of one directory; each partition has its cells to itself."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        """Read the marks that the last process left."""
        path = join(directory, NAME)
        machine_start = fs.machine_start().ljust(_MACHINE_START_BYTES, b"\0")
        left = b""
        if NAME in fs.names(directory):
            file = fs.open(path)
            left = file.read_at(0, _FILE_BYTES)
            file.close()
        if len(left) != _FILE_BYTES or left[:_MACHINE_START_BYTES] != machine_start:
            left = machine_start + bytes(_FILE_BYTES - _MACHINE_START_BYTES)
        self._knows_boots = any(machine_start)
        try:
            memory = fs.share(path, _FILE_BYTES)
        except OSError:  # the node can serve without the file: the disk may be full
            memory = memoryview(bytearray(_FILE_BYTES))
        memory[:] = left
        self._cells = memory[_MACHINE_START_BYTES:].cast("Q")

    def of(self, partition: int) -> memoryview:
        """Return a partition's cells, with the last process's crash noted; call this once."""
        place = min(partition, _PARTITIONS_MAX - 1)
        cells = self._cells[place * _CELLS : (place + 1) * _CELLS]
        _note_death(cells)
        if not self._knows_boots:  # the monotonic clock may have started anew
            cells[LOG_TIME_ORIGIN] = 0
        return cells


def no_marks() -> memoryview:
    """Return cells that are lost when the process ends."""
    return memoryview(bytearray(_CELLS * 8)).cast("Q")


def _note_death(cells: memoryview) -> None:
    cells[PASSED] = max(cells[PASSED], cells[APPLIED])
    if cells[APPLYING] > cells[PASSED]:
        if cells[APPLYING] != cells[FATAL]:
            cells[FATAL], cells[DEATHS] = cells[APPLYING], 0
        cells[DEATHS] += 1
    elif cells[FATAL] <= cells[PASSED]:  # else the last process ended before it got there
        cells[FATAL] = cells[DEATHS] = 0
    cells[APPLYING] = cells[APPLIED] = 0
