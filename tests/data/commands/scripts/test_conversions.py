"""Replies, arguments and results on both sides of the limits of their short paths."""

import pytest

from respkv.data.scripts.lua_values import PLAIN_BYTES_MAX, PORTION
from tests.data.commands.reference import Ours


@pytest.mark.parametrize("last", [b"v", b"v" * (PLAIN_BYTES_MAX + 1)], ids=["short", "long"])
@pytest.mark.parametrize("count", [1, PORTION // 2, PORTION // 2 + 1, PORTION + 1])
def test_a_script_relays_a_reply_unchanged(count: int, last: bytes) -> None:
    handlers = Ours(proves=False)
    names = [b"m%d" % number for number in range(count - 1)] + [last]
    handlers.call([b"HSET", b"h", *[word for name in names for word in (name, name)]])
    handlers.call([b"ZADD", b"z", *[word for name in names for word in (b"0.1", name)]])
    handlers.call([b"SADD", b"s", *names])
    for argv in (
        [b"HGETALL", b"h"],
        [b"HMGET", b"h", b"absent", *names],
        [b"SMEMBERS", b"s"],
        [b"SMISMEMBER", b"s", *names, b"absent"],
        [b"ZRANGE", b"z", b"0", b"-1", b"WITHSCORES"],
        [b"ZMSCORE", b"z", *names, b"absent"],
        [b"ZSCORE", b"z", last],
    ):
        script = [b"EVAL", b"return redis.call(KEYS[1], KEYS[2], unpack(ARGV))", b"2"]
        assert handlers.call(script + argv) == handlers.call(argv), argv[0]


def test_a_nested_result_ignores_metamethods(handlers: Ours) -> None:
    source = b"return {1, setmetatable({'a', false}, {__index = function() return 7 end}), 2.9}"
    expected = b"*3\r\n:1\r\n*2\r\n$1\r\na\r\n$-1\r\n:2\r\n"
    assert handlers.call([b"EVAL", source, b"0"]) == expected
