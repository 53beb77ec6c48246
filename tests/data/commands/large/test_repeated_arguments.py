"""Repeated keys and client-chosen stream IDs cost no more than other arguments."""

import random
from itertools import chain
from time import thread_time
from timeit import timeit

import pytest

from respkv.data.commands.table import resolve
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.streamed_reply import StreamedReply, encode_or_begin
from tests.data.keyspace.test_shared_strings import run
from tests.harness.long_threshold import lowered_threshold

SCORES = [0.1, 0.7, -0.3, 1e300, 1.7e308, float("inf"), float("-inf"), 3.0, -7.0, 2.0**53, 0.0]
NAMES = 6
MEMBERS = 5_000


def answer(keyspace: Keyspace, *argv: bytes) -> bytes:
    """Return the complete encoded reply to one command."""
    keyspace.begin_entry(1, keyspace.context.index + 1, 1)
    keyspace.context.enter(WRITING)
    encoded = encode_or_begin(resolve(list(argv)).handler(keyspace, list(argv)), 2)
    keyspace.context.enter(READING)
    if not isinstance(encoded, StreamedReply):
        return encoded
    parts: list[bytes] = []
    while (part := encoded.next_part()) is not None:
        parts.append(part)
    return b"".join(parts)


@pytest.mark.parametrize("incrementally", [False, True])
@pytest.mark.parametrize("seed", range(30))
def test_repeated_key_gives_the_same_result_as_a_copy_of_the_key(
    seed: int, incrementally: bool
) -> None:
    rng = random.Random(seed)
    keyspace = Keyspace()
    weights = {
        b"a": repr(rng.choice([1.0, -0.5])).encode(),
        b"b": repr(rng.choice([1.0, 3.0])).encode(),
    }
    for key, count in ((b"a", 5), (b"b", 7)):  # with equal sizes, their order would be unspecified
        members = rng.sample(range(9), count)
        scored = [(repr(rng.choice(SCORES)).encode(), b"%d" % member) for member in members]
        run(keyspace, [b"ZADD", key, *chain.from_iterable(scored)])
        run(keyspace, [b"SADD", b"s" + key, *[member for _, member in scored]])
        for kind in (key, b"s" + key):
            run(keyspace, *[[b"COPY", kind, b"%b%d" % (kind, n)] for n in range(NAMES)])
    repeated = [rng.choice([b"a", b"b"]) for _ in range(NAMES)]
    copies = [b"%b%d" % (key, number) for number, key in enumerate(repeated)]
    options = [b"WEIGHTS", *[weights[key] for key in repeated]]
    options += [b"AGGREGATE", rng.choice([b"SUM", b"MIN", b"MAX"])]
    count = b"%d" % NAMES

    def all_answers(keys: list[bytes]) -> list[bytes]:
        sets = [b"s" + key for key in keys]
        found = [
            answer(keyspace, b"ZUNION", count, *keys, *options, b"WITHSCORES"),
            answer(keyspace, b"ZINTER", count, *keys, *options, b"WITHSCORES"),
            answer(keyspace, b"ZDIFF", count, *keys, b"WITHSCORES"),
            answer(keyspace, b"ZINTERCARD", count, *keys),
            answer(keyspace, b"SINTERCARD", count, *sets),
        ]
        found += [answer(keyspace, name, *sets) for name in (b"SUNION", b"SINTER", b"SDIFF")]
        for name in (b"ZUNIONSTORE", b"ZINTERSTORE"):
            found.append(answer(keyspace, name, b"d", count, *keys, *options))
            found.append(answer(keyspace, b"ZRANGE", b"d", b"0", b"-1", b"WITHSCORES"))
        for name in (b"SUNIONSTORE", b"SINTERSTORE", b"SDIFFSTORE"):
            found.append(answer(keyspace, name, b"d", *sets))
            found.append(answer(keyspace, b"SMEMBERS", b"d"))
        return found

    with lowered_threshold(incrementally):
        assert all_answers(repeated) == all_answers(copies)


@pytest.mark.parametrize("incrementally", [False, True])
def test_repeated_stream_appears_repeatedly_in_the_reply(incrementally: bool) -> None:
    keyspace = Keyspace()
    run(keyspace, *[[b"XADD", b"x", b"1-%d" % number, b"f", b"v"] for number in range(1, 6)])
    run(keyspace, [b"XADD", b"y", b"1-1", b"f", b"v"])

    def shown(*ids: bytes) -> bytes:
        keys = [b"y" if each == b"0-1" else b"x" for each in ids]
        return answer(keyspace, b"XREAD", b"STREAMS", *keys, *ids)

    with lowered_threshold(incrementally):
        one, other, third = shown(b"0-0"), shown(b"1-2"), shown(b"0-1")
        several = shown(b"0-0", b"1-2", b"0-0", b"0-1", b"1-2", b"0-0")
    expected = [one, other, one, third, other, one]
    assert several == b"*6\r\n" + b"".join([each.removeprefix(b"*1\r\n") for each in expected])


def seconds_of(keyspace: Keyspace, argv: list[bytes]) -> float:
    """Return a command's CPU time; `timeit` excludes garbage collection caused by other tests."""
    return timeit(lambda: run(keyspace, argv), timer=thread_time, number=1)


@pytest.mark.parametrize(
    "words",
    [
        b"SINTERSTORE d",
        b"SUNIONSTORE d",
        b"SDIFFSTORE d other",
        b"ZINTERSTORE d 40",
        b"ZUNIONSTORE d 40",
        b"ZDIFFSTORE d 41 other",
    ],
)
def test_repeated_key_takes_less_time_than_copies_of_the_key(words: bytes) -> None:
    keyspace = Keyspace()
    members = [b"%d" % number for number in range(MEMBERS)]
    run(keyspace, [b"SADD", b"k", *members], [b"SADD", b"other", *[b"-" + m for m in members]])
    copies = [b"k%d" % number for number in range(40)]
    run(keyspace, *[[b"COPY", b"k", copy] for copy in copies])

    def seconds(keys: list[bytes]) -> float:
        return seconds_of(keyspace, [*words.split(), *keys])

    # It takes a millisecond, so one interrupt could outweigh a single run.
    assert min(seconds([b"k"] * 40) for _ in range(5)) < seconds(copies) / 2


@pytest.mark.slow
def test_ids_with_the_same_hash_are_delivered_as_fast_as_others() -> None:
    """Python hashes an integer modulo 2^61 - 1."""

    def seconds(ids: list[int]) -> float:
        keyspace = run(Keyspace(), [b"XGROUP", b"CREATE", b"x", b"g", b"0", b"MKSTREAM"])
        shown = [b"%d-%d" % (each >> 64, each & (1 << 64) - 1) for each in ids]
        run(keyspace, *[[b"XADD", b"x", each, b"f", b"v"] for each in shown])
        return seconds_of(keyspace, [b"XREADGROUP", b"GROUP", b"g", b"c", b"STREAMS", b"x", b">"])

    numbers = range(1, 10_001)
    colliding = seconds([(1 << 64) + number * ((1 << 61) - 1) for number in numbers])
    assert colliding < 8 * seconds([(1 << 64) + number for number in numbers])
