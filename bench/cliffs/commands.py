"""The cases of the data commands, and the keys that they use.

The size is the number of elements in the value, or of bytes in a string. For a variadic command it
is also the number of arguments.
"""

from collections.abc import Iterator

from bench.cliffs.case import SIZES, Argv, Case, expand

# The lines that create each key, or each family of keys. `{each}` repeats a line for every element.
_FIXTURES = {
    "string": ["SET string {text}"],
    "string2": ["SET string2 {other_text}"],
    "zeros": ["SETRANGE zeros {n} x"],
    "list": ["RPUSH list {members}"],
    "numbers": ["RPUSH numbers {integers}"],
    "hash": ["HSET hash {fields}"],
    "expiring": ["HSETEX expiring EX 90000 FIELDS {n} {fields}"],
    "set": ["SADD set {members}"],
    "set2": ["SADD set2 {others}"],
    "intset": ["SADD intset {integers}"],
    "zset": ["ZADD zset {scored}"],
    "zset2": ["ZADD zset2 {others_scored}"],
    "lex": ["ZADD lex {tied}"],
    "geo": ["GEOADD geo {points}"],
    "hll": ["PFADD hll {members}"],
    "hll2": ["PFADD hll2 {others}"],
    "stream": ["XADD stream {each}-1 job resize attempt {each}", "XGROUP CREATE stream g 0"],
    "pending": [
        "XADD pending {each}-1 job resize attempt {each}",
        "XGROUP CREATE pending g 0",
        "XREADGROUP GROUP g c STREAMS pending >",
    ],
    "w:*": ["MSET {weights}"],
    "{sets}": ["SADD set:{each} m:0 m:{each}"],
    "{hlls}": ["PFADD hll:{each} a:{each} b:{each} c:{each}"],
}
_SMALL = SIZES[:2]
_KEYS = "MSET {key_values}"
_AREA = "BYRADIUS 200 km"


def fixtures_of(case: Case) -> list[str]:
    """Return the names of the keys that must exist before a case runs."""
    words = " ".join([case.line, *case.before]).replace("{dump:", "").split()
    return [name for name in _FIXTURES if name in words or name + "}" in words]


def fixture_commands(name: str, size: int) -> Iterator[Argv]:
    """Yield the commands that create a key."""
    for line in _FIXTURES[name]:
        if "{each}" in line:
            for number in range(1, size + 1):
                yield line.replace("{each}", str(number)).encode().split()
        else:
            yield expand(line, size)


def _plain(*lines: str) -> list[Case]:
    return [Case(line) for line in lines]


def _after(before: str, *lines: str) -> list[Case]:
    return [Case(line, tuple(before.split("; "))) for line in lines]


def _on_copy(key: str, *lines: str) -> list[Case]:
    """Return cases that each change a fresh copy of a key, named `new`."""
    before = (f"COPY {key} new REPLACE",)
    return [Case(line, before, title=line.replace(" new", f" {key}", 1)) for line in lines]


def _creating(*lines: str) -> list[Case]:
    return _after("DEL new", *lines)


_TYPES = ("string", "list", "hash", "set", "intset", "zset", "stream", "pending")

