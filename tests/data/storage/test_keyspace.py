"""A keyspace on the engine replies like one in memory, and has the same digest."""

from contextlib import suppress
from itertools import count

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.clock import SeededRng
from respkv.data.keyspace.cache.value_records import ATTACHED_BYTES, ATTACHED_ELEMENTS
from respkv.data.keyspace.paging import RELOADED_ELEMENTS
from respkv.testing.simulation.faulty_disk import SimulatedCrash
from tests.data.commands.comparison import EXAMPLES
from tests.data.commands.generated_calls import CallGenerator
from tests.data.commands.recorded import COMMANDS
from tests.data.commands.reference import Argv, Ours
from tests.data.feed.calls import Calls
from tests.data.storage.pair import NOW_MS, Pair
from tests.data.storage.stored_keyspace import StoredKeyspace

SEEDS = st.integers(0, 1 << 32)
CACHE_BYTES = st.sampled_from([0, 3_000, 1 << 30])
PAGE_LIMITS = st.sampled_from([None, (0, 16), (3, 128)])


@pytest.mark.slow
def test_recorded_cases_pass_with_a_cache_that_holds_nothing() -> None:
    for case in COMMANDS:
        if case.resp == 3:
            stored, ours = StoredKeyspace(page_limits=(0, 64)), Ours(proves=False)
            ours.keyspace, ours.is_followed = stored.keyspace, True
            ours.set_log_time(NOW_MS)
            assert case.differences(ours) == [], case.key
            stored.save()
            stored.check_saved()
            ours.check_replicas()


@pytest.mark.slow
@settings(max_examples=EXAMPLES // 2)
@given(SEEDS, CACHE_BYTES, PAGE_LIMITS)
def test_calls_of_every_command(seed: int, cache_bytes: int, page_limits) -> None:
    pair, writes = Pair(seed, cache_bytes, page_limits), Calls(seed)
    generator = CallGenerator(SeededRng(seed), json=True)
    for _ in range(4):
        pair.run("FLUSHDB")
        for argv in writes.setup:
            pair.call(argv)
        for _ in range(40):
            pair.interrupt()
            pair.call(writes.take())
            pair.call(generator.generate_any())
        pair.compare()
    pair.finish()


@pytest.mark.slow
@settings(max_examples=EXAMPLES // 12)
@given(SEEDS, CACHE_BYTES)
def test_many_keys_with_deadlines(seed: int, cache_bytes: int) -> None:
    pair = Pair(seed, cache_bytes)
    random = pair.random
    lines = "SET {0} {1}; SET {0} v PX {1}; PEXPIRE {0} {1}; PERSIST {0}; DEL {0}; MOVE {0} 1"
    others = "SWAPDB 0 1; SWAPDB 0 1; FLUSHDB; RANDOMKEY; SCAN 90 COUNT 20; DBSIZE"
    for number in range(20):
        line = random.choice(lines.split(";")[: None if number % 10 else 2])
        for key in random.sample(range(900), random.choice((1, 9, 90)) if number % 5 else 800):
            pair.call(line.format(key, random.randrange(1, 9_000)).encode().split())
        pair.interrupt()
        if random.random() < 0.3:
            pair.run(random.choice(others.split(";")))
        pair.interrupt()
    pair.finish()


def numbers(end: int) -> Argv:
    return [b"%d" % number for number in range(end)]


# A call that creates a large value at `a`, and changes of such a value.
LARGE = {
    "string": (
        lambda: [b"SET", b"a", bytes(ATTACHED_BYTES + 1)],
        "APPEND K x; SETRANGE K N y; SETBIT K N 1",
    ),
    "list": (
        lambda: [b"RPUSH", b"a", *[bytes(ATTACHED_BYTES // 600)] * 700],
        "LPUSH K N; RPOP K 99; LSET K N x; LTRIM K 0 N",
    ),
    "set": (
        lambda: [b"SADD", b"a", *numbers(ATTACHED_ELEMENTS + 2)],
        "SADD K xN yN; SREM K N 1N; SPOP K 3",
    ),
    "hash": (
        lambda: [b"HSET", b"a", *numbers(2 * RELOADED_ELEMENTS + 8)],
        "HSET K xN N; HDEL K N; HPEXPIRE K 900 FIELDS 1 N; HPERSIST K FIELDS 1 N",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", LARGE)
@settings(max_examples=EXAMPLES // 20)
@given(SEEDS)
def test_large_values(kind: str, seed: int) -> None:
    pair, (creation, changes) = Pair(seed), LARGE[kind]
    lines = f"{changes}; {changes}; COPY K K REPLACE; RENAME K K; DEL K; SWAPDB 0 0".split(";")
    pair.call(creation())
    pair.run("COPY a b")
    pair.stored.save()
    assert bool(pair.stored.store.attachments) == (kind == "string")
    for _ in range(25):
        name, *words = pair.random.choice(lines).encode().split()
        number = b"%d" % pair.random.randrange(10)
        keys = (pair.random.choice((b"a", b"b")) if word == b"K" else word for word in words)
        pair.call([name, *[word.replace(b"N", number) for word in keys]])
        pair.interrupt()
    pair.finish()


def test_the_attachment_of_an_abandoned_checkpoint_is_written_again() -> None:
    pair = Pair()
    pair.call(LARGE["string"][0]())
    pair.stored.save(3)
    pair.stored.end_checkpoint()
    pair.finish()


def test_fields_expire_in_a_hash_that_was_saved_just_after_it_got_deadlines() -> None:
    pair = Pair()
    pair.run("HSET h a 1 b 2; HPEXPIRE h 1 FIELDS 1 a")
    pair.stored.save()
    pair.sweep()
    pair.finish()


@pytest.mark.slow
def test_the_cache_keeps_its_budget_and_used_memory_counts_all_keys() -> None:
    pairs = [Pair(cache_bytes=size) for size in (0, 20_000, 1 << 30)]
    for pair in pairs:
        budget = pair.stored.budget
        for key in range(200):
            pair.run(f"SET s{key} v{'v' * key} EX 9; HSET h{key} f {key}; GET s{key // 2}")
            assert budget.used_bytes <= budget.limit_bytes + 1_000  # the last command's key
    pairs[1].reopen()
    assert len({pair.stored.keyspace.used_bytes() for pair in pairs}) == 1


@pytest.mark.slow
@pytest.mark.parametrize("cache_bytes", [0, 1 << 20])
def test_a_power_loss_at_any_file_operation_leaves_the_state_at_a_checkpoint(
    cache_bytes: int,
) -> None:
    for operation in count():
        pair = Pair(operation, cache_bytes)
        stored = pair.stored
        pair.run("MSET a 1 b 2 c 3; RPUSH l x; SET t v EX 9; XADD x 1-1 f v")
        stored.save()
        stored.disk.crash_at = stored.disk.operations + operation
        with suppress(SimulatedCrash):
            pair.run("INCR a; RPUSH l y; HSET h f v")
            stored.save(0)
            pair.run("RPUSH l z; DEL b; PERSIST t; SWAPDB 0 1")
            stored.compact()
            stored.save()
            stored.compact()
            stored.save()
            break
        stored.restart()
        stored.check_files()
    assert operation > 20
