"""Commands answer as Valkey and Redis do, but entries of release 0.8.0 keep their effects and replies."""

import pytest

from respkv.base.entry import Entry
from respkv.base.semantics import ANSWER_SEMANTICS
from respkv.data.commands.generic.once import recaller
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import encode
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.commands.comparison import replies_test, sessions_test
from tests.data.commands.reference import VALKEY, split

LOWEST = -(1 << 63)
# By name: commands, and a part of the last one's reply in release 0.8.0.
CHANGES = {
    "a score": ("ZADD z 0.1 a; ZINCRBY z 0 a", b"0.10000000000000001"),
    "popped scores": ("ZADD z 0.1 a; ZPOPMIN z 2", b"0.10000000000000001"),
    "scores of a multi-pop": ("ZADD z 0.1 a; ZMPOP 1 z MIN", b"0.10000000000000001"),
    "an ID below a deleted one": (
        "XADD x 5-0 f v; XADD x 5-1 f v; XDEL x 5-1; XSETID x 5-0",
        b"OK",
    ),
    "the last sequence": (f"XADD x 1-{(1 << 64) - 1} f v; XADD x 1-* f v", b"too large"),
    "the lowest count": (f"RPUSH l a; LREM l {LOWEST} a", b":1"),
    "the lowest rank": (f"RPUSH l a; LPOS l a RANK {LOWEST}", b":0"),
    "an index beyond 32 bits": (f"RPUSH l a b; LSET l {LOWEST + 1} x", b"out of range"),
    "equally distant members": (
        "ZADD g 1 a 1 b 1 c 1 d 1 e 1 f 1 g; GEOSEARCH g FROMMEMBER a BYRADIUS 1 m COUNT 1",
        b"*1\r\n$1\r\na",
    ),
    "an infinite timeout": ("BLPOP l inf", b"is negative"),
    "a timeout beyond the clock": ("RPUSH l a; BLPOP l 9223372036854775", b"$1\r\na"),
    "a timeout that rounds to zero": ("RPUSH l a; BLPOP l -0.0001", b"is negative"),
    "a read beyond the clock": (f"XADD x 1 f v; XREAD BLOCK {-LOWEST - 1} STREAMS x 0", b"1-0"),
    "sorting an empty string": ('RPUSH l ""; SORT l STORE sorted', b":1"),
    "the range of a missing bitmap": ("BITCOUNT none 0 1 WORD", b":0"),
    "the start in a missing bitmap": ("BITPOS none 0 x", b":0"),
    "a negative cursor": ("SSCAN none -1", b"*0"),
    "a set without values": ("SADD s a; SSCAN s 0 NOVALUES", b"syntax error"),
    "keys without values": ("SCAN 0 NOVALUES COUNT 1", b"syntax error"),
    "a scanned score": ("ZADD z 0.1 a; ZSCAN z 0", b"0.10000000000000001"),
    "a small set": ("SADD s a; OBJECT ENCODING s", b"hashtable"),
    "a short list": ("RPUSH l a; OBJECT ENCODING l", b"quicklist"),
    "a small integer": ("INCR k; OBJECT REFCOUNT k", b"2147483647"),
}
CASES = {name: lines.replace("; ", "\n") for name, (lines, _) in CHANGES.items()}
test_replies = replies_test(CASES)

PAST_TIMES = """
    a: CONFIG SET notify-keyspace-events EA
    b: PSUBSCRIBE __keyevent@0__:*
    a: SET k v PXAT 1
    a: SET k v
    b<
    a: SET k w GET PXAT 1
    b<
    a: MSETEX 1 k v PXAT 1
    b<
    b<
    b<
    a: EXISTS k
    a: CONFIG SET notify-keyspace-events ""
    b: PING
    """
GEO_STORES = """
    a: GEOADD g 1 1 m
    a: CONFIG SET notify-keyspace-events EA
    b: PSUBSCRIBE __keyevent@0__:*
    a: GEORADIUS g 1 1 1 km STORE d
    b<
    a: EXPIRE d 100
    b<
    a: georadiusbymember g m 1 km STOREDIST d
    b<
    a: TTL d
    a: EVAL "return redis.call('geosearchstore', 'd', 'g', 'FROMMEMBER', 'm', 'BYRADIUS', 1, 'm')" 0
    b<
    a: GEORADIUS g 9 9 1 km STORE d
    b<
    a: GEORADIUS g 9 9 1 km STORE d
    a: CONFIG SET notify-keyspace-events ""
    b: PING
    """
test_events = sessions_test({"a past time": PAST_TIMES, "geo stores": GEO_STORES}, VALKEY)


@pytest.mark.parametrize("name", CHANGES)
def test_an_older_entry_stores_the_older_reply(name):
    keyspace, (lines, expected) = Keyspace(), CHANGES[name]
    *setup, last = map(split, lines.split("; "))
    call = [b"RESPKV.ONCE", b"client", b"1", *last]
    payload = b"".join(map(encode_command, [*setup, call]))
    apply_entry(keyspace, Entry(1, 1, 1_798_000_000_000, payload, semantics=ANSWER_SEMANTICS - 1))
    repeated = recaller(b"ERR no reply is stored")(keyspace, call)
    assert expected in encode(repeated, 2)


@pytest.mark.parametrize(
    ("semantics", "left"), [(ANSWER_SEMANTICS - 1, b"urgent"), (ANSWER_SEMANTICS, b"later")]
)
def test_a_woken_call_pops_from_its_first_key(semantics, left):
    keyspace, lines = Keyspace(), "BLPOP urgent later 0; MULTI; RPUSH later a; RPUSH urgent b; EXEC"
    payload = b"".join(encode_command(split(line)) for line in lines.split("; "))
    apply_entry(keyspace, Entry(1, 1, 1, payload, semantics=semantics))
    assert [key for key in (b"urgent", b"later") if keyspace.contains(key)] == [left]
