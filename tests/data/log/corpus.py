"""Corruption corpus: any bit flip or truncation of a sealed WAL is either harmless or refused.

`python -m tests corrupt-wal` truncates every file at every byte, flips every bit, and salvages each
log that is refused; the tests run samples. Rule 4 in respkv/data/log/DESIGN.md defines the outcomes.
"""

import time
from collections import Counter
from collections.abc import Iterable

from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.data.log.damage import LogDamaged, UnknownFormat
from respkv.data.log.durable_end import STORED
from respkv.data.log.files import join
from respkv.data.log.salvage import plan_salvage, salvage
from respkv.data.log.snapshot import snapshot_name
from respkv.data.log.wal import Wal
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.data.log.snapshot_file import write_snapshot
from tests.data.log.spares import fill_spares

SEGMENT_BYTES = 1536
DIRECTORY = "data"
BIT = "bit"
CUT = "cut"
Corruption = tuple[str, str, int]  # BIT or CUT, file name, bit number or remaining size
State = dict[int, tuple[object, ...]]


def open_wal(disk: FaultyDisk) -> Wal:
    return Wal.open(disk, DIRECTORY, SEGMENT_BYTES)


def state_of(wal: Wal) -> State:
    """Return the state that recovery guarantees, by partition."""
    return {
        number: (
            partition.term,
            partition.vote,
            partition.snapshot_index,
            partition.snapshot_term,
            tuple(
                (entry.term, entry.index, entry.time_ms, entry.payload)
                for entry in partition.entries
                if entry.index > partition.snapshot_index
            ),
        )
        for number, partition in wal.recovered.items()
    }


class SealedLog:
    """A sealed WAL with a conflict, a snapshot, and dropped and copied partitions."""

    def __init__(self) -> None:
        self.disk = FaultyDisk(SeededRng(2026))
        self._wal = open_wal(self.disk)
        self.states = [self._state()]  # after each batch
        self.snapshots: dict[int, tuple[int, int]] = {}
        self.written: dict[int, set[object]] = {}
        fill_spares(self._wal)
        wal = self._wal
        for partition in (0, 1, 2):
            wal.add_hard_state(partition, 1, partition + 1)
        wal.add_entries(2, [_entry(1, 1)])
        wal.add_entries(1, [_entry(1, 1), _entry(1, 2)])
        self._write()
        wal.drop_partition(2)
        self._write()
        for index in range(1, 9):
            wal.add_entries(0, [_entry(1, index)])
            self._write()
        wal.add_hard_state(0, 2, 3)
        wal.add_entries(0, [_entry(2, 7), _entry(2, 8)])  # a new leader replaces two
        self._write()
        self._snapshot(0, 5, 1)
        wal.add_snapshot(0, 5, 1)
        self._write()
        wal.add_entries(1, [_entry(1, 1), _entry(1, 2)])
        self._write()
        wal.recycle()
        for index in range(9, 13):
            wal.add_entries(0, [_entry(2, index)])
            wal.add_entries(1, [_entry(1, index - 6)])
            self._write()
        self._snapshot(1, 40, 3)
        wal.add_snapshot(1, 40, 3)  # a leader's snapshot: the partition's log restarts
        wal.add_entries(1, [_entry(3, 41)])
        self._write()
        wal.seal()
        wal.sync()
        self.state = self._state()

    def _snapshot(self, partition: int, index: int, term: int) -> None:
        write_snapshot(self.disk, DIRECTORY, snapshot_name(partition, index, term), [b"the state"])
        self.snapshots[partition] = (index, term)

    def _write(self) -> None:
        self._wal.write()
        self._wal.sync()
        self.states.append(self._state())
        for number, partition in self.states[-1].items():
            entries = partition[4]
            assert isinstance(entries, tuple)
            self.written.setdefault(number, set()).update(entries)

    def _state(self) -> State:
        return state_of(open_wal(self.disk.durable_image()))

    @property
    def names(self) -> list[str]:
        """The names of all log files; snapshots and the recorded end are tested separately."""
        names = self.disk.names(DIRECTORY)
        return [name for name in names if not name.startswith(("snapshot-", STORED))]

    def corruptions(self) -> Iterable[Corruption]:
        """Yield every possible truncation and bit flip."""
        for name in self.names:
            size = self.disk.open(join(DIRECTORY, name)).size()
            for left in range(size):
                yield CUT, name, left
            for bit in range(8 * size):
                yield BIT, name, bit

    def corrupted(self, corruption: Corruption) -> FaultyDisk:
        """Return a copy of the disk with one corruption applied."""
        kind, name, position = corruption
        disk = self.disk.durable_image()
        path = join(DIRECTORY, name)
        if kind == CUT:
            disk.cut(path, position)
        else:
            disk.flip_bit(path, position)
        return disk


def check_recovery(log: SealedLog, corruption: Corruption) -> str:
    """Open the corrupted log, salvage it if it is refused, and return the outcome.

    Raises:
        AssertionError: the state is wrong, the error has no location, or salvage invents data.
    """
    kind, name, position = corruption
    disk = log.corrupted(corruption)
    try:
        state = state_of(open_wal(disk))
    except LogDamaged as damage:
        assert damage.file == join(DIRECTORY, name), (corruption, str(damage))
        assert damage.file in str(damage), corruption
        assert f"byte {damage.offset}" in str(damage), corruption
        if kind == CUT:
            assert damage.offset <= position, (corruption, str(damage))
        else:
            assert damage.offset <= position // 8, (corruption, str(damage))
    else:
        assert state == log.state, corruption
        return "right state"
    try:
        salvage(disk, DIRECTORY, plan_salvage(disk, DIRECTORY))
    except LogDamaged:
        # Not even the first batch of the first segment survives
        assert name == log.names[1], corruption
        return "refused, no beginning left"
    state = state_of(open_wal(disk))
    if state == log.state:
        return "refused, repair loses nothing"
    if state in log.states:
        return "refused, repair loses some"
    # The start of the log was recycled and the record of that is lost, so a snapshot replaces it.
    for number, (_, _, index, term, entries) in state.items():
        assert (index, term) in ((0, 0), log.snapshots[number]), corruption
        assert isinstance(entries, tuple)
        assert all(entry in log.written[number] for entry in entries), corruption
    return "refused, repair by snapshot"


def _entry(term: int, index: int) -> Entry:
    return Entry(term, index, 1_000 + index, b"entry %d.%d " % (term, index) * 9)


def main() -> int:
    """Print how often each outcome came up."""
    log = SealedLog()
    sizes = {name: log.disk.open(join(DIRECTORY, name)).size() for name in log.names}
    print(", ".join(f"{name} {size} bytes" for name, size in sizes.items()))
    started = time.monotonic()
    outcomes: dict[str, Counter[str]] = {CUT: Counter(), BIT: Counter()}
    failed = 0
    for corruption in log.corruptions():
        try:
            outcomes[corruption[0]][check_recovery(log, corruption)] += 1
        except (AssertionError, UnknownFormat) as error:
            failed += 1
            print(f"WRONG after {corruption}: {error!r}")
    for kind, counter in outcomes.items():
        print(f"{kind}s: {sum(counter.values()):,}")
        for outcome, count in sorted(counter.items()):
            print(f"  {outcome:<32} {count:>8,}")
    print(f"{failed} wrong, {time.monotonic() - started:.0f} s")
    return 1 if failed else 0
