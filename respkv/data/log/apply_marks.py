"""Records which entry each partition is applying, in a memory-mapped file that survives a crash.

If applying an entry crashes the process, the next process can identify the poison entry. The file
is never synced. So after a reboot its crash counts are a hint, and it proves nothing else. The same
file lets the next process measure its downtime (`respkv.replication.replica.core.log_clock`). Only DIVERGED must
survive a reboot, so it has an empty, synced file as well.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Final, NamedTuple

from respkv.data.log.files import FileSystem, join

NAME: Final = "applying"
DIVERGED_PREFIX: Final = "diverged-"
_BOOT_ID_BYTES: Final = 64
_PARTITIONS_MAX: Final = 1025  # the last row is for the metadata group, whose number is higher
_CELLS: Final = 8  # 64-bit cells per partition; earlier releases read the same layout
_MARKS_BYTES: Final = _BOOT_ID_BYTES + _PARTITIONS_MAX * _CELLS * 8
# Follows the cells. Releases up to 0.5.0, whose PASSED is no proof, write the file without it.
_TRAILER: Final = b"marks 2\n"
FILE_SIZES: Final = (_MARKS_BYTES, _MARKS_BYTES + len(_TRAILER))

# The cells of a partition.
APPLYING: Final = 0  # the entry whose commands are running; 0: none
APPLIED: Final = 1  # the highest entry that this process may have answered for
PASSED: Final = 2  # no earlier process has answered for an entry beyond this one
POISON_INDEX: Final = 3  # the entry during which a process last crashed
CRASHES: Final = 4  # how many processes have crashed while applying that entry
DIVERGED: Final = 5  # 1: this replica's state has diverged from that of most voters
LOG_TIME_ORIGIN: Final = 6  # log time minus the machine's monotonic clock; 0: unknown
COMMITTED: Final = 7  # the last entry known to be committed (`member/membership/rollback_guard.py`)

UNBOUNDED: Final = 1 << 60  # PASSED, while nothing shows how far earlier processes got


class PartitionMarks(NamedTuple):
    """One partition's cells."""

    cells: memoryview
    persist_divergence: Callable[[], None]  # makes the cell DIVERGED durable
    follows_crash: bool = True  # the previous process ended in an entry, of any partition
    write: Callable[[], None] | None = None  # stores the crash counts, if the cells are not mapped


