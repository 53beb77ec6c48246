"""When medium hashes, sets and sorted sets are flat, and what they take of the cache."""

import pytest

from respkv.data.keyspace.flat.columns import SCANS_MAX
from respkv.data.keyspace.flat.forms import columns_of, may_thaw
from tests.data.storage.cache_counters import check_cache_counters
from tests.data.storage.pair import Pair

KEYS = 10
MEMBERS = range(10**17, 10**17 + 520)
FEED = "ZADD k0 " + " ".join(f"{member % 1_000} {member}" for member in MEMBERS)
WORDS = "ZADD k0 " + " ".join(f"0 {member}" for member in MEMBERS)
SET = "SADD k0 " + " ".join(map(str, MEMBERS))
HASH = "HSET k0 " + " ".join(f"{member} 1" for member in MEMBERS)
FITS_FLAT = 220_000


def filled(fill: str, cache_bytes: int, keys: int = KEYS) -> Pair:
    pair = Pair(cache_bytes=cache_bytes)
    pair.run(";".join([fill, *[f"COPY k0 k{number}" for number in range(1, keys)]]))
    return pair


def on_each(pair: Pair, line: str) -> None:
    pair.now_ms += 2_000
    pair.run(";".join(line.format(f"k{number}") for number in range(KEYS)))
    check_cache_counters(pair.stored.keyspace)


def first(pair: Pair):
    return pair.stored.keyspace.database.get_cached(b"k0")


def test_feeds_that_fit_the_cache_only_when_flat_are_not_loaded_again() -> None:
    pair, misses = filled(FEED, FITS_FLAT), []
    for post in range(4):
        on_each(pair, f"ZADD {{0}} 900{post} {post}; ZREMRANGEBYRANK {{0}} 0 -521")
        misses.append(pair.stored.budget.misses)
    assert misses[-1] == misses[-2]
    assert not pair.stored.keyspace.backing.subtables.by_number
    pair.compare()


@pytest.mark.parametrize(
    ("fill", "read"),
    [(FEED, "ZSCORE k0 1"), (SET, "SISMEMBER k0 1"), (HASH, "HGET k0 1")],
    ids=["zset", "set", "hash"],
)
def test_a_value_loads_flat_and_thaws_if_the_cache_has_room(fill: str, read: str) -> None:
    pair = filled(fill, 1 << 20, 1)
    used = pair.stored.keyspace.used_bytes()
    pair.reopen()
    pair.run(read)
    assert pair.stored.budget.used_bytes < 20_000
    assert pair.stored.keyspace.used_bytes() == used
    pair.run(read)
    assert columns_of(first(pair)) is None
    assert pair.stored.budget.used_bytes > 50_000
    pair.finish()


@pytest.mark.parametrize(
    ("fill", "line"),
    [
        (WORDS, "ZRANGE k0 0 0"),
        (FEED, "ZMSCORE k0" + " 1" * SCANS_MAX),
        (SET, f"SPOP k0 {SCANS_MAX}"),
        (HASH, f"HEXPIRE k0 100 FIELDS 1 {MEMBERS[7]}"),
    ],
    ids=["equal scores", "long read", "long write", "deadline"],
)
def test_a_value_thaws_within_a_command_and_is_charged_at_once(fill: str, line: str) -> None:
    pair = filled(fill, 1 << 20, 1)
    pair.reopen()
    pair.run(line)
    assert not may_thaw(first(pair))
    assert pair.stored.budget.used_bytes > 50_000
    pair.reopen()


@pytest.mark.parametrize(
    "line", ["SINTER k0 k1 k2 k3 k4 k5 k6 k7 k8 k9", "SMISMEMBER {}" + " 1" * 9]
)
def test_reads_that_thaw_values_stay_near_the_limit_of_the_cache(line: str) -> None:
    pair = filled(SET, 150_000)
    on_each(pair, "SISMEMBER {} 1")
    pair.run(";".join(line.format(f"k{number}") for number in range(KEYS if "{" in line else 1)))
    assert pair.stored.budget.used_bytes < 250_000


def test_a_paged_feed_becomes_one_record_at_its_next_write_and_not_at_a_restart() -> None:
    pair = Pair(cache_bytes=1 << 20)
    pair.stored.budget.paged_elements = 512  # as release 0.5.0 did under load
    pair.run(FEED)
    pair.reopen()
    pair.stored.keyspace.rearrange()
    assert first(pair).is_paged()
    pair.run("ZADD k0 1 a; ZADD k0 2 b")
    assert not pair.stored.keyspace.backing.subtables.by_number
    pair.reopen()
