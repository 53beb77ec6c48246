"""Passes over a store's records: compaction frees the space of dead ones, a scrub finds damage.

Both walk the positions downwards, so a key that fills the gap of a removed one is never missed.
A swap may move that key up again, so it voids the steps that were taken since the removal.
"""

import sys
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from respkv.base.steps import PAUSED, Steps, Work, complete, finish
from respkv.data.storage.records import SLOT_SHIFT, RecordFile
from respkv.data.storage.store import Store
from respkv.data.storage.table import Table

# Bytes in record files for each live byte.
START_RATIO: Final = 1.5
GOAL_RATIO: Final = 1.38
SMALL_FILES_MAX: Final = 16  # each restart leaves one
TALLIED_PER_STEP: Final = 2_048
STEP_COST: Final = 512 << 10  # see `Table.in_files`; about a millisecond
STEP_COST_MAX: Final = 16 * STEP_COST
COST_PER_APPENDED_BYTE: Final = 16  # a step grows with the writes since the last, to keep up
LOADED_BYTES_MAX: Final = 32 << 20  # of a volume; saves a system call for each copied record
BURST_FILES: Final = 4  # see `compact_burst`; in files of the least size
BURST_BYTES_PER_KEY: Final = 16  # appending these takes longer than a walk of the index
# It empties the files with this share of dead bytes, and with the second while space is low.
DEAD_ONE_IN: Final = 2
LOW_DEAD_ONE_IN: Final = 8
PROBES: Final = 8  # records of a step that are checked for being in the page cache


def needs_compaction(store: Store, tables: list[Table], ratio: float = START_RATIO) -> bool:
    """Return whether the record files exceed `ratio` times the live data, or many are small."""
    if any([file.is_condemned for file in store.records.files.values()]):
        return True
    allowed = ratio * sum([table.live_bytes for table in tables]) + _small_bytes(store)
    allowed += sum([file.size for file in _staying(store, tables)])
    return store.records.total_bytes > allowed or len(_small_files(store)) > SMALL_FILES_MAX


def compacting(
    store: Store, tables: list[Table], copied_max: int, ratio: float = GOAL_RATIO
) -> Work[None]:
    """Empty the sparsest files, until all take `ratio` times the live data, and retire them.

    `tables` are all that the store has. At most `copied_max` bytes are written.

    Raises:
        RecordDamaged: a live record is damaged, or unreadable in a condemned file.
    """
    store.records.end_file()  # now: a table that is added before the first step must not use it
    store.compacted_tables = tables
    return _compacting(store, tables, list(store.records.files.values()), copied_max, ratio)


def _compacting(
    store: Store, tables: list[Table], files: list[RecordFile], copied_max: int, ratio: float
) -> Work[None]:
    records = store.records
    live = yield from _tallying(tables, files)
    excess = records.total_bytes - ratio * sum([table.live_bytes for table in tables])
    excess -= sum([file.size for file in _staying(store, tables)])
    files = _removable(store, tables, files)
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
        victims = yield from _emptying(store, tables, victims)
    store.compacted_tables = None
    while store.is_checkpointing:  # it may have the old addresses
        yield PAUSED
    for file in _removable(store, tables, victims):
        records.retire(file)
        store.retired_bytes += file.size if file.synced else 0
        store.volume.compacted_bytes += live[file.slot]
    store.volume.compactions += 1


