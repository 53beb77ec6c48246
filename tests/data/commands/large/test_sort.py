"""Incremental SORT gives the usual order, and a point-in-time result under concurrent writes."""

import contextlib
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.errors import CommandError
from respkv.base.steps import finish
from respkv.data.commands.common.incremental_sort import sort_incrementally
from respkv.data.commands.table import resolve
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS
from tests.data.commands.reference import Argv

COUNT = LONG_ITEMS + 1_000


@pytest.mark.slow
@settings(deadline=None, max_examples=15)
@given(
    st.sampled_from([0, 1, 100, 5_000, 30_000]),
    st.sampled_from([1, 2, 30, 4_000, 1 << 40]),
    st.booleans(),
    st.booleans(),
    st.integers(),
    st.integers(0, 30_000),
    st.integers(0, 30_000),
)
def test_incremental_sort_is_a_stable_sort(
    count: int, distinct: int, descending: bool, ties: bool, seed: int, first: int, end: int
) -> None:
    rng = random.Random(seed)
    keys = [float(rng.randrange(distinct)) for _ in range(count)]
    others = [b"%d" % rng.randrange(100) for _ in range(count)] if ties else None
    expected = list(range(count))
    if others is not None:
        expected.sort(key=others.__getitem__, reverse=descending)
    expected.sort(key=keys.__getitem__, reverse=descending)
    first, end = min(first, end, count), min(max(first, end), count)
    found = finish(sort_incrementally(list(range(count)), keys, others, descending, (first, end)))
    assert found[first:end] == expected[first:end]
    assert sorted(found) == list(range(count))


def test_badly_sampled_keys_are_still_sorted_incrementally() -> None:
    keys = [0.0] * 100_000 + [float(number) for number in range(20_000)]
    steps = sort_incrementally(list(range(len(keys))), keys, None, False, (0, len(keys)))
    assert sum(1 for _ in steps) > 120


class Database:
    """A keyspace with a long list and its weights, on which a SORT can be in progress."""

    def __init__(self) -> None:
        self.keyspace = Keyspace(2)
        self._index = 0
        numbers = [b"%d" % (number * 7_919 % COUNT) for number in range(COUNT)]
        self.write([b"RPUSH", b"l", *numbers])
        for number in numbers:
            self.write([b"SET", b"w" + number, b"%d" % (int(number) % 1_000)])

    def write(self, argv: Argv) -> None:
        self._index += 1
        keyspace = self.keyspace
        keyspace.begin_entry(1, self._index, self._index)
        keyspace.context.enter(WRITING)
        with contextlib.suppress(CommandError):
            resolve(argv).handler(keyspace, argv)
        keyspace.context.enter(READING)

    def read(self, argv: Argv) -> object:
        self.keyspace.context.leader_ms = self.keyspace.now_ms
        self.keyspace.select(0)
        return resolve(argv).handler(self.keyspace, argv)


WRITES: list[Argv] = [
    [b"SET", b"w77", b"-5"],
    [b"APPEND", b"w78", b"9"],
    [b"DEL", b"w79"],
    [b"SET", b"w80", b"7", b"PX", b"1"],
    [b"PEXPIREAT", b"w81", b"1"],
    [b"SWAPDB", b"0", b"1"],
    [b"FLUSHALL"],
    [b"LPUSH", b"l", b"78"],
    [b"LSET", b"l", b"5", b"80"],
    [b"DEL", b"l"],
    [b"SET", b"l", b"x"],
]


@pytest.mark.slow
@settings(deadline=None, max_examples=4)
@given(
    st.sampled_from(
        [
            b"SORT l BY w* GET # GET w*",
            b"SORT l BY w* DESC LIMIT 50 60",
            b"SORT l BY nosort GET w*",
            b"SORT l GET w* GET w*",
        ]
    ),
    st.dictionaries(st.integers(0, 150), st.sampled_from(WRITES), max_size=5),
)
def test_pattern_lookups_see_one_point_in_time_under_concurrent_writes(
    line: bytes, writes: dict[int, Argv]
) -> None:
    database = Database()
    argv = line.split()
    reply = database.read(argv)
    assert isinstance(reply, SteppedReply)
    states: list[object] = [run_to_completion(database, argv)]
    step = 0
    try:
        while True:
            next(reply.steps)
            if step in writes:
                database.write(writes[step])
                states.append(run_to_completion(database, argv))
            step += 1
    except StopIteration as end:
        found: object = end.value
    except CommandError as error:
        found = error.text
    assert found in states


@pytest.mark.slow
@pytest.mark.parametrize(
    "line", [b"SORT l BY w* LIMIT 50 3 GET w*", b"SCAN 0 COUNT 100000 TYPE list", b"KEYS w7?"]
)
def test_steps_use_the_database_of_the_call_even_if_another_is_selected(line: bytes) -> None:
    database = Database()
    database.write(b"SET w77 expired PX 1".split())
    for _ in range(3):
        database.write(b"SET time passes".split())
    argv = line.split()
    expected = run_to_completion(database, argv)
    reply = database.read(argv)
    assert isinstance(reply, SteppedReply)
    database.keyspace.select(1)
    assert reply.finish() == expected


@pytest.mark.slow
def test_write_before_the_first_step_does_not_mix_two_states() -> None:
    database = Database()
    argv = b"SORT l BY nosort GET w*".split()
    before = run_to_completion(database, argv)
    first = database.read(b"LINDEX l 0".split())
    reply = database.read(argv)
    assert isinstance(reply, SteppedReply)
    database.write(b"LPUSH l new".split())
    database.write([b"SET", b"w%b" % first, b"never first in the list with this"])
    assert reply.finish() in (before, run_to_completion(database, argv))


def run_to_completion(database: Database, argv: Argv) -> object:
    """Run the command to completion on the current state, and return its reply or error text."""
    try:
        reply = database.read(argv)
    except CommandError as error:
        return error.text
    if isinstance(reply, SteppedReply):
        reply = reply.finish()
    return reply.text if isinstance(reply, CommandError) else reply


@pytest.mark.slow
def test_non_numeric_element_fails_as_in_a_short_list() -> None:
    database = Database()
    for bad in (b"x", b"1e999"):
        database.write([b"RPUSH", b"l", bad])
        database.write([b"RPUSH", b"short", bad])
        assert run_to_completion(database, [b"SORT", b"l"]) == run_to_completion(
            database, [b"SORT", b"short"]
        )
