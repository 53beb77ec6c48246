"""How the client treats each command. A test compares these names with the server's table.

Importing that table would slow the start of every application, and a user may not be permitted to
run COMMAND.
"""

from collections.abc import Sequence
from enum import Enum, auto
from itertools import takewhile
from typing import Any, Final

# Writes with keys
WRITES: Final = frozenset(
    """
    APPEND BITFIELD BITOP COPY DECR DECRBY DEL DELEX DELIFEQ EVAL EVALSHA EXPIRE EXPIREAT FCALL
    GEOADD GEORADIUS GEORADIUSBYMEMBER GEOSEARCHSTORE GETDEL GETEX GETSET HDEL HEXPIRE HEXPIREAT
    HGETDEL HGETEX HINCRBY HINCRBYFLOAT HMSET HPERSIST HPEXPIRE HPEXPIREAT HSET HSETEX HSETNX
    INCR INCRBY INCRBYFLOAT INCREX LINSERT LMOVE LMPOP LPOP LPUSH LPUSHX LREM LSET LTRIM MOVE
    MSET MSETEX MSETNX PERSIST PEXPIRE PEXPIREAT PFADD PFDEBUG PFMERGE PSETEX RENAME RENAMENX
    RESTORE RESTORE-ASKING RPOP RPOPLPUSH RPUSH RPUSHX SADD SDIFFSTORE SET SETBIT SETEX SETNX
    SETRANGE SINTERSTORE SMOVE SORT SPOP SREM SUNIONSTORE UNLINK XACK XACKDEL XADD XAUTOCLAIM
    XCFGSET XCLAIM XDEL XDELEX XGROUP|CREATE XGROUP|CREATECONSUMER XGROUP|DELCONSUMER
    XGROUP|DESTROY XGROUP|SETID XIDMPRECORD XNACK XREADGROUP XSETID XTRIM ZADD ZDIFFSTORE
    ZINCRBY ZINTERSTORE ZMPOP ZPOPMAX ZPOPMIN ZRANGESTORE ZREM ZREMRANGEBYLEX ZREMRANGEBYRANK
    ZREMRANGEBYSCORE ZUNIONSTORE
    """.split()
)
# In cluster mode, these have no single partition that could keep their reply.
KEYLESS_WRITES: Final = frozenset(
    """
    FLUSHALL FLUSHDB FUNCTION|DELETE FUNCTION|FLUSH FUNCTION|LOAD FUNCTION|RESTORE SWAPDB
    """.split()
)
# Reads with keys
READS: Final = frozenset(
    """
    BITCOUNT BITFIELD_RO BITPOS CLUSTERSCAN DIGEST DUMP EVALSHA_RO EVAL_RO EXISTS EXPIRETIME
    FCALL_RO GEODIST GEOHASH GEOPOS GEORADIUSBYMEMBER_RO GEORADIUS_RO GEOSEARCH GET GETBIT
    GETRANGE HEXISTS HEXPIRETIME HGET HGETALL HKEYS HLEN HMGET HPEXPIRETIME HPTTL HRANDFIELD
    HSCAN HSTRLEN HTTL HVALS LCS LINDEX LLEN LPOS LRANGE MEMORY|USAGE MGET OBJECT|ENCODING
    OBJECT|FREQ OBJECT|IDLETIME OBJECT|REFCOUNT PEXPIRETIME PFCOUNT PTTL SCARD SDIFF SINTER
    SINTERCARD SISMEMBER SMEMBERS SMISMEMBER SORT_RO SRANDMEMBER SSCAN STRLEN SUBSTR SUNION
    TOUCH TTL TYPE XINFO|CONSUMERS XINFO|GROUPS XINFO|STREAM XLEN XPENDING XRANGE XREAD
    XREVRANGE ZCARD ZCOUNT ZDIFF ZINTER ZINTERCARD ZLEXCOUNT ZMSCORE ZRANDMEMBER ZRANGE
    ZRANGEBYLEX ZRANGEBYSCORE ZRANK ZREVRANGE ZREVRANGEBYLEX ZREVRANGEBYSCORE ZREVRANK ZSCAN
    ZSCORE ZUNION
    """.split()
)
# XREAD and XREADGROUP block only with their option BLOCK.
BLOCKING: Final = frozenset(
    """
    BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN
    """.split()
)
# A repeat would act on another node, or on a connection that has none of the earlier writes.
_NODE_BOUND: Final = frozenset("DEBUG FAILOVER MIGRATE SHUTDOWN WAIT WAITAOF".split())
_CONTAINERS: Final = {
    name.partition("|")[0] for name in WRITES | KEYLESS_WRITES | READS if "|" in name
}


class Kind(Enum):
    """What happens to a command whose connection breaks."""

    WRITE = auto()  # sent again, inside RESPKV.ONCE
    READ = auto()  # sent again; RESPKV.ONCE can wrap it
    OTHER = auto()  # sent again as it is
    UNREPEATABLE = auto()  # the caller gets the error


def kind_of(args: Sequence[Any], is_cluster: bool) -> Kind:
    """Classify the arguments of redis-py's `execute_command`; the first may hold several words."""
    name, *rest = _word(args[0]).split() or [""]
    rest += args[1:]
    if name in _CONTAINERS and rest:
        name += "|" + _word(rest[0])
    if name in BLOCKING or name in _NODE_BOUND:
        return Kind.UNREPEATABLE
    if name.startswith("XREAD") and _has_block_option(rest):
        return Kind.UNREPEATABLE
    if name in KEYLESS_WRITES:
        return Kind.UNREPEATABLE if is_cluster else Kind.WRITE
    if is_cluster and name.startswith(("EVAL", "FCALL")) and "0" in map(_word, rest[1:2]):
        return Kind.OTHER
    return Kind.WRITE if name in WRITES else Kind.READ if name in READS else Kind.OTHER


def _has_block_option(arguments: list[Any]) -> bool:
    words = [*map(_word, arguments), "STREAMS"]
    if "GROUP" in words[: words.index("STREAMS")]:
        at = words.index("GROUP")
        del words[at : at + 3]  # the group and the consumer may have any name
    return "BLOCK" in takewhile(lambda word: word != "STREAMS", words)


def _word(argument: Any) -> str:
    return (argument.decode("latin-1") if isinstance(argument, bytes) else str(argument)).upper()
