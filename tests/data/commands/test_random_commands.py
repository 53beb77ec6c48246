"""Random command sequences give the same replies and final state as on redis-server.

To run more and new examples:
`RESPKV_EXAMPLES=5000 pytest --hypothesis-profile search tests/data/commands/test_random_commands.py`
"""

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from respkv.base.errors import NotAFloat
from respkv.data.commands.common import long_double
from respkv.data.commands.common.glob import matcher
from tests.data.commands.comparison import call, shared
from tests.data.commands.reference import Argv, Ours, Reference, Served

keys = st.sampled_from([b"a", b"b", b"c", b""])
integers = st.one_of(
    st.integers(-12, 12),
    st.sampled_from([2**63 - 1, 2**63, -(2**63), -(2**63) - 1, 2**62, 10**18, 2**31]),
).map(lambda number: b"%d" % number)
numbers = st.one_of(
    integers, st.sampled_from([b"1.5", b"-0.1", b"3.0e3", b"x", b"", b"007", b"1e40"])
)
values = st.one_of(numbers, st.binary(max_size=12))
# Timestamps far in the past or future, so that the time at which each server runs is irrelevant.
times = st.sampled_from(
    [b"9999999999999", b"9999999999", b"1", b"0", b"-5", b"99999999999999", b"x"]
)
words = [b"NX", b"XX", b"GT", b"LT", b"GET", b"KEEPTTL", b"PERSIST", b"REPLACE", b"LEN", b"IDX"]
options = st.lists(
    st.one_of(
        st.sampled_from(words).map(lambda word: [word]),
        st.tuples(st.sampled_from([b"EXAT", b"PXAT"]), times).map(list),
        st.tuples(st.sampled_from([b"DB"]), st.sampled_from([b"0", b"1", b"16"])).map(list),
    ),
    max_size=2,
).map(lambda parts: [word for part in parts for word in part])


def with_options(name: str, *arguments: st.SearchStrategy[bytes]) -> st.SearchStrategy[Argv]:
    """Return a strategy for calls of a command with valid and invalid options."""
    return st.tuples(call(name, *arguments), options).map(lambda parts: parts[0] + parts[1])


databases = st.sampled_from([b"0", b"1", b"2"])
commands = st.one_of(
    with_options("SET", keys, values),
    with_options("GETEX", keys),
    with_options("COPY", keys, keys),
    with_options("PEXPIREAT", keys, times),
    with_options("EXPIREAT", keys, times),
    with_options("LCS", keys, keys),
    call("MSET", keys, values, keys, values),
    call("MSETNX", keys, values, keys, values),
    call("MGET", keys, keys),
    call("SETNX", keys, values),
    call("GETSET", keys, values),
    call("APPEND", keys, values),
    call("INCRBY", keys, numbers),
    call("DECRBY", keys, numbers),
    call("INCRBYFLOAT", keys, numbers),
    call("SETRANGE", keys, st.integers(-2, 30).map(lambda number: b"%d" % number), values),
    call("GETRANGE", keys, integers, integers),
    call("RENAME", keys, keys),
    call("RENAMENX", keys, keys),
    call("MOVE", keys, databases),
    call("SWAPDB", databases, databases),
    call("SELECT", databases),
    call("DEL", keys, keys),
    *[
        call(name, keys)
        for name in ("GET GETDEL INCR DECR STRLEN EXISTS TYPE TTL PTTL EXPIRETIME "
                     "PEXPIRETIME PERSIST UNLINK TOUCH").split()
    ],
    call("FLUSHDB"),
)  # fmt: skip


@pytest.mark.parametrize("through", ["handlers", "server"])
@shared
@given(st.lists(commands, max_size=40), st.sampled_from([2, 3]))
def test_sequences_of_commands(
    reference: Reference, served: Served, through: str, sequence: list[Argv], resp: int
) -> None:
    reference.clear()
    served.clear()
    ours = Ours() if through == "handlers" else served
    for argv in sequence:
        size = 6 if argv[0] in (b"PTTL", b"TTL") else None
        expected = [each[:size] for each in reference.replies(argv, resp)]
        assert ours.call(argv, resp)[:size] in expected, argv
    for db in (b"0", b"1", b"2"):
        assert ours.call([b"SELECT", db], resp) == reference.call([b"SELECT", db], resp)
        for key in (b"a", b"b", b"c", b""):
            for name in (b"GET", b"PEXPIRETIME"):
                assert ours.call([name, key], resp) == reference.call([name, key], resp)


glob_parts = st.sampled_from(
    [b"*", b"**", b"?", b"a", b"b", b"[ab]", b"[^a]", b"[a-c]", b"[c-a]", b"[", b"]", b"^", b"-"]
    + [b"\\", b"\\*", b"[\\]]", b"[a-]", b"[]", b"[^]", b"[\x80-a]", b"\xff", b"\n", b"[^", b"[\\"]
)
glob_texts = [b"a", b"b", b"ab", b"abc", b"aab", b"[", b"]", b"*", b"\\", b"a]", b"-", b"^", b"\n"]
glob_texts += [b"\xff", b"\x80b", b"a\nb", b"cba", b"aaaaab", b"a-]", b"?", b"b]c", b""]


@shared
@given(st.lists(glob_parts, max_size=7).map(b"".join))
def test_globs_match_what_redis_matches(reference: Reference, pattern: bytes) -> None:
    reference.call([b"MSET", *[part for text in glob_texts for part in (text, b"v")]])
    expected = sorted(_bulks(reference.call([b"KEYS", pattern])))
    if pattern != b"*":
        matches = matcher(pattern)
        assert sorted([text for text in glob_texts if matches(text)]) == expected


def _bulks(reply: bytes) -> list[bytes]:
    """Return the items of an array of bulk strings."""
    items: list[bytes] = []
    at = reply.index(b"\r\n") + 2
    while at < len(reply):
        end = reply.index(b"\r\n", at)
        size = int(reply[at + 1 : end])
        items.append(reply[end + 2 : end + 2 + size])
        at = end + 4 + size
    return items


floats = st.one_of(
    st.floats(allow_nan=False).map(lambda number: repr(number).encode()),
    st.decimals(allow_nan=False, allow_infinity=False).map(lambda number: str(number).encode()),
    st.from_regex(rb"[+-]?[0-9]{0,25}\.?[0-9]{0,25}(e[+-]?[0-9]{1,4})?", fullmatch=True),
    st.from_regex(rb"-?0x[0-9a-f]{0,20}\.?[0-9a-f]{0,5}(p[+-]?[0-9]{1,5})?", fullmatch=True),
)


@shared
@given(floats, floats)
def test_float_sums_are_those_of_a_long_double(
    reference: Reference, one: bytes, other: bytes
) -> None:
    reference.call([b"SET", b"k", one])
    ours = Ours()
    ours.call([b"SET", b"k", one])
    argv = [b"INCRBYFLOAT", b"k", other]
    assert ours.call(argv) == reference.call(argv)


@pytest.mark.parametrize(
    ("start", "digit", "count"),
    [
        (b"1e", b"9", 5_000),
        (b"0x1p", b"9", 5_000),
        (b"1e", b"9", 6),  # computing this power would take megabytes
        (b"0x1p", b"9", 8),
        (b"0.", b"0", 5_000),
    ],
)
def test_a_float_text_costs_no_more_than_its_length(start: bytes, digit: bytes, count: int) -> None:
    text = start + digit * count + b"1"
    tracemalloc.start()
    try:
        with pytest.raises(NotAFloat):
            long_double.parse(text)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 20_000 + 20 * len(text)
