"""Which commands touch a watched key, compared with Valkey, or with Redis where Valkey lacks them."""

import contextlib

from tests.data.commands.conftest import redis_8, redis_8_server, valkey, valkey_server
from tests.data.commands.reference import Argv, Ours, Reference, split

__all__ = ["redis_8", "redis_8_server", "valkey", "valkey_server"]

# The commands that create each key. The keys n and o do not exist.
KEYS = {
    "s": ["SET s 5"],
    "e": ["SET e v PXAT 99999999999999"],
    "m": ['SET m ""'],
    "l": ["RPUSH l a b c"],
    "t": ["SADD t a b"],
    "u": ["SADD u a c"],
    "h": ["HSET h a 1 b 2"],
    "f": ["HSET f a 1 b 2", "HPEXPIREAT f 9999999999999 FIELDS 1 a"],
    "z": ["ZADD z 1 a 2 b"],
    "g": ["GEOADD g 1 1 a"],
    "p": ["PFADD p a"],
    "q": ["PFADD q a", "PFCOUNT q"],
    "x": [
        *[f"XADD x {number}-0 a 1" for number in (1, 2, 3)],
        *("XGROUP CREATE x G 0", "XREADGROUP GROUP G c COUNT 1 STREAMS x >"),
    ],
    "n": [],
    "o": [],
}
# Calls, separated by semicolons. Each one's keys are watched, or else s and n.
AS_VALKEY = r"""
    SET s 5; SET s 6 NX; SET n 6 XX; SET s 5 GET; SET s 5 KEEPTTL; SET s 6 IFEQ 4; SET s 6 IFEQ 5
    SET n 1 PXAT 1; SET s 1 PXAT 1; SETNX s 1; SETEX s 100 5; GETSET s 5; GETDEL n; GETDEL s
    GETEX s; GETEX s PERSIST; GETEX e PERSIST; GETEX s EX 100; GETEX s PXAT 1
    GETEX e PXAT 99999999999999; GETEX n EX 5
    APPEND s ""; APPEND n ""; APPEND m ""; SETRANGE s 0 ""; SETRANGE n 0 ""; SETRANGE s 0 5
    SETRANGE s 5 ""; INCRBY s 0; INCRBYFLOAT s 0; DECRBY s 0; INCR l; MSET s 5 n 1; MSETNX s 1 n 1
    MSETNX n 1 o 1; MSETEX 2 s 1 n 1 NX; MSETEX 2 s 1 n 1 XX; MSETEX 2 s 1 n 1 PXAT 1; DELIFEQ s 4
    DELIFEQ s 5
    SETBIT s 0 0; SETBIT s 0 1; SETBIT s 100 0; SETBIT n 0 0; BITFIELD s GET u8 0
    BITFIELD s SET u8 0 53; BITFIELD s SET u8 0 54; BITFIELD s INCRBY u8 0 0
    BITFIELD s OVERFLOW FAIL INCRBY u8 0 250; BITFIELD s SET u8 80 0; BITFIELD n SET u8 0 0
    BITFIELD n GET u8 0; BITOP AND n o; BITOP AND s n; BITOP AND s s; BITOP NOT n m; BITOP OR m m
    DEL n; DEL s n; UNLINK n; EXPIRE n 5; EXPIRE s 100; EXPIRE s 100 XX; EXPIRE e 100 NX
    EXPIRE e 100 GT; PEXPIREAT e 99999999999999; EXPIRE s -1; EXPIRE s -1 XX; PERSIST s; PERSIST e
    TOUCH s; RENAME s s; RENAME s n; RENAME s l; RENAMENX s l; RENAMENX s s; RENAMENX s n; MOVE s 1
    MOVE n 1; COPY s n; COPY s l; COPY s l REPLACE; COPY n s REPLACE; COPY s s DB 1
    SORT l ALPHA STORE n; SORT n STORE o; SORT n STORE s; SORT l ALPHA; SORT l ALPHA STORE l
    FLUSHDB; FLUSHALL; SWAPDB 0 0; SWAPDB 0 1; SWAPDB 1 2
    RESTORE n 0 "\x00\xc0\x0a\x06\x00\xf8r?\xc5\xfb\xfb_("
    RESTORE n 1 "\x00\xc0\x0a\x06\x00\xf8r?\xc5\xfb\xfb_(" ABSTTL
    RESTORE s 1 "\x00\xc0\x0a\x06\x00\xf8r?\xc5\xfb\xfb_(" ABSTTL REPLACE
    RESTORE n 1 "\x00\xc0\x0a\x06\x00\xf8r?\xc5\xfb\xfb_(" ABSTTL REPLACE
    LPUSHX n a; RPUSHX l a; LPOP l 0; RPOP l 0; LPOP n; LPOP l 9; LINSERT l BEFORE no a
    LINSERT l BEFORE a a; LREM l 0 no; LREM l 0 a; LSET l 0 a; LTRIM n 0 -1; LTRIM l 5 1
    LMOVE l l LEFT LEFT; LMOVE n l LEFT LEFT; LMOVE l n LEFT LEFT; LMOVE l s LEFT LEFT
    RPOPLPUSH l l; LMPOP 2 n l LEFT; BLPOP n l 1; BLMOVE l n LEFT LEFT 1; BLMPOP 1 2 n l LEFT
    SADD t a; SADD t k; SREM t k; SREM t a; SPOP t 0; SPOP t; SPOP t 5; SPOP n 1; SMOVE t t a
    SMOVE t u a; SMOVE t u b; SMOVE t u k; SMOVE t n a; SMOVE n t a; SINTERSTORE n o t
    SINTERSTORE t o u; SINTERSTORE t t; SUNIONSTORE n o; SUNIONSTORE t t; SDIFFSTORE n t t
    SDIFFSTORE s t t
    HSET h a 1; HMSET h a 1; HSETNX h a 1; HSETNX h k 1; HDEL h k; HDEL h a; HINCRBY h a 0
    HINCRBYFLOAT h a 0; HGETDEL h FIELDS 1 k; HGETDEL h FIELDS 1 a; HGETDEL n FIELDS 1 a
    HGETEX h FIELDS 1 a; HGETEX h PERSIST FIELDS 1 a; HGETEX f PERSIST FIELDS 1 a
    HGETEX h EX 100 FIELDS 1 k; HGETEX h EX 100 FIELDS 1 a; HGETEX h PXAT 1 FIELDS 1 a
    HGETEX h PXAT 1 FIELDS 1 k; HGETEX f PXAT 9999999999999 FIELDS 1 a; HEXPIRE h 100 FIELDS 1 k
    HEXPIRE h 100 FIELDS 1 a; HEXPIRE h 100 XX FIELDS 1 a; HEXPIRE h 0 FIELDS 1 a
    HEXPIRE h 0 FIELDS 1 k; HPEXPIREAT f 9999999999999 FIELDS 1 a; HPERSIST h FIELDS 1 a
    HPERSIST f FIELDS 1 a; HSETEX h FNX FIELDS 1 a 1; HSETEX h FXX FIELDS 1 k 1
    HSETEX n FXX FIELDS 1 k 1; HSETEX h FIELDS 1 a 1; HSETEX h PXAT 1 FIELDS 1 a 1
    HSETEX h NX FIELDS 1 k 1; HSETEX n XX FIELDS 1 k 1; HSETEX f KEEPTTL FIELDS 1 a 1
    ZADD z 1 a; ZADD z 2 a; ZADD z NX 2 a; ZADD z XX 2 k; ZADD n XX 2 k; ZADD z GT 0 a
    ZADD z INCR 0 a; ZADD z CH 1 a; ZINCRBY z 0 a; ZINCRBY z 0 k; ZREM z k; ZREM z a; ZPOPMIN z 0
    ZPOPMAX z; ZPOPMIN n; ZMPOP 2 n z MIN; BZPOPMIN n z 1; ZREMRANGEBYRANK z 5 6
    ZREMRANGEBYSCORE z 5 6; ZREMRANGEBYLEX z [y [y; ZREMRANGEBYSCORE z 1 1; ZRANGESTORE n z 5 6
    ZRANGESTORE n o 0 -1; ZRANGESTORE s o 0 -1; ZRANGESTORE s z 5 6; ZRANGESTORE z z 0 -1
    ZUNIONSTORE n 1 o; ZUNIONSTORE z 1 z; ZINTERSTORE s 2 z n; ZDIFFSTORE n 2 z z
    GEOADD g 1 1 a; GEOADD g NX 2 2 a; GEOADD n XX 2 2 a; GEOADD g 2 2 a
    GEORADIUS g 50 50 1 km STORE n; GEORADIUS g 50 50 1 km STORE s; GEORADIUS g 1 1 1 km STORE n
    GEORADIUS o 1 1 1 km STORE n; GEORADIUS o 1 1 1 km STORE s; GEORADIUS g 1 1 1 km
    GEOSEARCHSTORE n g FROMLONLAT 50 50 BYRADIUS 1 km
    GEOSEARCHSTORE s o FROMLONLAT 50 50 BYRADIUS 1 km
    PFADD p a; PFADD p; PFADD n; PFADD p k; PFCOUNT p; PFCOUNT q; PFCOUNT p q; PFCOUNT n; PFMERGE p
    PFMERGE n; PFMERGE q p
    XADD x * a 1; XADD n NOMKSTREAM * a 1; XADD x MAXLEN 0 * a 1; XDEL x 9-0; XDEL x 1-0
    XTRIM x MAXLEN 9; XTRIM x MAXLEN 1; XTRIM x MAXLEN ~ 1; XTRIM x MINID 0; XSETID x 3-0
    XSETID x 9-0; XSETID x 9-0 ENTRIESADDED 9; XGROUP CREATE x H 0; XGROUP CREATE n H 0 MKSTREAM
    XGROUP CREATE x H 0 MKSTREAM; XGROUP SETID x G 0; XGROUP DESTROY x G; XGROUP DESTROY x H
    XGROUP CREATECONSUMER x G d; XGROUP CREATECONSUMER x G c; XGROUP DELCONSUMER x G c
    XGROUP DELCONSUMER x G d; XREADGROUP GROUP G c STREAMS x >; XREADGROUP GROUP G d STREAMS x 0
    XREADGROUP GROUP G c STREAMS x 0; XREADGROUP GROUP G c NOACK STREAMS x >; XACK x G 1-0
    XACK x G 2-0; XCLAIM x G d 0 1-0; XCLAIM x G d 0 2-0 FORCE; XCLAIM x G d 0 9-0
    XAUTOCLAIM x G d 0 0; XAUTOCLAIM x G d 99999 0
    EVAL "return redis.call('GET',KEYS[1])" 1 s; EVAL "return redis.call('SET',KEYS[1],5)" 1 s
    EVAL "return redis.call('SADD',KEYS[1],'a')" 1 t
    EVAL "redis.call('SET',KEYS[1],5) redis.call('DEL',KEYS[1])" 1 n
    EVAL "redis.call('SELECT',1) redis.call('SET',KEYS[1],5)" 1 s
"""
# Valkey lacks these, or does not touch the key where Redis does.
AS_REDIS = """
    LTRIM l 0 -1; HSETEX h PXAT 1 FIELDS 1 k 1; HSETEX n PXAT 1 FIELDS 1 k 1; DELEX s IFEQ 4
    DELEX s; INCREX s BYINT 0; INCREX s BYINT 1 UBOUND 5; INCREX n BYINT 9 UBOUND 5
    XDELEX x IDS 1 1-0; XDELEX x IDS 1 9-0; XDELEX x ACKED IDS 1 1-0; XDELEX x DELREF IDS 1 1-0
    XACKDEL x G IDS 1 1-0; XACKDEL x G IDS 1 2-0; XACKDEL x G ACKED IDS 1 1-0
    XNACK x G FAIL IDS 1 1-0; XNACK x G FAIL IDS 1 2-0; XCFGSET x IDMP-DURATION 50
    XCFGSET x IDMP-DURATION 100; XIDMPRECORD x pid iid 1-0; XADD x IDMP pid iid * a 1
"""