_STRINGS = [
    *_plain("GET string", "STRLEN string", "GETRANGE string 1 -2", "SUBSTR string 1 -2"),
    *_creating("SET new {text}", "SETNX new {text}", "SETEX new 900 {text}"),
    *_creating("PSETEX new 900000 {text}", "INCR new", "DECR new", "INCRBY new {n}"),
    *_creating("DECRBY new {n}", "INCRBYFLOAT new {n}.1"),
    *_on_copy("string", "APPEND new {text}", "SETRANGE new {half} {text}", "GETSET new {text}"),
    *_on_copy("string", "SET new x IFEQ {text}", "DELIFEQ new {text}"),
    *_on_copy("string", "DIGEST new", "DELEX new IFDNE 0123456789abcdef"),
    *_creating("INCREX new UBOUND {n} EX 900 ENX"),
    *_on_copy("string", "GETDEL new", "GETEX new EX 900"),
    Case("LCS string string2", sizes=_SMALL),  # quadratic
    Case("LCS string string2 IDX", sizes=_SMALL),
]
_BITMAPS = [
    *_plain("GETBIT string {n}", "BITCOUNT string", "BITPOS zeros 1", "BITFIELD_RO string {gets}"),
    *_creating("BITOP XOR new string string2", "BITOP NOT new string"),
    *_on_copy("string", "SETBIT new {n} 1", "BITFIELD new {increments}"),
]
_HYPERLOGLOGS = [
    *_creating("PFADD new {members}", "PFMERGE new hll hll2"),
    *_on_copy("hll", "PFADD new one", "PFADD new {others}", "PFCOUNT new", "PFDEBUG GETREG new"),
    Case("PFCOUNT hll hll2"),
    Case("PFCOUNT {hlls}", sizes=_SMALL),
    Case("PFMERGE new {hlls}", ("DEL new",), _SMALL),
    Case("PFSELFTEST", sizes=()),  # each server tests something else
]
_LISTS = [
    *_plain("LLEN list", "LINDEX list {half}", "LRANGE list 0 -1", "LSET list {half} m:0"),
    *_plain("LPOS list absent", "LPOS list m:1 RANK -1 COUNT 0", "RPOPLPUSH list list"),
    *_plain("LMOVE list list LEFT RIGHT", "BLMOVE list list LEFT RIGHT 1"),
    Case("BRPOPLPUSH list list 1"),
    *_after("LPUSH list x", "LPOP list", "BLPOP list 1", "BLPOP {missing} list 1"),
    *_after("RPUSH list x", "RPOP list", "BRPOP list 1", "LREM list 0 x"),
    *_creating("LPUSH new {members}", "RPUSH new {members}"),
    *_on_copy("list", "LPUSHX new {members}", "RPUSHX new {members}", "LPOP new {half}"),
    *_on_copy("list", "RPOP new {half}", "LMPOP 1 new LEFT COUNT {half}", "LTRIM new {half} -2"),
    *_on_copy("list", "BLMPOP 1 1 new RIGHT COUNT {half}", "LINSERT new BEFORE m:1 x"),
]
_FIELD_COMMANDS = (
    *("HEXPIRE new 9000", "HPEXPIRE new 9000000", "HEXPIREAT new 9000000000"),
    *("HPEXPIREAT new 9000000000000", "HTTL new", "HPTTL new", "HEXPIRETIME new"),
    *("HPEXPIRETIME new", "HPERSIST new", "HGETEX new EX 9000", "HGETDEL new"),
)
_HASHES = [
    *_plain("HGET hash m:1", "HEXISTS hash m:1", "HSTRLEN hash m:1", "HLEN hash", "HGETALL hash"),
    *_plain("HKEYS hash", "HVALS hash", "HMGET hash {members}", "HSETNX hash m:1 x"),
    *_plain("HRANDFIELD hash {half} WITHVALUES", "HRANDFIELD hash -{n}", "HSCAN hash 0 COUNT {n}"),
    *_after("HSET hash m:0 1", "HINCRBY hash m:0 1", "HINCRBYFLOAT hash m:0 0.1"),
    *_creating("HSET new {fields}", "HMSET new {fields}"),
    *_on_copy("hash", "HSET new {fields}", "HDEL new {others}"),
    *_creating("HSETEX new EX 90000 FIELDS {n} {fields}"),
    *_on_copy("expiring", *[line + " FIELDS {n} {members}" for line in _FIELD_COMMANDS]),
]
_SETS = [
    *_plain("SCARD set", "SISMEMBER set m:1", "SMISMEMBER set {others}", "SMEMBERS set"),
    *_plain("SMEMBERS intset", "SRANDMEMBER set {half}", "SRANDMEMBER set -{n}"),
    *_plain("SSCAN set 0 COUNT {n} MATCH *7", "SINTER set set2", "SINTERCARD 2 set set2"),
    *_plain("SUNION set set2", "SDIFF set set2"),
    Case("SUNION {sets}", sizes=_SMALL),
    *_creating("SADD new {members}", "SADD new {integers}", "SINTERSTORE new set set2"),
    *_creating("SUNIONSTORE new set set2", "SDIFFSTORE new set set2"),
    *_after("DEL new; SADD set x", "SMOVE set new x"),
    *_on_copy("set", "SREM new {others}", "SPOP new {half}"),
]
_SORTED_SETS = [
    *_plain("ZCARD zset", "ZSCORE zset m:1", "ZMSCORE zset {others}", "ZRANK zset m:{half}"),
    *_plain("ZREVRANK zset m:{half}", "ZCOUNT zset 1 {half}", "ZLEXCOUNT lex [m:1 [m:5"),
    *_plain("ZRANGE zset 0 -1", "ZRANGE zset 0 -1 WITHSCORES", "ZREVRANGE zset 0 -1"),
    *_plain("ZRANGEBYSCORE zset 1 +inf", "ZREVRANGEBYSCORE zset +inf 1 WITHSCORES"),
    *_plain("ZRANGEBYLEX lex [m:1 +", "ZREVRANGEBYLEX lex + [m:1", "ZSCAN zset 0 COUNT {n}"),
    *_plain("ZRANDMEMBER zset {half} WITHSCORES", "ZRANDMEMBER zset -{n}", "ZINCRBY zset 1 m:1"),
    *_plain("ZUNION 2 zset zset2 WITHSCORES", "ZINTER 2 zset zset2", "ZDIFF 2 zset zset2"),
    Case("ZINTERCARD 2 zset zset2"),
    *_after("ZADD zset -1 x", "ZPOPMIN zset", "BZPOPMIN zset 1"),
    *_after("ZADD zset inf x", "ZPOPMAX zset", "BZPOPMAX zset 1"),
    *_creating("ZADD new {scored}", "ZRANGESTORE new zset 0 -1", "ZDIFFSTORE new 2 zset zset2"),
    *_creating("ZUNIONSTORE new 2 zset zset2 WEIGHTS 1 2", "ZINTERSTORE new 2 zset zset2"),
    *_on_copy("zset", "ZADD new {others_scored}", "ZREM new {others}", "ZPOPMIN new {half}"),
    *_on_copy("zset", "ZPOPMAX new {half}", "ZMPOP 1 new MIN COUNT {half}"),
    *_on_copy("zset", "BZMPOP 1 1 new MAX COUNT {half}", "ZREMRANGEBYRANK new 1 {half}"),
    *_on_copy("zset", "ZREMRANGEBYSCORE new 1 {half}"),
    *_on_copy("lex", "ZREMRANGEBYLEX new [m:1 [m:5"),
]
_GEO = [
    *_plain("GEODIST geo m:1 m:2", "GEOPOS geo {members}", "GEOHASH geo {members}"),
    *_plain(f"GEOSEARCH geo FROMMEMBER m:1 {_AREA}", "GEORADIUS geo 13.7 52.5 30 km ASC"),
    Case("GEOSEARCH geo FROMLONLAT 13.7 52.5 BYBOX 60 60 km ASC COUNT 10"),
    Case("GEORADIUS_RO geo 13.7 52.5 30 km WITHCOORD WITHDIST"),
    *_plain("GEORADIUSBYMEMBER geo m:1 10 km", "GEORADIUSBYMEMBER_RO geo m:1 30 km DESC"),
    *_creating("GEOADD new {points}", f"GEOSEARCHSTORE new geo FROMMEMBER m:1 {_AREA}"),
]
_STREAMS = [
    *_plain("XLEN stream", "XRANGE stream - +", "XREVRANGE stream + -", "XREAD STREAMS stream 0"),
    *_plain("XINFO STREAM stream", "XINFO STREAM pending FULL COUNT 0", "XINFO GROUPS pending"),
    *_plain("XINFO CONSUMERS pending g", "XPENDING pending g", "XPENDING pending g - + {n}"),
    *_plain("XGROUP SETID stream g 0", "XSETID stream {n}-1"),
    *_plain("XREADGROUP GROUP g c STREAMS pending 0"),
    *_after("XGROUP DELCONSUMER stream g x", "XGROUP CREATECONSUMER stream g x"),
    *_after("XGROUP DESTROY stream x", "XGROUP CREATE stream x 0"),
    *_creating("XADD new * {fields}"),
    *_on_copy("stream", "XADD new MAXLEN ~ {n} * job resize attempt 1", "XDEL new {ids}"),
    *_on_copy("stream", "XTRIM new MAXLEN 1", "XREADGROUP GROUP g c STREAMS new >"),
    *_on_copy("pending", "XACK new g {ids}", "XCLAIM new g x 0 {ids}", "XGROUP DESTROY new g"),
    *_on_copy("pending", "XAUTOCLAIM new g x 0 0 COUNT {n}", "XGROUP DELCONSUMER new g c"),
    *_on_copy("pending", "XACKDEL new g IDS {n} {ids}", "XDELEX new DELREF IDS {n} {ids}"),
    *_on_copy("pending", "XNACK new g FAIL IDS {n} {ids}", "XTRIM new MAXLEN 1 DELREF"),
    *_on_copy("pending", "XREADGROUP GROUP g x CLAIM 0 STREAMS new >"),
    *_on_copy("stream", "XCFGSET new IDMP-MAXSIZE 5", "XIDMPRECORD new producer message 1-1"),
]
_GENERIC = [
    *_plain("TYPE list", "OBJECT ENCODING set", "OBJECT REFCOUNT set", "OBJECT IDLETIME set"),
    Case("OBJECT FREQ absent"),
    *_plain("TTL set", "PTTL set", "EXPIRETIME set", "PEXPIRETIME set", "EXPIRE set 9000"),
    *_plain("PEXPIRE set 9000000", "EXPIREAT set 9000000000", "PEXPIREAT set 9000000000000"),
    *_plain("PERSIST set", "SORT numbers", "SORT numbers LIMIT 0 10", "SORT_RO set ALPHA"),
    *_plain("SORT list BY w:* GET w:*", "SORT zset ALPHA DESC"),
    *_creating("SORT numbers STORE new"),
    *_on_copy("list", "RENAME new renamed"),
    *_after("DEL renamed; COPY list new REPLACE", "RENAMENX new renamed"),
    *_after("SELECT 1; FLUSHDB; SELECT 0; COPY list new REPLACE", "MOVE new 1"),
    *_plain(*[f"DUMP {key}" for key in _TYPES], *[f"MEMORY USAGE {key}" for key in _TYPES]),
    *_creating(*[f"COPY {key} new" for key in _TYPES]),
    *_creating(*[f"RESTORE new 0 {{dump:{key}}}" for key in _TYPES]),
    *_creating("RESTORE-ASKING new 0 {dump:string}"),
    *[case for key in _TYPES for case in _on_copy(key, "DEL new")],
]
# These come last, because they remove the keys of the other cases.
_DATABASES = [
    *_after("FLUSHALL SYNC", _KEYS, "MSETNX {key_values}", "MSETEX {n} {key_values} EX 900"),
    *_after(_KEYS, "MGET {keys}", "EXISTS {keys}", "TOUCH {keys}", "KEYS *", "KEYS k:*7"),
    *_after(_KEYS, "SCAN 0 COUNT {n}", "RANDOMKEY", "DBSIZE", "SWAPDB 0 1"),
    *_after(_KEYS, "DEL {keys}", "UNLINK {keys}", "FLUSHDB", "FLUSHALL"),
]

COMMANDS = [
    *(*_STRINGS, *_BITMAPS, *_HYPERLOGLOGS, *_LISTS, *_HASHES, *_SETS, *_SORTED_SETS),
    *(*_GEO, *_STREAMS, *_GENERIC, *_DATABASES),
]