class ApplyMarks:
    """The apply marks of one data directory, with a separate row of cells for each partition."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        """Map the file, and retain what still holds of the previous process's marks."""
        self._fs, self._directory, self._path = fs, directory, join(directory, NAME)
        marks = _retained(self._read() if NAME in fs.names(directory) else b"", fs.machine_start())
        try:
            memory = fs.share(self._path, _MARKS_BYTES + len(_TRAILER))
        except OSError:  # for example a full disk; the node can serve without the file
            fs.remove(self._path)  # which would miss the entries that this process applies
            memory, self._is_mapped = memoryview(marks), False
        else:
            memory[:_MARKS_BYTES] = marks
            memory[_MARKS_BYTES:] = _TRAILER
            self._is_mapped = self._read().endswith(_TRAILER)
            if not self._is_mapped:
                self._write(0, _retained(bytes(memory), b"") + _TRAILER)
        self._cells = memory[_BOOT_ID_BYTES:_MARKS_BYTES].cast("Q")
        self._follows_crash = any(self._cells[APPLYING::_CELLS])

    def of(self, partition: int) -> PartitionMarks:
        """Return a partition's marks, after counting a crash of the previous process."""
        row = min(partition, _PARTITIONS_MAX - 1)
        cells = self._cells[row * _CELLS : (row + 1) * _CELLS]
        _count_crash(cells)
        cells[DIVERGED] |= bool(self._divergence_files(partition))
        persist = partial(self._persist_divergence, partition, cells)
        if self._is_mapped:
            return PartitionMarks(cells, persist, self._follows_crash)
        write = partial(self._write_hints, row, cells)
        write()
        return PartitionMarks(cells, persist, self._follows_crash, write)

    def _divergence_files(self, partition: int) -> list[str]:
        """Return the paths of a partition's marks. They are empty, so other files are the user's."""
        found, names = [], self._fs.names(self._directory)
        for name in _divergence_names(partition):
            if name in names:
                with closing(self._fs.open(path := join(self._directory, name))) as file:
                    found += [] if file.size() else [path]
        return found

    def _persist_divergence(self, partition: int, cells: memoryview) -> None:
        fs, found = self._fs, self._divergence_files(partition)
        if cells[DIVERGED] == bool(found):
            return
        if cells[DIVERGED]:
            usual, other = [join(self._directory, name) for name in _divergence_names(partition)]
            with closing(fs.open(other if fs.exists(usual) else usual, create=True)) as file:
                file.datasync()
        for path in found:
            fs.remove(path)
        fs.sync_directory(self._directory)

    def _read(self) -> bytes:
        with closing(self._fs.open(self._path)) as file:
            return file.read_at(0, _MARKS_BYTES + len(_TRAILER))

    def _write_hints(self, row: int, cells: memoryview) -> None:
        hints = no_marks()
        for cell in (APPLYING, POISON_INDEX, CRASHES):
            hints[cell] = cells[cell]
        self._write(_BOOT_ID_BYTES + row * _CELLS * 8, hints.tobytes())

    def _write(self, offset: int, data: bytes | bytearray) -> None:
        with suppress(OSError), closing(self._fs.open(self._path)) as file:
            file.write_at(offset, bytes(data))


def _divergence_names(partition: int) -> tuple[str, str]:
    """Return the name of a partition's mark, and the one to use if the user has taken that."""
    return f"{DIVERGED_PREFIX}{partition}", f"{DIVERGED_PREFIX}{partition}.respkv"


def forget_crashes(fs: FileSystem, directory: str, partition: int) -> None:
    """Let the next process apply a partition's poison entry, because its cause is removed."""
    if NAME in fs.names(directory):
        marks = ApplyMarks(fs, directory).of(partition)
        marks.cells[POISON_INDEX] = marks.cells[CRASHES] = 0
        if marks.write is not None:
            marks.write()


def no_marks() -> memoryview:
    """Return cells in private memory, which are lost when the process exits."""
    cells = memoryview(bytearray(_CELLS * 8)).cast("Q")
    cells[PASSED] = UNBOUNDED
    return cells


def _retained(previous: bytes, boot_id: bytes) -> bytearray:
    """Return the first marks of a process. Without a boot id, every start may follow a reboot."""
    header = boot_id.ljust(_BOOT_ID_BYTES, b"\0")
    marks = bytearray(header + no_marks().tobytes() * _PARTITIONS_MAX)
    is_same_boot = bool(boot_id) and previous.startswith(header) and len(previous) >= _MARKS_BYTES
    kept: list[int] = [DIVERGED, LOG_TIME_ORIGIN, COMMITTED] if is_same_boot else []
    if previous[_MARKS_BYTES:] == _TRAILER:
        kept += [APPLYING, POISON_INDEX, CRASHES] + [APPLIED, PASSED] * is_same_boot
    for cell in kept:
        old = memoryview(previous)[_BOOT_ID_BYTES:_MARKS_BYTES].cast("Q")
        memoryview(marks)[_BOOT_ID_BYTES:].cast("Q")[cell::_CELLS] = old[cell::_CELLS]
    return marks


def _count_crash(cells: memoryview) -> None:
    cells[PASSED] = max(cells[PASSED], cells[APPLIED])
    if cells[APPLYING]:
        if cells[APPLYING] != cells[POISON_INDEX]:
            cells[POISON_INDEX], cells[CRASHES] = cells[APPLYING], 0
        cells[CRASHES] += 1
    cells[APPLYING] = cells[APPLIED] = 0
