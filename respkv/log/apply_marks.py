"""Records which entry each partition is applying, in a memory-mapped file that survives a crash.

If applying an entry crashes the process, the next process can identify the poison entry. The file
is never synced, so a reboot clears this knowledge until the entry crashes a process again. The same
file lets the next process measure its downtime (`respkv.replica.core.log_clock`).
"""

from typing import Final

from respkv.log.files import FileSystem, join

NAME: Final = "applying"
_BOOT_ID_BYTES: Final = 64
_PARTITIONS_MAX: Final = 1025  # the last row is for the metadata group, whose number is higher
_CELLS: Final = 8  # 64-bit cells per partition; earlier releases read the same layout
_FILE_BYTES: Final = _BOOT_ID_BYTES + _PARTITIONS_MAX * _CELLS * 8

# The cells of a partition.
APPLYING: Final = 0  # the entry being applied, or the last one started
APPLIED: Final = 1  # the last entry that this process has applied
PASSED: Final = 2  # the highest entry that any earlier process has applied
POISON_INDEX: Final = 3  # the entry during which a process last crashed
CRASHES: Final = 4  # how many processes have crashed while applying that entry
DIVERGED: Final = 5  # 1: this replica's state has diverged from that of most voters
LOG_TIME_ORIGIN: Final = 6  # log time minus the machine's monotonic clock; 0: unknown
COMMITTED: Final = 7  # the last entry known to be committed (`node/cluster/rollback_guard.py`)


class ApplyMarks:
    """The apply marks of one data directory, with a separate row of cells for each partition."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        """Map the file, retaining the previous process's marks if it ran since the same boot."""
        path = join(directory, NAME)
        machine_start = fs.machine_start().ljust(_BOOT_ID_BYTES, b"\0")
        previous = b""
        if NAME in fs.names(directory):
            file = fs.open(path)
            previous = file.read_at(0, _FILE_BYTES)
            file.close()
        if len(previous) != _FILE_BYTES or previous[:_BOOT_ID_BYTES] != machine_start:
            previous = machine_start + bytes(_FILE_BYTES - _BOOT_ID_BYTES)
        self._has_boot_id = any(machine_start)
        try:
            memory = fs.share(path, _FILE_BYTES)
        except OSError:  # for example a full disk; the node can serve without the file
            memory = memoryview(bytearray(_FILE_BYTES))
        memory[:] = previous
        self._cells = memory[_BOOT_ID_BYTES:].cast("Q")

    def of(self, partition: int) -> memoryview:
        """Return a partition's cells, after counting a crash of the previous process; call once."""
        row = min(partition, _PARTITIONS_MAX - 1)
        cells = self._cells[row * _CELLS : (row + 1) * _CELLS]
        _count_crash(cells)
        if not self._has_boot_id:  # a reboot may have reset the monotonic clock
            cells[LOG_TIME_ORIGIN] = 0
        return cells


def forget_crashes(fs: FileSystem, directory: str, partition: int) -> None:
    """Let the next process apply a partition's poison entry, because its cause is removed."""
    if NAME in fs.names(directory):
        cells = ApplyMarks(fs, directory).of(partition)
        cells[POISON_INDEX] = cells[CRASHES] = 0


def no_marks() -> memoryview:
    """Return cells in private memory, which are lost when the process exits."""
    return memoryview(bytearray(_CELLS * 8)).cast("Q")


def _count_crash(cells: memoryview) -> None:
    cells[PASSED] = max(cells[PASSED], cells[APPLIED])
    if cells[APPLYING] > cells[PASSED]:
        if cells[APPLYING] != cells[POISON_INDEX]:
            cells[POISON_INDEX], cells[CRASHES] = cells[APPLYING], 0
        cells[CRASHES] += 1
    elif (
        cells[POISON_INDEX] <= cells[PASSED]
    ):  # otherwise the last process did not reach that entry
        cells[POISON_INDEX] = cells[CRASHES] = 0
    cells[APPLYING] = cells[APPLIED] = 0
