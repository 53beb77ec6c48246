"""What collections keep in memory is counted and bounded, and hot ones are served from the cache."""

import tracemalloc

import pytest

from respkv.base.steps import finish
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import pack_items
from respkv.data.keyspace.types.list import MemoryList, loading_list
from tests.data.commands.reference import split
from tests.data.storage.pair import Pair

ITEMS = " ".join([f"item:{number}" for number in range(200)])
PAIRS = " ".join([f"{number} {number}" for number in range(200)])
ENTRIES = ";".join([f"XADD a {number}-1 f v" for number in range(300)])
FILLS = {"S": f"SADD a {ITEMS}", "H": f"HSET a {PAIRS}", "Z": f"ZADD a {PAIRS}"}
FILLS |= {"L": f"RPUSH a {ITEMS}", "X": ENTRIES}


def reopened(lines: str, cache_bytes: int = 200_000, page_limits=(100, 512)) -> Pair:
    pair = Pair(cache_bytes=cache_bytes, page_limits=page_limits)
    pair.run(lines + "; DEL none")
    pair.stored.save_all()
    pair.stored.restart_unchecked()
    pair.use_stored()
    return pair


def bytes_read(pair: Pair, action) -> int:
    before = pair.stored.disk.read_bytes
    action()
    return pair.stored.disk.read_bytes - before


@pytest.mark.parametrize("size", [0, 63, 64, 256, 65_537])
def test_a_list_of_short_items_is_loaded_into_packed_blocks(size: int) -> None:
    items = [b"%d" % number for number in range(299)] + [b"x" * size]
    loaded = finish(loading_list(DumpReader(MemoryList(items).dump())))
    assert (loaded.memory_bytes() < 10 * len(items)) == (size < 64)
    loaded.push([b"", b"new"], left=True)
    assert loaded.dump()[4:] == pack_items([b"new", b"", *items])


def test_a_list_below_64_kb_gets_no_pages() -> None:
    pair = Pair()
    pair.run(f"RPUSH a {ITEMS} {ITEMS} {ITEMS}" + "; LRANGE a 0 9; DEL none" * 3)
    assert not pair.stored.keyspace.backing.subtables.by_number


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize(
    "line", ["SMEMBERS a", "SRANDMEMBER a 199", "HGETALL a", "ZSCAN a 0 COUNT 200"]
)
def test_a_hot_collection_is_served_from_the_cache(line: str, is_full: bool) -> None:
    pair = reopened(FILLS[line[0]])
    for number in range(12 * is_full):
        pair.call([b"SET", b"%d" % number, b"x" * 20_000])
    read = [bytes_read(pair, lambda: pair.run(line + "; DEL none")) for _ in range(8)]
    assert read[0] > 0 == read[-1]
    assert (2 * read[1] > read[0]) == is_full  # a single pass displaces nothing


def test_a_collection_that_exceeds_the_cache_displaces_nothing() -> None:
    pair = reopened(FILLS["S"], cache_bytes=50_000)
    pair.run("; ".join(["SMEMBERS a"] * 5))
    assert pair.stored.budget.used_bytes == 0


def test_cached_members_do_not_divide_the_reads_of_a_view(monkeypatch) -> None:
    pair = reopened(FILLS["S"], cache_bytes=50_000)
    pair.run("SMISMEMBER a " + " ".join(ITEMS.split()[::3]))
    view, reads = pair.stored.keyspace.lookup(b"a").view(), []
    monkeypatch.setattr(pair.stored.disk, "check_read", lambda: reads.append(1))
    assert view.all() == ITEMS.encode().split()
    assert 0 < len(reads) < 10


@pytest.mark.parametrize(
    "change", ["SREM a item:0", "HSET a 7 new", "ZADD a -1 7", "LSET a 7 new", "XDEL a 7-1"]
)
def test_a_view_shares_the_cache_and_sees_no_later_change(change: str) -> None:
    def read(view):
        return [view.nodes.at(0).dump()] if change[0] == "X" else view.dump()

    pair = reopened(FILLS[change[0]])
    value, volume = pair.stored.keyspace.lookup(b"a"), pair.stored.store.volume
    expected = read(value.view())
    assert bytes_read(pair, lambda: read(value.view())) == 0
    views = [value.view() for _ in range(3)]
    assert volume.reader_bytes > 0
    for action in (lambda: pair.run(change), pair.stored.save_all, lambda: pair.run("DEL a")):
        action()
        assert read(views.pop()) == expected
    assert volume.reader_bytes == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fill", "line"),
    [
        ("RPUSH a" + " item" * 1_200, "RPUSH {} " + ITEMS),
        (";".join(["XADD a * f v"] * 1_200) + "; XGROUP CREATE a g 0",
         "XREADGROUP GROUP g c COUNT 270 STREAMS {} >"),
    ],
    ids=["list", "stream"],
)  # fmt: skip
def test_heads_are_counted_and_move_to_pages_when_they_take_too_much(fill: str, line: str) -> None:
    pair, pinned = reopened(fill, 20_000, (1_100, 1_024)), []
    keyspace = pair.stored.keyspace
    for key in range(20):
        pair.run(f"COPY a {key}; {line.format(key)}")
        keyspace.used_bytes()
        keyspace.trim_cache()
        pinned.append(keyspace.database.pinned_bytes())
    assert pinned[0] > 15_000
    assert 0 < pinned[-1] - pinned[-2] < 13_000
    pair.compare()
    pair.run("FLUSHALL")
    assert pair.stored.budget.head_bytes == 0


def test_reads_stop_paging_when_the_heads_have_used_their_share() -> None:
    copies = [f"COPY a {key}" for key in range(12)]
    pair = reopened(";".join(["XADD a * f v"] * 520 + copies), 40_000, (16_384, 64))
    pair.stored.budget.limit_bytes = 0
    for key in range(12):
        pair.run("DEL none" + f"; XRANGE {key} - + COUNT 1; DEL none" * 2)
    assert 0 < len(pair.stored.keyspace.backing.subtables.by_number) < 6


@pytest.mark.slow
def test_evicted_elements_leave_no_memory_behind() -> None:
    pair = reopened(f"SADD a {' '.join(map(str, range(1_500)))}", 1 << 20)
    value, budget = pair.stored.keyspace.lookup(b"a"), pair.stored.budget
    tracemalloc.start()
    try:
        assert all(value.contains(b"%d" % number) for number in range(1_500))
        budget.limit_bytes = 0
        budget.trim()
        assert tracemalloc.get_traced_memory()[0] < 30_000
    finally:
        tracemalloc.stop()


def test_a_miss_of_an_element_is_no_miss_of_a_key() -> None:
    pair = reopened(FILLS["S"], cache_bytes=0)
    pair.call(split("SISMEMBER a item:7"))
    assert not pair.stored.budget.was_missed(7)
