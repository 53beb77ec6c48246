"""Rules 5 and 11 (log/DESIGN.md): a lost block or segment never costs a write unnoticed."""

import errno
from collections.abc import Callable, Iterator
from itertools import count

import pytest

from respkv.base.clock import SeededRng
from respkv.data.log.damage import LogDamaged, LogUnreadable
from respkv.data.log.durable_end import MAPPED, STORED, read_durable_end, remove_durable_end
from respkv.data.log.files import join
from respkv.data.log.records import BATCH_HEADER, BATCH_MAGIC, FIRST_BATCH_AT, pack_batch
from respkv.data.log.salvage import plan_salvage, salvage
from respkv.data.log.segment import segment_name, segment_names, segment_number
from respkv.data.log.snapshot import snapshot_name
from respkv.data.log.wal import Wal
from respkv.testing.simulation.faulty_disk import FaultyDisk, FaultyFile, SimulatedCrash
from tests.data.log.small_wal import DIRECTORY, SEGMENT_BYTES, entry, open_wal
from tests.data.log.snapshot_file import write_snapshot
from tests.data.log.spares import fill_spares

BLOCK = 512
Files = dict[str, bytes]


def files_of(disk: FaultyDisk) -> Files:
    opened = {name: disk.open(join(DIRECTORY, name)) for name in disk.names(DIRECTORY)}
    return {name: file.read_at(0, file.size()) for name, file in opened.items()}


def disk_of(files: Files, seed: int = 1, kind: type[FaultyDisk] = FaultyDisk) -> FaultyDisk:
    disk = kind(SeededRng(seed))
    for name, data in files.items():
        file = disk.open(join(DIRECTORY, name), create=True)
        file.write_at(0, data)
        file.datasync()
    disk.sync_directory(DIRECTORY)
    return disk


def append(wal: Wal, first: int, last: int) -> None:
    for index in range(first, last + 1):
        wal.add_entries(0, [entry(index)])
        wal.write()
        wal.sync()


class History:
    """An unsealed log up to the entry `last`. With `recycles`, its segments have been used before."""

    def __init__(self, recycles: bool) -> None:
        self.disk = FaultyDisk(SeededRng(7))
        self.wal = wal = open_wal(self.disk)
        self.stale = [bytes(SEGMENT_BYTES)]
        self.last = 8
        wal.add_hard_state(0, 1, 1)
        append(wal, 1, self.last)
        if recycles:
            append(wal, 9, 30)
            wal.roll()
            self.save(30)
            wal.recycle()
            self.stale += [data for name, data in files_of(self.disk).items() if "spare" in name]
            self.last = 62
            append(wal, 31, self.last)

    def save(self, index: int) -> None:
        write_snapshot(self.disk, DIRECTORY, snapshot_name(0, index, 1), [b"the state"])
        self.wal.add_snapshot(0, index, 1)
        self.wal.write()
        self.wal.sync()

    def after(self, end: str) -> Files:
        if end == "stop":
            self.wal.close()
            return files_of(self.disk.after_power_loss())
        if end == "kill":
            return files_of(self.disk.after_kill())
        # A thread has stored the end, and the kernel has written it back.
        recorded = self.wal.durable_end
        recorded.store(recorded.lsn, recorded.segment, sync=True)
        return files_of(self.disk.after_power_loss())


def losses(files: Files, stale: list[bytes]) -> Iterator[tuple[str, Files]]:
    """Yield each segment deleted, truncated, and with each run of blocks zeroed or stale."""
    for name in filter(segment_number, files):
        data = files[name]
        yield name, {other: files[other] for other in files if other != name}
        for start in range(0, len(data), BLOCK):
            yield name, files | {name: data[:start]}
            for end in range(start + BLOCK, len(data) + 1, BLOCK):
                for old in stale:
                    yield name, files | {name: data[:start] + old[start:end] + data[end:]}


def last_index(disk: FaultyDisk) -> int:
    """Open the log, check that it has an unbroken history, and return its length."""
    found = open_wal(disk).recovered.get(0)
    if found is None:
        return 0
    assert found.entries == [
        entry(at) for at in range(found.snapshot_index + 1, found.last_index + 1)
    ]
    return found.last_index


def repair(disk: FaultyDisk) -> None:
    salvage(disk, DIRECTORY, plan_salvage(disk, DIRECTORY, is_standalone=True))


