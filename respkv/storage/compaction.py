"""Passes over a store's records: compaction frees the space of dead ones, a scrub finds damage.

Both walk the positions downwards, so a key that fills the gap of a removed one is never missed.
"""

from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from respkv.steps import PAUSED, Work
from respkv.storage.records import RecordFile
from respkv.storage.store import Store
from respkv.storage.table import Table

# Bytes in record files for each live byte.
START_RATIO: Final = 1.5
GOAL_RATIO: Final = 1.38
SMALL_FILES_MAX: Final = 16  # each restart leaves one
TALLIED_PER_STEP: Final = 2_048
STEP_COST: Final = 512 << 10  # see `Table.in_files`; about a millisecond
STEP_COST_MAX: Final = 16 * STEP_COST
COST_PER_APPENDED_BYTE: Final = 16  # a step grows with the writes since the last, to keep up
LOADED_BYTES_MAX: Final = 32 << 20  # of a volume; saves a system call for each copied record
PROBES: Final = 8  # records of a step that are checked for being in the page cache


def needs_compaction(store: Store, tables: list[Table], ratio: float = START_RATIO) -> bool:
    """Return whether the record files exceed `ratio` times the live data, or many are small."""
    if any([file.is_condemned for file in store.records.files.values()]):
        return True
    allowed = ratio * sum([table.live_bytes for table in tables]) + _small_bytes(store)
    return store.records.total_bytes > allowed or len(_small_files(store)) > SMALL_FILES_MAX


def compacting(
    store: Store, tables: list[Table], copied_max: int, ratio: float = GOAL_RATIO
) -> Work[None]:
    """Empty the sparsest files, until all take `ratio` times the live data, and retire them.

    `tables` are all that the store has. At most `copied_max` bytes are written.

    Raises:
        RecordDamaged: a live record is damaged; it is not copied.
    """
    store.records.end_file()  # now: a table that is added before the first step must not use it
    return _compacting(store, tables, list(store.records.files.values()), copied_max, ratio)


def _compacting(
    store: Store, tables: list[Table], files: list[RecordFile], copied_max: int, ratio: float
) -> Work[None]:
    records = store.records
    live = [0] * (max(records.files, default=0) + 1)
    for table in tables:
        end = table.count
        while (end := min(end, table.count)) and not table.is_dropped:
            start = max(end - TALLIED_PER_STEP, 0)
            table.tally(start, end, live)
            end = start
            yield 0
    excess = records.total_bytes - ratio * sum([table.live_bytes for table in tables])
    small = _small_files(store)
    victims = []
    for file in sorted(files, key=lambda each: live[each.slot] / each.size):
        is_sparse = live[file.slot] < (file.size if excess > 0 else file.size // 8)
        if (is_sparse or file.is_condemned or file in small) and live[file.slot] <= copied_max:
            victims.append(file)
            excess -= file.size - live[file.slot]
            copied_max -= live[file.slot]
    with ExitStack() as unload:
        for file in reversed(victims):
            if live[file.slot] and store.volume.loaded_bytes + file.size <= LOADED_BYTES_MAX:
                store.volume.loaded_bytes += file.size
                unload.callback(_unload, file)
                yield file.load
        yield from _walking(store, tables, victims, Table.rewrite, STEP_COST_MAX)
    while store.is_checkpointing:  # it may have the old addresses
        yield PAUSED
    for file in victims:
        records.retire(file)
        store.retired_bytes += file.size if file.synced else 0
        store.volume.compacted_bytes += live[file.slot]
    store.volume.compactions += 1


def _unload(file: RecordFile) -> None:
    file.loaded = b""
    file.volume.loaded_bytes -= file.size


def scrubbing(
    store: Store, tables: list[Table], read: Callable[[Table, list[int]], None]
) -> Work[None]:
    """Have `read` verify every live record."""
    yield from _walking(store, tables, list(store.records.files.values()), read, STEP_COST)


def _walking(
    store: Store,
    tables: list[Table],
    files: list[RecordFile],
    visit: Callable[[Table, list[int]], None],
    cost_max: int,
) -> Work[None]:
    """Visit the positions whose records are in `files`, once those are in the page cache."""
    records = store.records
    slots = {file.slot for file in files}
    wanted = bytes([slot in slots for slot in range(max(slots, default=-1) + 1)])
    appended = records.appended_bytes
    for table in tables if files else ():
        end, cost, is_prefetched = table.count, 0, False
        while (end := min(end, table.count)) and not table.is_dropped:
            if not is_prefetched:
                owed = COST_PER_APPENDED_BYTE * (records.appended_bytes - appended)
                cost = min(STEP_COST + owed, cost_max)
            start, positions = table.in_files(end, wanted, cost)
            probed = map(table.address, positions[:: len(positions) // PROBES + 1])
            if not is_prefetched and any(records.file_at(at).is_cold(at) for at in probed):
                yield records.prefetcher(list(map(table.address, positions)))
                is_prefetched = True
                continue  # keys may have moved meanwhile
            visit(table, positions)
            end, appended, is_prefetched = start, records.appended_bytes, False
            yield cost


def _small_bytes(store: Store) -> int:
    return store.volume.file_bytes_min // 16


def _small_files(store: Store) -> list[RecordFile]:
    return [file for file in store.records.files.values() if file.size < _small_bytes(store)]
