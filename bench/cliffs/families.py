"""The data sets and rows of the cost table of collections.

Rows run in their order, on what the earlier ones have left. In a row, `;` separates commands, and a
leading `once` marks one that cannot be repeated. These are replaced in each call:

    {n} {half}      the size, and half of it      {at} {other}  random numbers below the size
    {new}           an unused number              {end}         {at} + 9
    {up} {down}     count from 0, and from {half} {place}       a longitude and a latitude
    {value} {job}   64 and 200 bytes              {key} {field} {at} divided by 1,000; the remainder
"""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from random import Random

VALUE, JOB = "v" * 64, "j" * 200
ELEMENTS_PER_COMMAND = 500
Fill = Callable[[int], Iterable[str]]


@dataclass(frozen=True)
class Family:
    """Rows that share their data. The usual sizes are an object, cached pages, and beyond the cache."""

    name: str
    fills: list[Fill]
    text: str  # the rows, separated by `|` or newlines
    sizes: tuple[int, ...] = (3_000, 30_000, 300_000)
    cache: str = "32mb"  # empty for the default
    calls: int = 0  # if set, a row's cost is the mean of so many calls, which includes evictions

    def rows(self) -> list[str]:
        """Return the rows."""
        return [row.strip() for row in re.split(r"[|\n]", self.text) if row.strip()]


def place(rng: Random, size: int) -> str:
    """Return a random place, in an area that gives each size the same density."""
    side = size**0.5 / 100
    return f"{rng.uniform(0, side):.5f} {rng.uniform(0, side):.5f}"


def _elements(head: str, element: str, count: int = 0, stride: int = 1) -> Fill:
    """In `element`, {0} is its number, {1} a scattered one, and {2} a place."""

    def fill(size: int) -> Iterator[str]:
        numbers, rng = range(0, (count or size) * stride, stride), Random(1)
        for first in range(0, len(numbers), ELEMENTS_PER_COMMAND):
            words = [
                element.format(at, at * 7919 % size, "{2}" in element and place(rng, size))
                for at in numbers[first : first + ELEMENTS_PER_COMMAND]
            ]
            yield " ".join([head, *words])

    return fill