def crashes(files: Files, action: Callable[[FaultyDisk], object]) -> Iterator[Files]:
    """Yield the files after a kill, and after a power loss, at each operation of `action`."""
    for operation in count():
        disk = disk_of(files, seed=operation)
        disk.crash_at = disk.operations + operation
        try:
            action(disk)
        except SimulatedCrash:
            yield files_of(disk.after_kill())
            yield files_of(disk.after_power_loss())
        else:
            return


def without_last_block(files: Files) -> Files:
    name = max(filter(segment_number, files))
    start = len(files[name].rpartition(b"payload 62")[0]) // BLOCK * BLOCK
    return files | {name: files[name][:start].ljust(SEGMENT_BYTES, b"\0")}


@pytest.mark.slow
@pytest.mark.parametrize("end", ["stop", "kill", "power loss"])
@pytest.mark.parametrize("recycles", [False, True], ids=["only segment", "recycled segments"])
def test_lost_blocks_are_harmless_or_refused(recycles: bool, end: str) -> None:
    history = History(recycles)
    for name, files in losses(history.after(end), history.stale):
        disk = disk_of(files)
        try:
            assert last_index(disk) == history.last
        except LogDamaged as damage:
            message = str(damage)
        else:
            continue
        assert name in message or name not in files
        assert files_of(disk) == files
        with pytest.raises(LogDamaged):
            open_wal(disk.after_power_loss())
        repair(disk)
        earlier = [data for other, data in files.items() if segment_number(other) and other < name]
        intact = [at for at in range(63) if any(entry(at).payload in data for data in earlier)]
        assert last_index(disk) >= max([30 * recycles, *intact])


@pytest.mark.parametrize("recycles", [False, True])
def test_a_deleted_newest_segment_is_named(recycles: bool) -> None:
    files = History(recycles).after("kill")
    del files[newest := max(filter(segment_number, files))]
    with pytest.raises(LogDamaged, match=newest):
        open_wal(disk_of(files))


def test_intact_batches_show_that_a_file_without_a_header_is_no_spare() -> None:
    """This needs no recorded end, which the directories of earlier releases lack."""
    history = History(recycles=True)
    files = history.after("stop")
    del files[STORED]
    name = max(filter(segment_number, files))
    for old in history.stale:
        disk = disk_of(files | {name: old[: 2 * BLOCK] + files[name][2 * BLOCK :]})
        with pytest.raises(LogDamaged, match=f"{name} .* has no segment header"):
            open_wal(disk)
        assert "payload 62" in "".join(plan_salvage(disk, DIRECTORY).lines)


def test_a_value_that_looks_like_a_batch_does_not_make_a_spare_a_segment() -> None:
    files = History(recycles=False).after("stop")
    forged = pack_batch(FIRST_BATCH_AT + BATCH_HEADER.size, 5, 1000, 999, [], 0)
    spare = bytes(FIRST_BATCH_AT) + pack_batch(FIRST_BATCH_AT, 9, 1, 0, [forged], 1)
    assert last_index(disk_of(files | {segment_name(2): spare.ljust(SEGMENT_BYTES, b"\0")})) == 8


def test_the_search_for_batches_is_bounded_and_then_refuses() -> None:
    files = History(recycles=False).after("stop")
    lookalike = BATCH_HEADER.pack(BATCH_MAGIC, 0, 5, 1000, 999, 8 << 20, 1)
    with pytest.raises(LogDamaged, match="header is missing"):
        open_wal(disk_of(files | {segment_name(2): bytes(FIRST_BATCH_AT) + lookalike * 400_000}))


def test_a_segment_that_repeats_earlier_batches_is_kept() -> None:
    files = History(recycles=False).after("stop")
    disk = FaultyDisk(SeededRng(2))
    other = open_wal(disk)
    append(other, 1, 2)
    other.roll()
    with pytest.raises(LogDamaged, match="does not continue"):
        open_wal(disk_of(files | {segment_name(2): files_of(disk)[segment_name(2)]}))


def test_a_salvage_loses_nothing_to_damage_that_a_snapshot_covers() -> None:
    history = History(recycles=True)
    history.save(60)
    files = history.after("stop")
    for name in list(filter(segment_number, files))[:-1]:
        disk = disk_of(files | {name: bytes(SEGMENT_BYTES)})
        repair(disk)
        assert last_index(disk) == history.last


