"""Commands that read only a part of a collection reply as if they had read all of it."""

from itertools import dropwhile, takewhile
from random import Random

import pytest

from respkv.data.commands.streams.ids import radix_nodes
from respkv.data.commands.table import resolve
from respkv.data.wire.reply import SteppedReply, encode
from tests.data.commands.reference import split
from tests.data.storage.pair import NOW_MS, Pair
from tests.harness.long_threshold import lowered_threshold

PAGE_LIMITS = (4, 400)


def paged_pair(seed: int = 0) -> Pair:
    return Pair(seed, 1 << 30, PAGE_LIMITS)


@pytest.mark.parametrize("seed", range(3))
def test_radix_tree_nodes_follow_appends_and_removals(seed: int) -> None:
    pair, random, ids = paged_pair(seed), Random(seed), [0]

    def text(entry_id: int) -> str:
        return "{}-{}".format(*divmod(entry_id, 1 << 64))

    for _ in range(70):
        for _ in range(random.randint(1, 4)):
            ids.append(ids[-1] + (random.randint(1, 200) << random.choice((0, 0, 8, 16, 64, 72))))
            pair.run(f"XADD k {text(ids[-1])} f {'v' * random.choice((1, 4_100, 4_100))}")
        pair.run(f"XDEL k {text(random.choice(ids))}; XTRIM k MAXLEN {random.randint(30, 200)}")
        if seed % 3 == 2 and len(ids) > 3 and random.random() < 0.1:
            pair.run(f"XDEL k {text(ids.pop())} {text(ids.pop())}")
            pair.run_as_redis_7(f"XSETID k {text(ids[-1])}")
        if random.random() < 0.6:
            reply = pair.call(split("XINFO STREAM k"))
            nodes = pair.stored.keyspace.database.get(b"k").nodes
            assert b"radix-tree-nodes\r\n:%d\r" % radix_nodes(nodes.firsts(0, nodes.count)) in reply


@pytest.mark.parametrize("scores", [2, 4, 300])
def test_a_lex_range_of_unequal_scores_is_the_first_run_of_members_within_it(scores: int) -> None:
    pair, random = paged_pair(), Random(scores)
    entries = sorted((random.randrange(scores), f"{number:03}") for number in range(400))
    members = [member for _, member in entries]
    pair.run("ZADD k " + " ".join(f"{score} {member}" for score, member in entries))
    for _ in range(60):
        low, high = (
            random.choice(("-", "+", *[kind + random.choice(members) for kind in "[(" * 3]))
            for _ in "lh"
        )
        above = {at for at in members if low != "+" and (at > low[1:] or low == "[" + at)}
        below = {at for at in members if high == "+" or at < high[1:] or high == "[" + at}
        offset, count = random.choice((0, 3, 90)), random.choice((-1, 0, 5, 99))
        for bounds, order, begins, goes_on in (
            (f"{low} {high}", members, above, below),
            (f"{high} {low} REV", members[::-1], below, above),
        ):
            rest = dropwhile((set(members) - begins).__contains__, order)
            run = [member.encode() for member in takewhile(goes_on.__contains__, rest)]
            run = run[offset:] if members[-1] in above and members[0] in below else []
            reply = pair.call(split(f"ZRANGE k {bounds} BYLEX LIMIT {offset} {count}"))
            assert reply == encode(run if count < 0 else run[:count], 2), bounds


@pytest.mark.parametrize(
    "line",
    [
        "ZRANDMEMBER k 40 WITHSCORES",
        "ZRANDMEMBER k -40",
        "ZRANGE k 100 140 WITHSCORES",
        "SORT_RO k BY nosort DESC LIMIT 100 40",
        "GEOSEARCH k FROMLONLAT 10 50 BYRADIUS 9 km COUNT 20 ANY WITHDIST",
        "GEOSEARCH k FROMLONLAT 10 50 BYRADIUS 9 km COUNT 999 ANY",
    ],
)
def test_a_partial_read_in_steps_ignores_later_writes(line: str) -> None:
    pair, argv = paged_pair(), split(line)
    pair.run("GEOADD k " + " ".join(f"10.{at:03} 50 {at}" for at in range(300)) + "; ZREM k none")
    pair.stored.budget.limit_bytes = 0
    keyspace, expected = pair.stored.keyspace, pair.call(argv)
    assert keyspace.database.get(b"k").is_paged()
    keyspace.context.read_picks = 0
    with lowered_threshold(True):
        reply = resolve(argv).handler(keyspace, argv)
    assert isinstance(reply, SteppedReply)
    pair.run("ZREMRANGEBYRANK k 10 90; ZADD k 1 new; ZPOPMAX k 30")
    assert encode(reply, 2) == expected


def test_xinfo_counts_the_idempotency_records_that_have_not_expired() -> None:
    pair = Pair()
    for number, producer in enumerate("abbbc"):
        pair.run(f"XADD k IDMP {producer} {number} * f v")
        pair.now_ms += 10_000
    pair.now_ms = NOW_MS + 115_000
    counts = b"pids-tracked\r\n:2\r\n$12\r\niids-tracked\r\n:3\r\n"
    assert counts in pair.call(split("XINFO STREAM k"))
    pair.run(f"XADD k REPLAYED IDMP b later {NOW_MS + 200_000}-0 f v")
    pair.run("XADD k IDMP b earlier * f v")
    pair.now_ms = NOW_MS + 250_000
    assert b"iids-tracked\r\n:1\r\n" in pair.call(split("XINFO STREAM k"))
