"""Random writes of every kind, many of which give another result if they are applied twice."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from random import Random

from hiredis import ReplyError

from tests.tools.backup.deployment import Deployment
from tests.tools.migration.sources import REDIS_6, REDIS_7, REDIS_8, VALKEY

# @ becomes a hash tag, # a number, and ~ a TTL in milliseconds; a semicolon separates commands.
_COMMON = """
    INCR @n; INCRBYFLOAT @f 0.25; APPEND @a #; SETRANGE @r # x; SETBIT @b # 1; BITFIELD @b INCRBY u8 0 3
    SET @t# v PX ~; PERSIST @t#; PEXPIRE @t# ~; APPEND @t# +; GETEX @t# PX ~; GETDEL @t#
    PSETEX @t# ~ v; SETEX @t# 9000 v; EXPIRE @t# 9000; SET @t# w KEEPTTL; GETSET @t# x; SETNX @t# y
    SET @kept# v PX 40; APPEND @kept# +; PERSIST @kept#; RENAME @t# @t#; COPY @t# @t# REPLACE
    RPUSH @l # # #; LPOP @l; LMOVE @l @l2 LEFT RIGHT; LTRIM @l2 -20 -1; SORT @l2 STORE @sorted; BLPOP @l 1
    SADD @s # # x#; SPOP @s; SMOVE @s @s2 #; SUNIONSTORE @u @s @s2; SPOP @s2 2
    HINCRBY @h f# 1; HINCRBYFLOAT @h g# 0.5; HDEL @h f#; HSETNX @h k# #
    ZINCRBY @z 0.1 m#; ZADD @z GT # m#; ZPOPMIN @z; ZRANGESTORE @z2 @z 0 3; PFADD @p # x#; PFCOUNT @p
    GEOADD @g 13.# 52.# m#; GEOSEARCHSTORE @near @g FROMLONLAT 13 52 BYRADIUS 60 km
    GEORADIUS @g 13 52 70 km STORE @g; PUBLISH channel #
    XGROUP CREATE @x g 0 MKSTREAM; XADD @x MAXLEN 30 * a #; XREADGROUP GROUP g c# COUNT 2 STREAMS @x >
    XADD @y MAXLEN ^ 5 * a #; XTRIM @y MINID ^ 1; XAUTOCLAIM @x g c# 0 0 COUNT 2
    MULTI; INCR @m1; RPUSH @m2 #; EXEC
    EVAL redis.call('incr',KEYS[1])redis.call('set',KEYS[2],redis.call('time')[2],'px',~) 2 @e @e#
"""
_SEVERAL_SLOTS = (
    "MSET a# # b# #; MSETNX c# 1 d# 2; DEL a# b# c#; UNLINK c# d#; MULTI; INCR i; INCR j; EXEC"
)
_DATABASES = "SELECT 3; INCR @n; SET moved# 1; MOVE moved# 4; SWAPDB 4 5; COPY @n @c DB 4; SELECT 0"
_FIELDS = """
    HSETEX @h PX ~ FIELDS 1 f# 1; HPEXPIRE @h ~ FIELDS 2 f# g#; HPERSIST @h FIELDS 1 f#
    HGETEX @h PX ~ FIELDS 1 k#; HGETDEL @h FIELDS 1 k#; HEXPIRE @h 9000 GT FIELDS 1 g#
    SET @t# w IFEQ v PX ~; MSETEX 2 @t# v @t# v PX ~
"""
_BY_KIND = {
    REDIS_6: "",
    REDIS_7: "PEXPIRE @t# ~ GT; LMPOP 2 @l @l2 LEFT; ZMPOP 1 @z MAX",
    VALKEY: _FIELDS + "DELIFEQ @t# v",
    REDIS_8: _FIELDS
    + "DELEX @t# IFEQ v; INCREX @i# PX ~; XADD @x IDMP p i# * a 1; BITOP DIFF @d @b @r",
}
TAGS = 6


def write_some(data: Deployment, kind: str, rng: Random, has_databases: bool) -> None:
    """Run each line once, in random order. Some commands fail, as a source's clients' do."""
    text = "\n".join([_COMMON, _SEVERAL_SLOTS, _BY_KIND[kind], _DATABASES * has_databases])
    if len(data.servers) == 1:  # a cluster of Valkey 9.1.0 would store these at the wrong master
        text += "\nMSETEX 2 a# 1 b# 2 NX EX 9000"
    lines, tag = [line for line in text.splitlines() if line.strip()], f"{{{rng.randrange(TAGS)}}}"
    rng.shuffle(lines)
    expanded = {
        "@": lambda: tag,
        "#": lambda: str(rng.randrange(8)),
        "~": lambda: str(rng.choice((3, 30, 200, 9_000_000))),
        "^": lambda: "~",
    }
    commands = "".join([expanded[at]() if at in expanded else at for at in ";".join(lines)])
    with data.connect(data.router()(tag)) as client:
        client.pipeline(*commands.split(";"))


@contextmanager
def writing(data: Deployment, kind: str, seed: int, has_databases: bool) -> Iterator[None]:
    """Write in a thread, also while servers are down. It ends once its last write is answered."""
    stopped, rng = threading.Event(), Random(seed)

    def write() -> None:
        while not stopped.wait(0.05):
            with suppress(OSError, ReplyError, IndexError, ValueError):  # of a server that is down
                write_some(data, kind, rng, has_databases)

    threading.Thread(target=write, daemon=True).start()
    try:
        yield
    finally:
        stopped.set()
