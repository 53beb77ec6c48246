"""Hash field expiry compared with Valkey and Redis: replies, events, payloads and redis-py."""

import hiredis
import pytest
import redis
from hypothesis import strategies as st

from respkv.data.keyspace.rdb.payload import body_bytes, seal, version_of
from respkv.data.keyspace.type_table.table import dump_value, load_value
from tests.data.commands.comparison import replies_test, sequences_test, sessions_test
from tests.data.commands.reference import REDIS_8, VALKEY, Ours, split
from tests.harness.process import ServerProcess

CASES = {
    "field deadlines": """
        HSET h a 1 b 2 c 3
        HEXPIREAT h 4000000000 FIELDS 3 a b none
        HPEXPIREAT h 4000000000600 GT FIELDS 2 a c
        HEXPIRETIME h FIELDS 4 a b c none
        HINCRBY h a 1
        HSET h b 5
        COPY h copy
        HPEXPIRETIME copy FIELDS 2 a b
        HEXPIRE h 100000 NX FIELDS 2 a b
        HPEXPIRE h 900000000 XX LT FIELDS 3 a b c
        HPERSIST h FIELDS 4 a b b none
        HTTL h FIELDS 2 a none
        HPTTL none FIELDS 1 a
        OBJECT ENCODING h
        HPEXPIREAT h 9223372036854775807 FIELDS 1 a
        HPEXPIRETIME h FIELDS 1 a
        HEXPIRE h 0 FIELDS 4 a a b c
        EXISTS h
    """,
    "writing and reading fields with deadlines": """
        HSETEX h XX FIELDS 1 a 1
        HSETEX h NX FNX EXAT 4000000000 FIELDS 2 a 1 b 2
        HSETEX h FNX FIELDS 2 a 1 c 3
        HSETEX h FXX KEEPTTL FIELDS 1 a 7
        HSETEX h FIELDS 1 b 8
        HEXPIRETIME h FIELDS 2 a b
        HGETEX h PERSIST FIELDS 2 a none
        HGETEX h PXAT 1 FIELDS 2 a a
        HSCAN h 0 NOVALUES MATCH b
        HGETDEL h FIELDS 3 a b b
        HSETEX h EX 0 FIELDS 1 a 1
        EXISTS h
    """,
    "invalid field commands": """
        SET s v
        HEXPIRE s x FIELDS 1 a
        HEXPIRE s 1 FIELDS 1 a
        HEXPIRE h -1 FIELDS 1 a
        HEXPIRE h 1 FIELDS 0 a
        HEXPIRE h 1 FIELDS 1 a b
        HEXPIRE h 1 NX XX FIELDS 2 a
        HEXPIREAT h 9223372036854776 FIELDS 1 a
        HTTL s FIELDS 2 a
        HPERSIST s FIELDS 2 a
        HGETEX s EX x FIELDS 1 a
        HGETEX h EX FIELDS 1 a
        HGETEX h EX 5 PERSIST FIELDS 1 a
        HSETEX h FNX FXX FIELDS 1 a 1
        HSETEX h FIELDS 2 a 1
    """,
}
REDIS_CASES = {
    "options after the fields": """
        HSETEX h FIELDS 2 a 1 FIELDS 2 EXAT 4000000000
        HGETEX h FIELDS 1 a PERSIST
        HEXPIREAT h 5000000000 FIELDS 2 a FIELDS NX
        HEXPIRETIME h FIELDS 2 a FIELDS
    """
}
EVENTS = """
    a: CONFIG SET notify-keyspace-events KAn
    b: SUBSCRIBE __keyspace@0__:h
    a: HSETEX h EX 1000 FIELDS 3 a 1 b 2 c 3
    a: HPERSIST h FIELDS 1 a
    a: HGETEX h PERSIST FIELDS 1 a
    a: HGETEX h EX 1000 FIELDS 1 a
    a: HEXPIRE h 0 FIELDS 1 a
    a: HGETDEL h FIELDS 1 b
    a: HSETEX h EX 0 FIELDS 1 c 1
    a: CONFIG SET notify-keyspace-events ""
"""

test_replies = replies_test(CASES, VALKEY)
test_spelling_of_redis = replies_test(REDIS_CASES, REDIS_8)
test_events = sessions_test({"field events": EVENTS + "b<\n" * 11 + "b: PING"}, VALKEY)