def calls_in(text: str) -> list[Argv]:
    return [split(call) for call in text.replace("\n", ";").split(";") if call.strip()]


def touched_here(setup: list[Argv], keys: list[bytes], argv: Argv) -> list[bool]:
    ours = Ours(proves=False)
    for each in setup:
        ours.call(each)
    watches = [ours.keyspace.watched(0, key) for key in keys]
    ours.call(argv)
    return [ours.keyspace.has_changed(watched) for watched in watches]


def differences(text: str, reference: Reference) -> list[Argv]:
    found = []
    with contextlib.ExitStack() as stack:
        watchers = [stack.enter_context(reference.connect()) for _ in range(4)]
        for argv in calls_in(text):
            keys = [key.encode() for key in KEYS if key.encode() in argv[1:]] or [b"s", b"n"]
            setup = [split(line) for key in keys for line in KEYS[key.decode()]]
            reference.call_all([[b"FLUSHALL"], *setup])
            used = watchers[: len(keys)]
            for watcher, key in zip(used, keys, strict=True):
                watcher.call([b"WATCH", key])
            assert not reference.call(argv).startswith((b"-ERR unknown", b"-ERR syntax")), argv
            touched = [each.pipeline([b"MULTI"], [b"EXEC"])[1] == b"*-1\r\n" for each in used]
            if touched_here(setup, keys, argv) != touched:
                found.append(argv)
    return found


def test_commands_touch_the_keys_that_they_touch_in_valkey(valkey: Reference) -> None:
    assert differences(AS_VALKEY, valkey) == []


def test_commands_touch_the_keys_that_they_touch_in_redis(redis_8: Reference) -> None:
    assert differences(AS_REDIS, redis_8) == []
