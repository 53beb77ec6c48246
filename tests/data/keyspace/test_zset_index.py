"""The sorted set index, checked against sortedcontainers across many blocks."""

from math import inf
from random import Random

import pytest
from sortedcontainers import SortedList

from respkv.data.keyspace.types.zset_index import BLOCK_MAX, Entry, ScoreIndex

HIGHEST = b"\xff" * 20  # sorts after every member


def score_of(rng: Random, distinct: int) -> float:
    """Return one of `distinct` scores, which include the infinities."""
    if rng.random() < 0.01:
        return rng.choice((inf, -inf))
    return float(rng.randrange(distinct))


def check(order: ScoreIndex, entries: SortedList, rng: Random) -> None:
    """Check every query at some random positions and at both ends."""
    count = len(entries)
    assert order._count == count
    assert order.slice(0, count) == list(entries)
    for _ in range(20):
        start, stop = sorted((rng.randrange(count + 1), rng.randrange(count + 1)))
        assert order.slice(start, stop) == entries[start:stop]
        assert order.slice(start, stop, reverse=True) == entries[start:stop][::-1]
        score, member = entries[rng.randrange(count)]
        assert order.rank_of_member(score, member, False) == entries.index((score, member))
        for text in (member, member + b"-", b"", HIGHEST):
            below, through = entries.bisect_left((score, text)), entries.bisect((score, text))
            assert order.rank_of_member(score, text, past=False) == below
            assert order.rank_of_member(score, text, past=True) == through
    for score in (-inf, -0.5, 0.5, entries[count // 2][0], inf):
        assert order.rank_of_score(score, past=False) == entries.bisect_left((score, b""))
        assert order.rank_of_score(score, past=True) == entries.bisect((score, HIGHEST))


def update(order: ScoreIndex, entries: list[Entry]) -> None:
    order.update([score for score, _ in entries], [member for _, member in entries])


def order_of(entries: list[Entry]) -> ScoreIndex:
    order = ScoreIndex()
    update(order, entries)
    return order


@pytest.mark.slow
@pytest.mark.parametrize("distinct", [1, 7, 1 << 40])
def test_index_behaves_like_a_sorted_list(distinct: int) -> None:
    rng = Random(distinct)
    wanted = 70 * BLOCK_MAX
    members = [b"member:%06d" % number for number in range(wanted)]
    entries = SortedList((score_of(rng, distinct), member) for member in members[: wanted // 2])
    order = order_of(rng.sample(entries, len(entries)))
    check(order, entries, rng)
    added = [(score_of(rng, distinct), member) for member in members[wanted // 2 :]]
    third = len(added) // 3
    for entry in added[:third]:
        order.add(*entry)
    update(order, added[third : third + 100])
    update(order, added[third + 100 :])
    entries.update(added)
    check(order, entries, rng)
    copied, remaining = order.copy(), entries.copy()
    removed = set(rng.sample(entries, wanted // 4))
    for entry in removed:
        order.remove(*entry)
        entries.remove(entry)
    check(order, entries, rng)
    for _ in range(3):
        assert order.pop(0) == entries.pop(0)
        assert order.pop(-1) == entries.pop()
        rank = rng.randrange(len(entries))
        assert order.pop(rank) == entries.pop(rank)
        for width in (1, 10, 1_500):
            start = rng.randrange(len(entries) - width)
            members = [member for _, member in entries[start : start + width]]
            assert order.remove_slice(start, start + width) == members
            del entries[start : start + width]
        check(order, entries, rng)
    assert order.remove_slice(0, len(entries)) == [member for _, member in entries]
    assert order._count == 0
    assert order.slice(0, 10) == []
    assert order.rank_of_score(1.0, past=True) == order.rank_of_member(1.0, b"m", past=True) == 0
    order.add(2.0, b"again")
    assert order.slice(0, 1) == [(2.0, b"again")]
    check(copied, remaining, rng)


def test_blocks_that_are_emptied_one_by_one() -> None:
    order = order_of([(float(number), b"%d" % number) for number in range(3 * BLOCK_MAX)])
    for number in range(3 * BLOCK_MAX):
        assert (
            order.rank_of_member(3.0 * BLOCK_MAX - 1, b"%d" % (3 * BLOCK_MAX - 1), False)
            == order._count - 1
        )
        assert order.pop(0) == (float(number), b"%d" % number)
    assert order._count == 0


def test_freeing_in_slices_drops_everything() -> None:
    order = order_of([(float(number), b"%d" % number) for number in range(3 * BLOCK_MAX)])
    freed = 0
    while dropped := order.free_some(700):
        assert dropped <= 700
        freed += dropped
    assert freed == 3 * BLOCK_MAX
