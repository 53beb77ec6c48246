"""Long random sequences of stream commands, compared with Valkey and with Redis 8.

RESPKV_EXAMPLES sets how many; a sequence stands for ten examples.
"""

import re
import time
from collections.abc import Iterator
from random import Random
from typing import Any

import hiredis
import pytest

from respkv.base.entry import Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.commands.comparison import EXAMPLES
from tests.data.commands.reference import REDIS_8, VALKEY, Argv, Ours

# (a|b) is a random choice, # a recent ID, and @ any ID.
COMMON = """
    XADD s NEXT a 1
    XADD s NEXT a 1
    XDEL s #
    XACK s (g|h) # # @
    XREADGROUP GROUP (g|h) (a|b|c) COUNT (1|3|150) (||NOACK) STREAMS s (>|>|>|#)
    XCLAIM s (g|h) (a|b|d) (0|900000|99999999999999) # # (|FORCE) (|JUSTID) (|RETRYCOUNT 4)
    XAUTOCLAIM s (g|h) (a|b|e) (0|900000|99999999999999) # COUNT (1|3) (|JUSTID)
    XGROUP (DELCONSUMER|CREATECONSUMER) s (g|h) (a|b|c|d|e)
    XPENDING s (g|h) (|- + 500|IDLE 900000 - + 5|- + 5 a)
    XINFO CONSUMERS s (g|h)
    XINFO STREAM s FULL COUNT 3
"""
TEMPLATES = {
    VALKEY: """
        XREAD (|COUNT 3) STREAMS s absent + +
        XINFO GROUPS s
        XTRIM s MINID @
        XGROUP SETID s (g|h) # (||ENTRIESREAD 3|ENTRIESREAD 500)
        """,
    REDIS_8: """
        XDELEX s POLICY IDS 2 # @
        XACKDEL s (g|h) POLICY IDS 3 # # @
        XNACK s (g|h) (SILENT|FAIL|FATAL) IDS 3 # # # (|FORCE) (||RETRYCOUNT 2)
        XREADGROUP GROUP (g|h) (a|b) COUNT (1|2|150) CLAIM (0|900000) (||NOACK) STREAMS s (>|>|#)
        XREADGROUP GROUP (g|h) (a|b) CLAIM (0|900000) STREAMS s >
        XTRIM s POLICY (MAXLEN|MINID) (@|~ @|~ @ LIMIT 120|~ @ LIMIT 5)
        XADD s POLICY (MAXLEN|MINID) (|~) @ NEXT a 1
        """,
}
# Where Redis 8 differs from Valkey, which respkv follows.
OWN_FIELDS = re.compile(rb"entries-read|nacked-count|idmp-.*|[ip]ids-.*")
LAG = re.compile(rb"\r\nlag\r\n(\S+)")


def sequence(rng: Random, kind: str) -> Iterator[Argv]:
    last = rng.choice([6, 6, 330])
    for number in range(1, last + 1):
        yield [b"XADD", b"s", b"%d" % number, b"a", b"1"]
    for group in (b"g", b"h"):
        yield [b"XGROUP", b"CREATE", b"s", group, b"%d" % rng.randrange(last)]
    templates = [line for line in (COMMON + TEMPLATES[kind]).splitlines() if line.strip()]
    for line in rng.choices(templates, k=100):
        line = line.replace("POLICY", "(|KEEPREF|DELREF|ACKED|ACKED)")
        last += "NEXT" in line
        ranges = {"NEXT": (last, last), "#": (last - 5, last + 1), "@": (0, last)}
        words = re.sub(r"\((.*?)\)", lambda found: rng.choice(found[1].split("|")), line).split()
        yield [b"%d" % rng.randint(*ranges[w]) if w in ranges else w.encode() for w in words]


def without_times(reply: Any, kind: str) -> Any:
    """Reduce each time to whether it is absent, a short idle time, or a timestamp."""
    if isinstance(reply, dict):
        return {
            name: min(value, 0) if name in (b"idle", b"inactive") else without_times(value, kind)
            for name, value in reply.items()
            if name != b"lag" and (kind == VALKEY or not OWN_FIELDS.fullmatch(name))
        }
    if isinstance(reply, list):
        items = [without_times(item, kind) for item in reply]
        if len(items) == 4 and isinstance(items[2], int):
            items[2] = min(items[2], 0)
        return items
    if isinstance(reply, int) and 10**12 < reply < 10**13:
        return "timestamp"
    return str(reply) if isinstance(reply, Exception) else reply


@pytest.mark.reference
@pytest.mark.parametrize("kind", TEMPLATES)
@pytest.mark.parametrize("seed", range(max(EXAMPLES // 10, 1)))
def test_replies_are_equal(seed: int, kind: str, request: pytest.FixtureRequest) -> None:
    reference, ours, reader = request.getfixturevalue(kind), Ours(), hiredis.Reader()
    ours.set_log_time(int(time.time() * 1000))
    for argv in sequence(Random(seed), kind):
        replies = ours.call(argv, 3), reference.call(argv, 3)
        reader.feed(b"".join(replies))
        assert without_times(reader.gets(), kind) == without_times(reader.gets(), kind), argv
        for lag, theirs in zip(*map(LAG.findall, replies), strict=True) if kind == VALKEY else ():
            # As in Redis 8, the lag of a group that has read none of the entries is their number.
            assert lag in (theirs, ours.call([b"XLEN", b"s"], 3).strip()), argv
    ours.check_replicas()


def test_entries_of_semantics_4_give_the_digest_of_release_0_2_0() -> None:
    keyspace = Keyspace()
    for entry in older_entries():
        apply_entry(keyspace, entry)
    assert (
        state_digest(keyspace).hex()
        == "becf51920f3e6109f73032d4d366658ddea97213be21bb0ff023a12c19b1a81f"
    )


def older_entries() -> Iterator[Entry]:
    """Yield a log with new options, but without the new commands, which that release never logs."""
    calls = [
        [b"s%d" % seed if word == b"s" else word for word in argv]
        for seed in range(20)
        for argv in sequence(Random(seed), (VALKEY, REDIS_8)[seed % 2])
        if argv[0] not in (b"XDELEX", b"XACKDEL", b"XNACK")
    ]
    calls.append(b"XADD new IDMP p i * a 1".split())
    for index, argv in enumerate(calls, start=1):
        yield Entry(1, index, 1_000 + index, encode_command(argv), semantics=4)
