"""Huge counts for random picks, which run incrementally, and for pops."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from respkv.base.clock import SeededRng
from respkv.base.steps import finish
from respkv.data.commands.common.random_picks import pick, picks_from
from respkv.data.keyspace.types.zset import zset_of
from respkv.data.wire.reply import Pairs, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS
from tests.data.commands.comparison import comparable, shared
from tests.data.commands.reference import Argv, Ours, Reference, Served

COUNT = LONG_ITEMS + 1_500
NUMBERS = [b"%d" % number for number in range(COUNT)]
SCORED = [word for number in NUMBERS for word in (number, b"m" + number)]


@pytest.mark.slow
@shared
@given(
    st.integers(0, 1 << 62),
    st.one_of(st.integers(LONG_ITEMS, COUNT - 1), st.integers(-COUNT, -LONG_ITEMS)),
    st.booleans(),
)
def test_incremental_picks_equal_picks_without_yielding(
    seed: int, count: int, with_values: bool
) -> None:
    """A script may store its picks, so every version must pick the same elements."""
    zset = zset_of(NUMBERS.copy(), [float(number) for number in range(COUNT)])
    reply: Any = picks_from(SeededRng(seed), count, zset, with_values)
    assert isinstance(reply, SteppedReply)
    zset.remove_slice(0, 100, False)  # the picks must reflect the items at the time of the call
    found: Any = finish(reply.steps)
    expected = pick(SeededRng(seed), COUNT, count)
    if with_values:
        assert isinstance(found, Pairs)
        assert list(found.values) == expected
        found = found.items
    assert found == [b"%d" % position for position in expected]


def fill(server: Ours | Served | Reference) -> None:
    for argv in (
        [b"SADD", b"set", *NUMBERS],
        [b"HSET", b"hash", *SCORED],
        [b"ZADD", b"zset", *SCORED],
        [b"RPUSH", b"list", *NUMBERS],
    ):
        server.call(argv)


def members_in(reply: bytes) -> list[bytes]:
    """Return the bulk strings of an array."""
    return reply.split(b"\r\n")[2::2]


@pytest.mark.parametrize(
    ("argv", "count", "distinct"),
    [
        ("SRANDMEMBER set 20500", 20_500, True),
        ("SRANDMEMBER set -30000", 30_000, False),
        ("HRANDFIELD hash 20500", 20_500, True),
        ("HRANDFIELD hash -30000", 30_000, False),
        ("ZRANDMEMBER zset 20500", 20_500, True),
        ("ZRANDMEMBER zset -30000", 30_000, False),
    ],
)
def test_reply_has_the_requested_count(
    served: Served, argv: str, count: int, distinct: bool
) -> None:
    served.clear()
    fill(served)
    found = members_in(served.call(argv.encode().split()))
    assert len(found) == count
    assert len(set(found)) == count if distinct else COUNT // 2 < len(set(found)) < count
    numbers = [int(member.removeprefix(b"m")) for member in found]
    assert max(numbers) < COUNT
    assert numbers != sorted(numbers)


@pytest.mark.parametrize("resp", [2, 3])
def test_large_geo_searches_match_redis(reference: Reference, served: Served, resp: int) -> None:
    places = [
        word
        for number in range(12_000)
        for word in (b"%d.5" % (number * 7 % 340 - 170), b"%d.25" % (number * 11 % 160 - 80), b"p%d" % number)
    ]  # fmt: skip
    for server in (reference, served):
        server.clear()
        server.call([b"GEOADD", b"places", *places])
    for options in (
        "BYRADIUS 20000 km", "BYRADIUS 9000 km WITHDIST WITHHASH WITHCOORD",
        "BYBOX 30000 9000 km ASC WITHDIST", "BYBOX 30000 9000 km DESC COUNT 9000",
        "BYRADIUS 20000 km COUNT 3 ASC", "BYRADIUS 20000 km COUNT 6000 ANY",
    ):  # fmt: skip
        argv = b"GEOSEARCH places FROMLONLAT 1.7 2.3".split() + options.encode().split()
        ours, theirs = served.call(argv, resp), reference.call(argv, resp)
        if b"COUNT" in argv and b"ANY" not in argv:
            # The order of members at equal distance is unspecified.
            assert ours.count(b"\r\n") == theirs.count(b"\r\n")
        else:
            assert comparable(argv, ours, resp) == comparable(argv, theirs, resp), options


@pytest.mark.slow
@pytest.mark.parametrize("resp", [2, 3])
def test_fields_and_members_come_with_their_values_and_scores(served: Served, resp: int) -> None:
    served.clear()
    fill(served)
    for argv in (b"HRANDFIELD hash 20500 WITHVALUES", b"ZRANDMEMBER zset -20500 WITHSCORES"):
        reply = served.call(argv.split(), resp)
        words = [word for word in reply.split(b"\r\n") if word[:1] not in (b"*", b"$", b"")]
        pairs = list(zip(words[::2], words[1::2], strict=True))
        assert len(pairs) == 20_500
        for one, other in pairs:
            number, member = (one, other) if argv[:1] == b"H" else (other.strip(b","), one)
            assert member == b"m" + number


@pytest.mark.parametrize(
    "argv",
    [
        "ZPOPMIN zset 20500", "ZPOPMAX zset 20500", "ZPOPMIN zset 100000", "LPOP list 20500",
        "RPOP list 100000", "ZMPOP 2 none zset MAX COUNT 100000", "LMPOP 1 list RIGHT COUNT 20500",
    ],
)  # fmt: skip
def test_large_pops_match_redis(reference: Reference, served: Served, argv: str) -> None:
    calls: list[Argv] = [argv.encode().split(), [b"ZCARD", b"zset"], [b"LLEN", b"list"]]
    for resp in (2, 3):
        for server in (reference, served):
            server.clear()
            fill(server)
        for call in calls:
            assert served.call(call, resp) == reference.call(call, resp)
