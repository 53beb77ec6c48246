"""Unions, intersections and differences in parts: their results, what they read, and their memory."""

import sys
import tracemalloc
from collections import deque
from collections.abc import Iterable
from random import Random
from types import SimpleNamespace

import pytest

from respkv.data.commands.algebra import buffers, seen
from respkv.data.commands.table import resolve
from respkv.data.commands.zsets import long_algebra
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import SteppedReply, encode
from respkv.data.wire.streamed_reply import StreamedReply
from tests.data.commands.reference import split
from tests.data.storage.stored_keyspace import StoredKeyspace, check_sizes
from tests.harness.long_threshold import lowered_threshold
from tests.server.node.host.test_memory_limit import Limited

READS = """SUNION a b c; SUNION none a; SINTER b a; SDIFF a b; SDIFF a c d e none; SINTERCARD 2 a b;
    SINTERCARD 2 a b LIMIT 7; ZINTERCARD 2 y a LIMIT 1; ZDIFF 4 y c d e WITHSCORES; ZDIFF 2 a z;
    ZUNION 4 y z z a WEIGHTS 0.1 0.3 0.3 -7 WITHSCORES; ZUNION 2 y z AGGREGATE MIN;
    ZINTER 3 y z a WEIGHTS inf 2 3 WITHSCORES; ZINTER 2 y z AGGREGATE COUNT WITHSCORES"""
STORES = """SUNIONSTORE to c a b; SINTERSTORE to to b; SDIFFSTORE to to c d e;
    ZUNIONSTORE to 4 to y y z WEIGHTS 1 0.1 0.1 -0; ZRANGESTORE to to 3 -4 REV;
    ZINTERSTORE to 2 to y AGGREGATE MAX; ZDIFFSTORE to 2 to c;
    ZRANGESTORE to y -inf inf BYSCORE LIMIT 5 60; SINTERSTORE to a none"""


def begin(keyspace: Keyspace, line: str):
    argv = split(line)
    keyspace.begin_entry(1, keyspace.context.index + 1, 1)
    keyspace.context.enter(WRITING)
    return resolve(argv).handler(keyspace, argv)


def sent(reply, resp: int = 2) -> bytes:
    return b"".join(iter(StreamedReply(reply, resp).next_part, None))


def fill(keyspace: Keyspace, key: str, numbers: Iterable[int], width: int = 4) -> None:
    """The keys y and z get sorted sets."""
    is_sorted = key in "yz"
    words = [f"{at % 7} " * is_sorted + f"m{at:0{width}}" for at in numbers]
    begin(keyspace, f"{'ZADD' if is_sorted else 'SADD'} {key} {' '.join(words)}")
    keyspace.database.count_changed()


def on_disk(cache_bytes: int, paged_elements: int) -> StoredKeyspace:
    stored = StoredKeyspace(0, cache_bytes, (paged_elements, 1_024))
    stored.store.volume.file_bytes_min = 1 << 26
    return stored


def filled(keyspace: Keyspace) -> Keyspace:
    for key, count in {"a": 90, "b": 70, "c": 40, "d": 9, "e": 3, "y": 80, "z": 60}.items():
        fill(keyspace, key, Random(count).sample(range(120), count))
    return keyspace


@pytest.mark.parametrize(("cache_bytes", "paged_elements"), [(0, 2), (0, 65), (1 << 30, 65)])
def test_results_in_parts_equal_whole_ones(cache_bytes, paged_elements, monkeypatch) -> None:
    monkeypatch.setattr("respkv.data.keyspace.types.values.PIECE_ITEMS", 16)
    monkeypatch.setattr(buffers, "RUN_ROWS", 20)
    monkeypatch.setattr(buffers, "MERGED_AT_ONCE", 7)
    monkeypatch.setattr(seen, "LARGE_BYTES", 0)
    monkeypatch.setattr(seen, "UNSHARDED_MAX", 60)
    monkeypatch.setattr(seen, "SHARD_MEMBERS", 20)
    monkeypatch.setattr(long_algebra, "UNION_BYTES_MAX", 4_000)
    whole, ours = filled(Keyspace()), filled(on_disk(cache_bytes, paged_elements).keyspace)
    for line in READS.split(";"):
        expected = begin(whole, line)
        with lowered_threshold(True):
            for resp in 2, 3:
                assert sent(begin(ours, line), resp) == encode(expected, resp), line
            assert encode(begin(ours, line), 3) == encode(expected, 3), line
    for line in STORES.split(";"):
        expected = begin(whole, line)
        with lowered_threshold(True):
            assert begin(ours, line) == expected, line
        if expected:
            one, other = ours.lookup(b"to"), whole.lookup(b"to")
            assert (one.dump(), one.high_water_marks()) == (other.dump(), other.high_water_marks())
    check_sizes(ours)