@pytest.mark.parametrize("name", [STORED, MAPPED])
def test_a_torn_record_of_the_end_is_no_error(name: str) -> None:
    files = History(recycles=False).after("kill")
    data = files[name]
    for at in range(len(data)):
        for torn in (data[:at], data[:at] + bytes([data[at] ^ 0x80]) + data[at + 1 :]):
            assert last_index(disk_of(files | {name: torn})) == 8
    assert last_index(disk_of(files | {name: bytes(len(data))})) == 8


def test_an_old_record_of_the_end_is_still_true() -> None:
    """An earlier release appends and recycles without updating it."""
    old = History(recycles=False).after("stop")[STORED]
    assert last_index(disk_of(History(recycles=True).after("stop") | {STORED: old})) == 62


def test_a_log_opens_and_closes_without_space_for_the_records() -> None:
    disk = disk_of(History(recycles=False).after("stop"))
    remove_durable_end(disk, DIRECTORY)
    disk.capacity = disk.used
    wal = open_wal(disk)
    append(wal, 9, 9)
    wal.close()
    assert last_index(disk) == 9


def test_the_end_is_recorded_on_a_full_disk() -> None:
    history = History(recycles=False)
    history.disk.capacity = history.disk.used
    fill_spares(history.wal)
    assert read_durable_end(disk_of(history.after("stop")), DIRECTORY) == (9, 1)


@pytest.mark.slow
def test_two_crashes_during_recovery_keep_the_writes_and_the_evidence() -> None:
    history = History(recycles=True)
    files = history.after("stop")
    newest = max(map(segment_number, files))
    # What crashes leave: a spare that was just renamed, an undone recycling, an unfinished file
    leftovers = {segment_name(newest + 1): history.stale[1], segment_name(1): history.stale[1]}
    for once in crashes(files | leftovers | {"spare.new": b""}, open_wal):
        for twice in crashes(once, open_wal):
            assert last_index(disk_of(twice)) == history.last
            with pytest.raises(LogDamaged):
                open_wal(disk_of({**twice, segment_name(newest): bytes(SEGMENT_BYTES)}))


def test_a_kill_during_recovery_keeps_the_evidence_of_the_kill_before() -> None:
    files = History(recycles=True).after("kill")
    for left in crashes(files, lambda disk: open_wal(disk).close()):
        with pytest.raises(LogDamaged):
            open_wal(disk_of(without_last_block(left)))


@pytest.mark.parametrize("loses_start", [False, True])
def test_an_interrupted_salvage_can_be_repeated(loses_start: bool) -> None:
    files = without_last_block(History(recycles=True).after("stop"))
    if loses_start:
        files[min(filter(segment_number, files))] = bytes(SEGMENT_BYTES)
    repair(disk := disk_of(files))
    expected = last_index(disk)
    for once in crashes(files, repair):
        repair(disk := disk_of(once))
        assert last_index(disk) == expected


class UnreadableDisk(FaultyDisk):
    """Fails every read of the file `unreadable`."""

    unreadable = ""

    def open(self, path: str, create: bool = False) -> FaultyFile:
        file = super().open(path, create)
        return UnreadableFile(self, self._names[path]) if path == self.unreadable else file

    def read_disk(self, path: str) -> bytes:
        self.open(path).read_at(0, 0)
        return super().read_disk(path)


class UnreadableFile(FaultyFile):
    def read_at(self, offset: int, size: int) -> bytes:
        raise OSError(errno.EIO, "Input/output error")


@pytest.mark.parametrize("action", [open_wal, repair])
def test_a_read_error_at_the_start_changes_nothing(action: Callable[[FaultyDisk], object]) -> None:
    files = History(recycles=True).after("kill") | {"spare.new": b""}
    for name in ["identity", STORED, MAPPED, *filter(segment_number, files)]:
        disk = disk_of(files, kind=UnreadableDisk)
        assert isinstance(disk, UnreadableDisk)
        disk.unreadable = join(DIRECTORY, name)
        with pytest.raises(LogUnreadable, match=f"{name} cannot be read"):
            action(disk)
        disk.unreadable = ""
        assert files_of(disk) == files
        assert last_index(disk) == 62


def test_a_read_error_in_an_open_log_is_no_damage() -> None:
    disk = disk_of(History(recycles=False).after("stop"), kind=UnreadableDisk)
    assert isinstance(disk, UnreadableDisk)
    wal = open_wal(disk)
    disk.unreadable = join(DIRECTORY, segment_names(disk, DIRECTORY)[0])
    with pytest.raises(LogUnreadable):
        wal.read(0, 1, 8)
    disk.unreadable = ""
    assert wal.read(0, 1, 8) == [entry(index) for index in range(1, 9)]
