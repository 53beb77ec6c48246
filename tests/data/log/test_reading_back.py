"""Entries evicted from the log cache are read back from the segments, in their latest version."""

import random

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import COMMANDS, VOID, Entry
from respkv.data.log.damage import LogDamaged
from respkv.data.log.segment import segment_name
from respkv.data.log.wal import Wal
from respkv.replication.consensus.entry_log import EntryLog
from respkv.testing.simulation.faulty_disk import FaultyDisk

SEGMENT_BYTES = 4096


def read_all(wal: Wal, partition: int, first: int, last: int) -> list[Entry]:
    entries: list[Entry] = []
    while first + len(entries) <= last:
        entries += wal.read(partition, first + len(entries), last) or pytest.fail("no entries")
    return entries


@pytest.mark.parametrize("seed", range(20))
def test_read_entries_match_the_log_after_conflicts_snapshots_and_restarts(seed: int) -> None:
    rng = random.Random(seed)
    disk = FaultyDisk(SeededRng(seed))
    wal = Wal.open(disk, "data", SEGMENT_BYTES)
    logs: dict[int, list[Entry]] = {0: [], 1: []}
    covered = {0: 0, 1: 0}
    term = 1
    for _ in range(60):
        for _ in range(rng.randint(1, 4)):  # a batch may replace its own entries
            partition = rng.choice([0, 1])
            log = logs[partition]
            if rng.random() < 0.2:
                term += 1
                del log[rng.randint(covered[partition], len(log)) :]
            for _ in range(rng.randint(1, 3)):
                kind = VOID if rng.random() < 0.1 else COMMANDS
                log.append(Entry(term, len(log) + 1, 0, b"%d" % rng.getrandbits(200), kind))
                wal.add_entries(partition, log[-1:])
        wal.write()
        if rng.random() < 0.15:
            covered[partition] = rng.randint(covered[partition] + 1, len(log))
            wal.add_snapshot(partition, covered[partition], log[covered[partition] - 1].term)
            wal.write()
            wal.recycle()
            assert wal.read(partition, covered[partition], len(log)) == []
        if rng.random() < 0.15:
            disk = disk.after_kill()
            wal = Wal.open(disk, "data", SEGMENT_BYTES)
            for number, found in wal.recovered.items():
                rest = logs[number][covered[number] :]
                known = EntryLog(covered[number], found.snapshot_term, found.outline, on_disk=True)
                assert known.last_index == len(logs[number])
                assert [known.term_at(each.index) for each in rest] == [each.term for each in rest]
                voids = [each for each in rest if each.kind == VOID]
                assert [each for each in found.outline if each.kind == VOID] == voids
        wal.cache_bytes = rng.choice([1, 500, 1 << 20])
        for number, log in logs.items():
            first = rng.randint(covered[number], len(log))
            assert read_all(wal, number, first + 1, len(log)) == log[first:]


def test_an_entry_that_has_changed_on_disk_is_reported_with_its_file() -> None:
    disk = FaultyDisk(SeededRng(1))
    wal = Wal.open(disk, "data", SEGMENT_BYTES)
    wal.add_entries(0, [Entry(1, 1, 0, bytes(1000))])
    wal.write()
    wal.sync()
    disk.flip_bit(f"data/{segment_name(1)}", 1200 * 8)
    with pytest.raises(LogDamaged, match=f"{segment_name(1)} .* entry 1 of partition 0"):
        wal.read(0, 1, 1)