@pytest.mark.parametrize(
    "change",
    ["SADD a m0100", "SPOP a 9", "ZINCRBY y 5 m0030", "ZPOPMIN y 9", "DEL a y", "FLUSHALL"],
)
@pytest.mark.parametrize("paged_elements", [2, 1_000])
def test_a_read_in_steps_sees_no_later_write(change: str, paged_elements: int) -> None:
    keyspace, line = on_disk(1 << 20, paged_elements).keyspace, "ZINTER 2 a y WITHSCORES"
    fill(keyspace, "a", range(40))
    fill(keyspace, "y", [*range(40), 100])
    expected = sent(begin(keyspace, line))
    with lowered_threshold(True):
        replies = [begin(keyspace, line), begin(keyspace, line)]
    assert isinstance(replies[0], SteppedReply)
    next(replies[0].steps)
    begin(keyspace, change)
    keyspace.free_some(1 << 20)
    assert [sent(reply) for reply in replies] == [expected] * 2
    assert sent(begin(keyspace, line)) != expected


def cost_of(stored: StoredKeyspace, line: str) -> tuple[int, int, int]:
    """Return the lookups of keys and members, the bytes that are read, and the peak of memory."""
    begin(stored.keyspace, "DEL to")
    stored.store.records.flush()
    budget = stored.budget
    lookups, read_bytes = budget.hits + budget.misses, stored.disk.read_bytes
    tracemalloc.start()
    try:
        deque(iter(StreamedReply(begin(stored.keyspace, line), 2).next_part, None), 0)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    return budget.hits + budget.misses - lookups, stored.disk.read_bytes - read_bytes, peak


@pytest.mark.parametrize("cache_bytes", [0, 1 << 30])
def test_the_cost_does_not_follow_the_larger_operand(cache_bytes: int) -> None:
    lines = """SINTER a c; SINTERCARD 2 a c; SDIFF c a; SINTERSTORE to a c; SDIFFSTORE to c a;
        ZINTER 2 y c; ZINTERCARD 2 y c; ZDIFF 2 c y; ZINTERSTORE to 2 y c; ZDIFFSTORE to 2 c y;
        ZINTERCARD 2 y a LIMIT 5; SINTERCARD 1 a; ZRANGESTORE to y 0 19""".split(";")
    costs = []
    for count in 200, 2_000:
        stored = on_disk(cache_bytes, 10)
        for key, size in {"a": count, "y": count, "c": 20}.items():
            fill(stored.keyspace, key, range(size))
        with lowered_threshold(True):
            costs.append([cost_of(stored, line) for line in lines])
    for line, small, large in zip(lines, *costs, strict=True):
        for before, after, slack in zip(small, large, (0, 2_000, 10_000), strict=True):
            assert after <= 2 * before + slack, line


def test_a_result_that_fits_is_paged_only_by_a_checkpoint() -> None:
    stored = on_disk(48 << 20, 16_384)
    keyspace = stored.keyspace
    fill(keyspace, "a", range(5), 1 << 20)
    for line in (
        "SUNIONSTORE gone a",
        "DEL gone",
        "SUNIONSTORE to a",
        "SUNIONSTORE more a",
        "TYPE a",
    ):
        begin(keyspace, line)
    assert [keyspace.lookup(key).is_paged() for key in (b"to", b"more")] == [False, True]
    keyspace.rearrange()
    stored.save_all()
    assert keyspace.lookup(b"to").is_paged()


@pytest.mark.parametrize("line", ["SUNION a", "ZINTER 1 a"])
def test_a_read_without_memory_for_its_reply_gets_an_error(line: str) -> None:
    keyspace, argv = Keyspace(), split(line)
    fill(keyspace, "a", range(9), 1 << 20)
    keyspace.context.enter(READING)
    keyspace.node.memory_budget = SimpleNamespace(command_room_bytes=lambda _: 2 << 20)
    assert encode(resolve(argv).handler(keyspace, argv), 2).startswith(b"-OOM ")


@pytest.mark.system
@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_results_beyond_the_memory_limit_are_stored_and_replayed(tmp_path) -> None:
    count, limit = 2_400, 128
    with Limited(tmp_path / "data", limit) as server:
        client = server.client
        for first in range(0, count, 10):
            client.sadd("a", *[b"%08d" % at * 5_000 for at in range(first, first + 10)])
        assert client.pipeline().sunionstore("a", "a", "none").execute() == [count]
        assert client.eval("return redis.call('ZUNIONSTORE', 'a', 1, 'a')", 0) == count
        assert client.zrangestore("a", "a", 1, -1) == count - 1
        assert server.peak_mebibytes() < limit
        server.kill()
        server.start()
        assert client.zcard("a") == count - 1
        assert server.peak_mebibytes() < limit


def test_a_long_read_outlives_its_store_under_a_memory_limit() -> None:
    keyspace = filled(on_disk(1 << 30, 2).keyspace)
    keyspace.rearrange()
    keyspace.backing.budget.is_tight = True
    with lowered_threshold(True):
        expected, reply = sent(begin(keyspace, "ZUNION 2 a y")), begin(keyspace, "ZUNION 2 a y")
        keyspace.backing.close()
        assert sent(reply) == expected
