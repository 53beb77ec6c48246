"""KEYS and SCAN share reads among neighbouring records, and verify each of them."""

from random import Random

import pytest

from respkv.base.clock import SeededRng
from respkv.data.commands.generic.scan import keys, scan
from respkv.data.commands.lists import rpush
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.records import offset_at
from respkv.data.storage.volume import FileSet, Volume
from respkv.data.wire.reply import SteppedReply
from respkv.testing.simulation.faulty_disk import FaultyDisk

KEYS = [b"", b"long" * 100, *[b"key:%d" % number for number in range(2_600)]]


class WarmDisk(FaultyDisk):
    """A disk whose files are all in the page cache."""

    cached_reads = 0

    def read_cached(self, file, offset, size):
        self.cached_reads += 1
        return file.read_at(offset, size)


def stored(disk: FaultyDisk, rewrites: int = 0) -> Keyspace:
    volume, rng = Volume(disk, "data"), Random(1)
    volume.buffer_bytes = 8_000
    keyspace = Keyspace(1, Backing(FileSet(volume, 0), CacheBudget(2_000)))
    keyspace.context.enter(WRITING)
    rewritten = [(key, rng.choice([1, 1_000, 3_000])) for key in rng.sample(KEYS, rewrites)]
    for key, size in [(key, 10) for key in KEYS] + rewritten:
        keyspace.set(key, b"v" * size)
        keyspace.trim_cache()
    keyspace.context.enter(READING)
    return keyspace


def finished(reply):
    return reply.finish() if isinstance(reply, SteppedReply) else reply


def check_listings(keyspace: Keyspace) -> None:
    cursor, found = b"0", []
    while cursor != b"0" or not found:
        cursor, page = finished(scan(keyspace, [b"SCAN", cursor, b"COUNT", b"100"]))
        found += page
    assert found == KEYS[::-1]
    assert finished(keys(keyspace, [b"KEYS", b"*"])) == KEYS


def test_neighbours_share_a_read() -> None:
    disk = WarmDisk(SeededRng(1))
    check_listings(stored(disk))
    assert 0 < disk.cached_reads < len(KEYS) / 10


@pytest.mark.parametrize("disk", [WarmDisk, FaultyDisk], ids=["warm", "partly cold"])
def test_rewritten_keys_of_any_size_are_listed(disk) -> None:
    check_listings(stored(disk(SeededRng(1)), rewrites=300))


def test_a_damaged_name_among_neighbours_is_reported() -> None:
    keyspace = stored(WarmDisk(SeededRng(1)))
    table = keyspace.database.cache.table
    file = table.file_at(table.address(50))
    file.volume.file(file.name).write_at(offset_at(table.address(50)) + 3, b"?")
    with pytest.raises(RecordDamaged):
        check_listings(keyspace)


@pytest.mark.parametrize("disk", [WarmDisk, FaultyDisk], ids=["warm", "partly cold"])
def test_a_scan_by_type_finds_cached_and_stored_keys(disk) -> None:
    keyspace = stored(disk(SeededRng(1)))
    outer, lists = keyspace.context.enter(WRITING), [b"list:%d" % number for number in range(9)]
    for key in lists:
        rpush(keyspace, [b"RPUSH", key, b"item"])
        keyspace.trim_cache()
    keyspace.context.leave(outer)
    for name, expected in (b"LIST", lists), (b"string", KEYS[-11:]), (b"hash", []):
        page = finished(scan(keyspace, [b"SCAN", b"0", b"COUNT", b"20", b"TYPE", name]))[1]
        assert page == expected[::-1]