def compact_burst(store: Store, tables: list[Table]) -> None:
    """Compact at once if records are appended faster than `compacting` gets turns.

    A transaction, a script or a replay can rewrite the same values thousands of times without one.

    Raises:
        RecordDamaged: see `compacting`.
    """
    records, volume = store.records, store.volume
    records.has_new_file = False
    burst = records.appended_bytes - records.burst_start
    if burst < BURST_BYTES_PER_KEY * sum([table.count for table in tables]):
        return
    least, free = BURST_FILES * volume.file_bytes_min, volume.fs.free_bytes(volume.directory)
    if burst >= min(least, free // 4) and needs_compaction(store, tables):
        compact_unsaved(store, tables, DEAD_ONE_IN if free > 2 * least else LOW_DEAD_ONE_IN)


def compact_unsaved(store: Store, tables: list[Table], dead_one_in: int) -> None:
    """Without yielding, empty and delete the sparse files that no checkpoint refers to.

    This needs no free space: the copies wait in memory until the files are deleted.
    """
    records, volume = store.records, store.volume
    files = [
        file
        for file in records.closed_files()
        if not (file.is_being_saved or file.is_postponed or store.file_set.is_shared(file.name))
    ]
    live = finish(_tallying(tables, files)) if files else []
    victims, room = [], volume.unwritten_bytes_max
    for file in sorted(files, key=lambda each: live[each.slot] / each.size):
        if dead_one_in * (file.size - live[file.slot]) >= file.size and live[file.slot] <= room:
            victims.append(file)
            room -= live[file.slot]
    victims = complete(_emptying(store, tables, victims))
    for file in _removable(store, tables, victims):
        records.retire(file)
        store.file_set.delete_if_obsolete(file.name)
        volume.compacted_bytes += live[file.slot]
    if records.is_stalled:
        records.flush()
    records.has_new_file, records.burst_start = False, records.appended_bytes


def _emptying(store: Store, tables: list[Table], files: list[RecordFile]) -> Work[list[RecordFile]]:
    """Copy the live records of some files; return those of the files that could be read."""
    kept: set[RecordFile] = set()
    yield from _walking(
        store, tables, files, lambda table, positions: table.rewrite(positions, kept), STEP_COST_MAX
    )
    return [file for file in files if file not in kept]


def _tallying(tables: list[Table], files: list[RecordFile]) -> Steps[list[int]]:
    """Return the live bytes by slot."""
    live = [0] * (max([file.slot for file in files], default=0) + 1)
    for table in tables:
        end = table.count
        while (end := min(end, table.count)) and not table.is_dropped:
            start = max(end - TALLIED_PER_STEP, 0)
            table.tally(start, end, live)
            end = start
            yield 0
    return live


def _staying(store: Store, tables: list[Table]) -> list[RecordFile]:
    """Return the postponed files, and those with lost records, which an operator may restore."""
    slots = {at >> SLOT_SHIFT for table in tables if not table.is_dropped for at in table.lost}
    return [
        file
        for file in store.records.files.values()
        if file.slot in slots or (file.is_postponed and not file.is_condemned)
    ]


def _removable(store: Store, tables: list[Table], files: list[RecordFile]) -> list[RecordFile]:
    """Leave out the files that stay, and those that another compaction has retired."""
    kept = _staying(store, tables)
    return [at for at in files if store.records.files.get(at.slot) is at and at not in kept]


def _unload(file: RecordFile) -> None:
    file.loaded = b""
    file.volume.loaded_bytes -= file.size


def scrubbing(
    store: Store, tables: list[Table], read: Callable[[Table, list[int]], None]
) -> Work[None]:
    """Have `read` verify every live record, and let compaction try the postponed files again."""
    for file in store.records.files.values():
        file.is_postponed = False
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
        cost, is_prefetched, swaps = 0, False, table.swaps
        end = sure_end = sys.maxsize  # no swap can move an unvisited record to `sure_end` or above
        while not table.is_dropped:
            if table.swaps != swaps:
                end, swaps = sure_end, table.swaps
            end = min(end, table.count)
            if not end:
                break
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
            if not table.may_swap:
                sure_end = end
            yield cost


def _small_bytes(store: Store) -> int:
    return store.volume.file_bytes_min // 16


def _small_files(store: Store) -> list[RecordFile]:
    files = store.records.files.values()
    return [file for file in files if file.size < _small_bytes(store) and not file.is_postponed]
