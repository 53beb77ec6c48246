"""A checkpoint saves large values as they were at its start, in small steps, while they change."""

import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from respkv.base.errors import CommandError
from respkv.base.steps import finish
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paging import rearrange_feed
from respkv.data.keyspace.snapshots.checkpoints import KeyspaceCheckpoint, opening_checkpoint
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.storage.volume import FileSet, Volume
from tests.data.keyspace.test_shared_strings import MIB, VALUE, run

COUNT = 17_000  # just enough for pages
# The commands that fill a value, with {n} counting up; and those that change it, with {n} random.
WORKLOADS = {
    "hash": ("HSET k f{n} v{n}", "HSET k f{n} new; HDEL k f{n}; HSET k g{n} v"),
    "deadlines": (
        "HSETEX k EX 1{n} FIELDS 1 f{n} v",
        "HEXPIRE k 9{n} FIELDS 1 f{n}; HPERSIST k FIELDS 1 f{n}; HDEL k f{n}; HSET k g{n} v",
    ),
    "set": ("SADD k m{n}", "SPOP k 3; SREM k m{n}; SADD k x{n}"),
    "zset": ("ZADD k {n} m{n}", "ZINCRBY k 7 m{n}; ZPOPMIN k 2; ZREM k m{n}; ZADD k 1 x{n}"),
    "list": (
        "RPUSH k {n}",
        "LPOP k 9; RPOP k; RPUSH k a; LPUSH k b; LSET k {n} c; LREM k 1 {n}; LINSERT k AFTER {n} d",
    ),
    "loose list": ("RPUSH k {n:0200}", "LTRIM k 3 -4; RPUSH k a; LSET k {n} c"),
    "stream": ("XADD k {n}-1 f v", "XADD k * f w; XDEL k {n}-1; XTRIM k MAXLEN 16950"),
    "producers": ("XADD k IDMP p{few} m{n} * f v", "XADD k IDMP p{few} x{n} * f v"),
    "pending": (
        "XADD k {n}-1 f v; XADD k {n}-2 f v; XGROUP CREATE k g 0; "
        "XREADGROUP GROUP g c{few} STREAMS k >; XACK k g {n}-2",
        "XACK k g {n}-1; XCLAIM k g d 0 {n}-1 {n}-2 FORCE; XNACK k g FAIL IDS 1 {n}-1; XADD k * f v; "
        "XGROUP SETID k g {n}; XREADGROUP GROUP g e COUNT 3 STREAMS k >; "
        "XGROUP DELCONSUMER k g c{n}; XREADGROUP GROUP g c{few} COUNT 2 STREAMS k 0",
    ),
    "long string": ("SETRANGE k {n}000 x", "SETRANGE k {n}001 y; APPEND k z"),
    "medium hashes": (
        "HSET k{some} a{n} v b{n} v c{n} v d{n} v e{n} v",
        "HSET k{some} a{n} w; HDEL k{some} b{n}; DEL k{few}",
    ),
}


@pytest.fixture
def keyspace(tmp_path: Path) -> Iterator[Keyspace]:
    volume = Volume(RealFileSystem(), str(tmp_path))
    yield Keyspace(2, Backing(FileSet(volume, 0), CacheBudget(4 * MIB)))
    volume.close_all()


def call(keyspace: Keyspace, line: str, n: int = 0) -> None:
    with suppress(CommandError):
        run(keyspace, line.format(n=n, few=n % 200, some=n % 20).encode().split())


def save(keyspace: Keyspace, between_steps: Callable[[], object]) -> int:
    """Take a checkpoint and check its content; return the bytes of its largest step."""
    expected, largest = state_digest(keyspace), 0
    with closing(KeyspaceCheckpoint(keyspace)) as checkpoint:
        between_steps()
        for step in checkpoint.writing("saved"):
            if isinstance(step, int):
                largest = max(largest, step)
                between_steps()
            else:
                step()
    assert state_digest(reopen(keyspace)) == expected
    return largest


def reopen(keyspace: Keyspace) -> Keyspace:
    return finish(opening_checkpoint(keyspace.backing.another(), "saved"))


@pytest.mark.slow
@pytest.mark.parametrize("name", WORKLOADS)
def test_checkpoint_has_the_value_from_its_start(keyspace: Keyspace, name: str) -> None:
    fills, changes = [each.split(";") for each in WORKLOADS[name]]
    for n in range(COUNT):
        for line in fills:
            call(keyspace, line, n)
    assert keyspace.used_bytes() > 5 * COUNT
    random = Random(1)

    def change(times: int = 5) -> None:
        for _ in range(times if keyspace.database.size() == 1 else 100):
            call(keyspace, random.choice(changes), random.randrange(COUNT))

    def delete() -> None:
        for line in ("XGROUP DESTROY k g", "DEL k", "FLUSHALL"):
            call(keyspace, line)
        keyspace.free_some(100 * COUNT)

    with closing(KeyspaceCheckpoint(keyspace)):  # abandoned
        change(20)
    assert save(keyspace, change) < MIB // 2
    save(keyspace, delete)
    assert not keyspace.free_some(100 * COUNT)
    assert keyspace.local.lazy_free.pending() == 0