_LINES = [
    "HSETEX h {set} PXAT {at} FIELDS 2 {f} 1 {g} 2",
    "HSETEX h {set} KEEPTTL FIELDS 1 {f} 3",
    "HPEXPIREAT h {at} {expire} FIELDS 2 {f} {g}",
    "HGETEX h PXAT {at} FIELDS 2 {f} {g}",
    "HGETDEL h FIELDS 2 {f} {g}",
    "HPERSIST h FIELDS 2 {f} {g}",
    "HPEXPIRETIME h FIELDS 3 a b c",
    "HSET h {f} 4",
    "HINCRBY h {f} 1",
    "HGETALL h",
]
_calls = st.builds(
    lambda line, **words: split(line.format(**words)),
    st.sampled_from(_LINES),
    f=st.sampled_from("abc"),
    g=st.sampled_from("abc"),
    at=st.sampled_from([1, 4_000_000_000_000, 5_000_000_000_000]),
    set=st.sampled_from(["", "NX", "XX", "FNX", "FXX"]),
    expire=st.sampled_from(["", "NX", "XX", "GT", "LT"]),
)
test_sequences = sequences_test(st.lists(_calls, max_size=30), VALKEY)


def bulk(reply: bytes) -> bytes:
    reader = hiredis.Reader()
    reader.feed(reply)
    return reader.gets()


@pytest.mark.reference
@pytest.mark.parametrize("kind", [VALKEY, REDIS_8])
@pytest.mark.parametrize("value", ["7", "x" * 100], ids=["listpack", "table"])
def test_payloads_keep_deadlines_in_both_directions(
    kind: str, value: str, handlers: Ours, request: pytest.FixtureRequest
) -> None:
    server = request.getfixturevalue(kind)
    server.call(split(f"HSET h a 1 b {value} c 3"))
    server.call(split("HPEXPIREAT h 4000000000123 FIELDS 1 a"))
    server.call(split("HPEXPIREAT h 70368744177663 FIELDS 1 b"))
    reads = [split("HMGET h a b c"), split("HPEXPIRETIME h FIELDS 3 a b c")]
    expected, theirs = server.call_all(reads), bulk(server.call([b"DUMP", b"h"]))
    version = version_of(theirs)
    for size in range(1, body_bytes(theirs)):
        truncated = seal(theirs[:size], version)
        assert handlers.call([b"RESTORE", b"h", b"0", truncated]) == b"-ERR Bad data format\r\n"
    handlers.call([b"RESTORE", b"h", b"0", theirs])
    assert list(map(handlers.call, reads)) == expected
    ours = bulk(handlers.call([b"DUMP", b"h"]))
    if kind == REDIS_8:
        ours = seal(dump_value(load_value(ours, -1, version_of(ours)), version), version)
    assert server.call([b"RESTORE", b"h", b"0", ours, b"REPLACE"]) == b"+OK\r\n"
    assert server.call_all(reads) == expected


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.recent_redis_py
def test_methods_of_redis_py(shared_server: ServerProcess, protocol: int) -> None:
    with redis.Redis(port=shared_server.port, protocol=protocol) as client:
        assert client.hsetex("fields", mapping={"a": 1, "b": 2}, ex=5_000) == 1
        assert client.hexpire("fields", 6_000, "a", "none", gt=True) == [1, -2]
        assert client.hpexpire("fields", 1, "a", nx=True) == [0]
        assert 5_000 < client.httl("fields", "a")[0] <= 6_000
        assert 4_000_000 < client.hpttl("fields", "b")[0] <= 5_000_000
        assert client.hexpireat("fields", 4_000_000_000, "a") == [1]
        assert client.hpexpireat("fields", 5_000_000_000_000, "b") == [1]
        assert client.hexpiretime("fields", "a", "b") == [4_000_000_000, 5_000_000_000]
        assert client.hpersist("fields", "a") == [1]
        assert client.hgetex("fields", "b", persist=True) == [b"2"]
        assert client.hpexpiretime("fields", "a", "b") == [-1, -1]
        script = "return redis.call('HEXPIRE', KEYS[1], 900, 'FIELDS', 1, 'a')"
        assert client.eval(script, 1, "fields") == [1]
        assert list(client.hscan_iter("fields", no_values=True)) == [b"a", b"b"]
        assert client.hgetdel("fields", "a", "b") == [b"1", b"2"]