def _copies(one_in: int) -> Fill:
    return lambda size: (f"COPY k k{number}" for number in range(size // one_in))


def _half_read_stream(size: int) -> Iterator[str]:
    yield from (f"XADD k {at}-1 f {VALUE}" for at in range(size))
    yield "XGROUP CREATE k g 0"
    yield from (
        f"XREADGROUP GROUP g c{at % 10} COUNT 500 STREAMS k >" for at in range(size // 1000)
    )


_HASH = _elements("HSET k", "f{0} " + VALUE)
_SET = _elements("SADD k", "m{0}")
_ZSET = _elements("ZADD k", "{0} m{0}")
_OPERANDS = {"small": 100, "s19k": 19_000, "s21k": 21_000}  # long work pauses from 20,000 elements
_SETS = [_SET, *[_elements(f"SADD {key}", "m{0}", n, 13) for key, n in _OPERANDS.items()]]
_ZSETS = [_ZSET, *[_elements(f"ZADD {key}", "1 m{0}", n, 13) for key, n in _OPERANDS.items()]]
_HASHES = [_elements("HSET k", "f{0} " + VALUE, 1_000), _copies(1_000)]
_FEEDS = [_elements("ZADD k", "{0} 1{0:017}", 800), _copies(1)]
_FEED_ROWS = """ZADD k{at} {new} 1{new:017}; ZREMRANGEBYRANK k{at} 0 -801
    ZREVRANGEBYSCORE k{at} +inf -inf WITHSCORES LIMIT 0 20"""
_ANY_KEY = """
    MEMORY USAGE k | OBJECT ENCODING k | EXPIRE k 90000; PERSIST k | RENAME k o; RENAME o k
    WATCH k; UNWATCH | COPY k o; DEL o | DUMP k | once DEL k"""

FAMILIES = [
    Family("feeds", _FEEDS, _FEED_ROWS, (2_000,), "", 6_000),
    Family("feeds-128mb", _FEEDS, _FEED_ROWS, (2_000,), "128mb", 6_000),
    Family("many-feeds", _FEEDS, _FEED_ROWS, (50_000,), "128mb", 10_000),
    Family("whole-set", [_SET], "SMEMBERS k | SUNIONSTORE o k; DEL o", (30_000,), ""),
    Family("huge-set", _SETS, "SINTER k s19k | SINTER k s21k", (1_000_000,), ""),
    Family("list", [_elements("RPUSH k", "{0}" + JOB)], """
        LLEN k | LINDEX k -1 | LINDEX k {at} | SORT k BY nosort LIMIT 0 10
        LRANGE k 0 99 | LRANGE k -100 -1 | LRANGE k {at} {end} | LRANGE k 0 -1
        LPOS k 5{job} | LPOS k none MAXLEN 1000 | LPOS k none | LREM k 1 none
        LPUSH k x; LREM k 1 x | RPUSH k x; LREM k -1 x | LINSERT k AFTER 5{job} x; LREM k 1 x
        LSET k 0 {job} | LSET k {at} {job} | LPUSH k {job}; RPOP k | LPUSH k {job}; BRPOP k 1
        LMOVE k k RIGHT LEFT | Lua RPOPLPUSH k k | LMPOP 1 k LEFT COUNT 2; RPUSH k {job} {job}
        LPUSH k {job}; LTRIM k 0 {n} | once LTRIM k 0 {half}""" + _ANY_KEY),
    Family("hash", [_HASH], """
        HLEN k | HGET k f7 | HGET k f{at} | HGET k no{at} | Lua HGET k f{at} | HMGET k f{at} f{other}
        HEXISTS k f{at} | HSTRLEN k f{at} | HRANDFIELD k | HRANDFIELD k 100 WITHVALUES
        HSCAN k {at} COUNT 100 | HGETALL k | HKEYS k | HSET k f{at} {value} | Lua HSET k f{at} {value}
        HSETNX k f{new} {value} | HINCRBY k c 1 | HINCRBYFLOAT k d 0.5
        HDEL k f{at}; HSET k f{at} {value} | once HEXPIRE k 90000 FIELDS 1 f1""" + _ANY_KEY),
    Family("hash-ttl", [_HASH, _elements("HEXPIRE k 90000 FIELDS 500", "f{0}")], """
        HLEN k | HGET k f{at} | HTTL k FIELDS 1 f{at} | HRANDFIELD k | HSCAN k {at} COUNT 100
        HEXPIRE k 99000 FIELDS 1 f{at} | HGETEX k EX 99000 FIELDS 1 f{at} | HPERSIST k FIELDS 1 f{at}
        HSETEX k EX 99000 FIELDS 1 f{new} {value} | HDEL k f{up}
        HPEXPIRE k 1 FIELDS 1 f{at}; HRANDFIELD k"""),
    Family("wide-hash", [lambda size: (f"HSET k f{at} {'w' * (size // 10)}" for at in range(100))],
        "HEXISTS k f7 | HSTRLEN k f7 | HKEYS k | once HDEL k f0 | once HDEL k f1"),
    Family("set", _SETS, """
        SCARD k | SISMEMBER k m{at} | SISMEMBER k no{at} | SMISMEMBER k m{at} m{other}
        SRANDMEMBER k | SRANDMEMBER k 100 | SRANDMEMBER k -19000 | SRANDMEMBER k -21000
        SSCAN k {at} COUNT 100 | SINTER k small | SINTER k s19k | SINTER k s21k | SINTERCARD 2 k s21k
        SINTERCARD 2 k s21k LIMIT 10 | SDIFF small k | SDIFF s21k k | SMEMBERS k
        SINTERSTORE o small k | SUNIONSTORE o k small; DEL o | SADD k m{new} | Lua SADD k m{new}
        SADD k m{at} | SREM k m{at}; SADD k m{at} | SMOVE k p m{at}; SMOVE p k m{at}
        SPOP k; SADD k m{new} | once SPOP k 1000""" + _ANY_KEY),
    Family("zset", _ZSETS, """
        ZCARD k | ZSCORE k m{at} | ZMSCORE k m{at} m{other} | ZRANK k m{at} | ZREVRANK k m{at}
        ZCOUNT k {at} +inf | ZRANDMEMBER k | ZSCAN k {at} COUNT 100 | SORT k BY nosort LIMIT 0 10
        ZREVRANGE k 0 99 WITHSCORES | ZRANGE k {at} {end} | ZRANGE k 0 20999 | ZRANGE k 0 -1
        ZRANGEBYSCORE k -inf +inf LIMIT 0 1 | Lua ZRANGEBYSCORE k -inf +inf LIMIT 0 1
        ZRANGEBYSCORE k {at} +inf LIMIT 0 100 | ZRANGEBYSCORE k -inf +inf LIMIT {at} 10
        ZINTER 2 k small | ZINTER 2 k s21k | ZDIFF 2 small k | ZINTERSTORE o 2 k small
        ZRANGESTORE o k 5 9 BYSCORE; EXPIRE o 900
        ZRANGESTORE o k 0 99 | ZUNIONSTORE o 2 k small; DEL o | ZADD k {new} m{new}
        ZADD k {other} m{at} | ZINCRBY k 1 m{at} | Lua ZINCRBY k 1 m{at} | ZREM k m{at}; ZADD k {at} m{at}
        ZPOPMIN k; ZADD k {new} m{new} | ZPOPMAX k; ZADD k {new} m{new} | BZPOPMIN k 1; ZADD k {new} m{new}
        ZREMRANGEBYRANK k 0 0; ZADD k {new} m{new} | ZREMRANGEBYSCORE k -inf -1
        once ZPOPMIN k 1000 | once ZREMRANGEBYSCORE k -inf {half}""" + _ANY_KEY),
    Family("lex", [_elements("ZADD k", "0 m{0}")], """
        ZRANGEBYLEX k [m{at} + LIMIT 0 10 | ZREVRANGEBYLEX k [m{at} - LIMIT 0 10
        ZLEXCOUNT k [m{at} + | ZREMRANGEBYLEX k [m{at} [m{at}; ZADD k 0 m{at}"""),
    Family("geo", [_elements("GEOADD k", "{2} m{0}")], """
        GEOPOS k m{at} | GEODIST k m{at} m{other} | GEOSEARCH k FROMLONLAT {place} BYRADIUS 3 km ASC COUNT 10
        GEOSEARCH k FROMLONLAT {place} BYRADIUS 2000 km COUNT 10 ANY | GEOADD k {place} m{at}"""),
    Family("stream", [_half_read_stream], """
        XLEN k | XRANGE k {at} + COUNT 10 | XREVRANGE k + - COUNT 1 | XREAD COUNT 100 STREAMS k {at}
        XINFO STREAM k | XINFO STREAM k FULL | XINFO GROUPS k | XINFO CONSUMERS k g
        XPENDING k g | XPENDING k g - + 10 | XPENDING k g - + 10 c2
        XPENDING k g IDLE 9000000 - + 10 | XPENDING k g IDLE 9000000 - + 10 c2
        XREADGROUP GROUP g c2 COUNT 10 STREAMS k 0 | XREADGROUP GROUP g c1 COUNT 1 STREAMS k >
        XAUTOCLAIM k g c1 9000000 0 COUNT 10 | XAUTOCLAIM k g c1 0 {up}0 COUNT 10
        XCLAIM k g c2 0 {down}-1 | XACK k g {down}-1 | XDEL k {at}-1 | XTRIM k MINID {up}
        XADD k * f {value} | Lua XADD k * f {value} | XADD k MAXLEN ~ {n} * f {value}
        XADD k MAXLEN {n} * f {value} | XGROUP CREATE k o 0; XGROUP DESTROY k o
        once XGROUP DELCONSUMER k g c1 | once XTRIM k MAXLEN {half}""" + _ANY_KEY),
    Family("string", [lambda size: ["SET k " + "s" * 20 * size]], """
        GETBIT k {at}00 | GETRANGE k {at}0 {end}0 | SETBIT k {at}00 1 | SETRANGE k {at}0 {value}
        BITFIELD k INCRBY u8 {at}00 1 | APPEND k {value} | BITCOUNT k {at}0 {end}0 | BITCOUNT k | GET k"""),
    Family("leaderboard", [_elements("ZADD k", "{1} m{0}")],
        "ZINCRBY k 500 m{at}; ZREVRANK k m{at}; ZREVRANGE k 0 9 WITHSCORES", calls=2_000),
    Family("schedule", [_elements("ZADD k", "{0} {0}" + JOB)],
        "ZADD k {at} {new}{job}; ZRANGEBYSCORE k -inf +inf LIMIT 0 1; ZPOPMIN k", calls=2_000),
    Family("unacked", [_ZSET, _elements("HSET h", "m{0} " + JOB)],
        "MULTI; ZADD k {new} m{new}; HSET h m{new} {job}; EXEC; MULTI; ZREM k m{up}; HDEL h m{up}; EXEC",
        calls=2_000),
    Family("completed", [_ZSET],
        "ZADD k {new} m{new}; ZREVRANGE k {n} -1; ZREMRANGEBYRANK k 0 -{n}", calls=2_000),
    Family("seen", [_elements("SADD k", "{0:040}")], "SADD k {new:040}; SADD k {at:040}", calls=2_000),
    Family("hashes", _HASHES, """HSET k{key} f{field} {value}; HGET k{key} f7
        HSET k{key} f{field} {value}; HGETALL k{key}""", calls=600),
]  # fmt: skip