@pytest.mark.slow
def test_hash_may_be_emptied_and_refilled_during_a_checkpoint(keyspace: Keyspace) -> None:
    fields = [b"%d" % n for n in range(COUNT)]
    run(keyspace, *[[b"HSET", b"k", field, b"v" + field] for field in fields])
    Random(1).shuffle(fields)
    changes = [[b"HSET", b"k", *fields], [b"HDEL", b"k", *fields[1:]]]
    save(keyspace, lambda: changes and run(keyspace, changes.pop()))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["hash", "zset", "loose list", "stream", "long string"])
def test_first_write_after_the_start_does_not_copy_the_value(keyspace: Keyspace, name: str) -> None:
    fill = WORKLOADS[name][0]
    for n in range(COUNT):
        call(keyspace, fill, n)
    with closing(KeyspaceCheckpoint(keyspace)):
        assert peak_bytes(lambda: call(keyspace, fill, COUNT)) < max(
            8 * COUNT, keyspace.used_bytes() // 10
        )


@pytest.mark.slow
def test_checkpoint_has_the_feed_and_the_requests_from_its_start(keyspace: Keyspace) -> None:
    keyspace.feed.name, keyspace.feed.keep = b"feed", 5_000
    numbers = iter(range(1, 1 << 30))

    def change() -> None:
        n = next(numbers)
        keyspace.feed.append(n, 0, b"set", b"+" * 200)
        for client, ticket in [(b"c%d" % (n * 7 % 300), b"%d" % n), (b"pipeline", b"1.%d" % n)]:
            with suppress(CommandError):
                keyspace.requests.find(client, ticket, n)
                keyspace.requests.store(n, n, n, n, keyspace.context.semantics)
        if n % 100 == 0:
            keyspace.requests.forget_oldest(n)

    for _ in range(5_000):
        change()
    keyspace.backing.budget.paged_elements = 1_000
    rearrange_feed(keyspace.feed, keyspace.backing.subtables)
    assert peak_bytes(lambda: KeyspaceCheckpoint(keyspace).close()) < MIB // 2
    assert save(keyspace, change) < MIB // 2


@pytest.mark.slow
@pytest.mark.parametrize(
    "lines",
    [
        [[b"SET", b"k", VALUE]],
        [[b"SET", b"k", VALUE * 5]],
        [[b"SET", b"k", VALUE * 2], [b"SETBIT", b"k", b"9", b"0"]],
        [
            [b"RPUSH", b"k", b"a", VALUE, b"b"],
            b"SORT k BY no".split() + [b"GET", b"#"] * 5 + [b"STORE", b"k"],
        ],
    ],
)
def test_copies_do_not_multiply_memory_after_a_restart(
    keyspace: Keyspace, lines: list[list[bytes]]
) -> None:
    run(keyspace, *lines, *[[b"COPY", b"k", b"k%d" % n] for n in range(20)])
    assert save(keyspace, lambda: None) < MIB // 2
    assert peak_bytes(lambda: reopen(keyspace)) < 16 * MIB


def test_copies_of_a_string_are_evicted_a_few_at_a_time(keyspace: Keyspace) -> None:
    run(keyspace, [b"SET", b"k", VALUE], *[[b"COPY", b"k", b"k%d" % n] for n in range(60)])
    table, budget = keyspace.tables()[0], keyspace.backing.budget
    for _ in range(30):
        before = table.live_bytes
        run(keyspace)
        assert table.live_bytes - before < 12 * MIB
    assert budget.used_bytes <= budget.limit_bytes == 4 * MIB


def peak_bytes(work: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_a_checkpoint_can_be_replaced_while_it_is_being_opened(keyspace):
    keyspace.backing.budget.paged_elements = 8
    call(keyspace, "HSETEX h EX 100 FIELDS 1 f v")
    call(keyspace, "RPUSH k" + " x" * 20)
    save(keyspace, lambda: None)
    expected = state_digest(keyspace)
    opening = opening_checkpoint(keyspace.backing.another(), "saved")
    next(opening)
    call(keyspace, "DEL k")
    save(keyspace, lambda: None)
    assert state_digest(finish(opening)) == expected
