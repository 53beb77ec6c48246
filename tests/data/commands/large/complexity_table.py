"""Calls whose work must not grow with the value at `k`, by the shape of that value.

In a fill, each call is repeated for every element {i}; if it has a `+`, only the words after that
are. In the calls, {n} is the size, {h} half of it, and {t} is {h} + 9. Numbers in members have five
digits. A call after `~` is not measured: it prepares the next, or does work that is amortized, such
as growing an array. One after `*` runs as if its answer were long.
"""

# Redis documents these as linear in the whole value, whatever their arguments.
LINEAR = "HGETALL HKEYS HVALS SMEMBERS DUMP RESTORE COPY BITOP"
ALGEBRA = """SINTER SINTERCARD SINTERSTORE SUNION SUNIONSTORE SDIFF SDIFFSTORE ZINTER ZINTERCARD
    ZINTERSTORE ZUNION ZUNIONSTORE ZDIFF ZDIFFSTORE ZRANGESTORE"""
NEEDS_LFU = "OBJECT|FREQ"

GENERIC = """EXISTS k; TYPE k; TOUCH k; EXPIRE k 900; PEXPIRE k 990000 GT; EXPIREAT k 4000000000;
    PEXPIREAT k 4000000000000; TTL k; PTTL k; EXPIRETIME k; PEXPIRETIME k; PERSIST k; MEMORY USAGE k;
    OBJECT ENCODING k; OBJECT REFCOUNT k; OBJECT IDLETIME k; RENAME k r; RENAMENX r k; RANDOMKEY;
    SCAN 0 TYPE hash; KEYS *; SET k v NX; MOVE k 1; ~SWAPDB 0 1; ~COPY k c; UNLINK c; ~COPY k c;
    SET c v; DEL k"""
UNSORTED = """SORT k BY nosort LIMIT 0 10; SORT_RO k BY nosort DESC LIMIT {h} 10 GET # GET w*;
    *SORT k BY nosort LIMIT {h} 10;"""
STREAM = "XADD k {i}-1 f " + "v" * 300

TABLE = {
    "list": ("RPUSH k + m{i:05}", UNSORTED + """SORT k BY nosort LIMIT 5 5 STORE o; LLEN k; LINDEX k 0;
        LINDEX k -1; LINDEX k {h}; LRANGE k 0 9; LRANGE k -10 -1; *LRANGE k {h} {t}; LPOS k m00005;
        LPOS k m{n:05} RANK -1; LPOS k none MAXLEN 20; LPOS k none RANK -2 COUNT 0 MAXLEN 20;
        LSET k 0 x; LSET k -1 x; LREM k 1 x; LREM k -1 x; LINSERT k AFTER m00005 x; LPUSH k x;
        RPUSH k x y; LPUSHX k x; RPUSHX k x; LPOP k; RPOP k; LPOP k 9; *RPOP k 9; LTRIM k 2 -3;
        LTRIM k 0 -1; LMOVE k k LEFT RIGHT; RPOPLPUSH k o; LMPOP 2 none k RIGHT COUNT 3; BLPOP k 1;
        BRPOP k 1; BLMPOP 1 1 k LEFT; BLMOVE k o RIGHT LEFT 1; BRPOPLPUSH o k 1;
        ~EVAL return 0; EVAL "return redis.call('rpoplpush', 'k', 'k')" 1 k;""" + GENERIC),
    "equal items": ("RPUSH k + x", "LPOS k x RANK -3 COUNT 5; LREM k 2 x; LREM k -2 x"),
    "hash": ("HSET k + m{i:05} 1", """HLEN k; HGET k m00007; HGET k none; HMGET k m00001 m{n:05};
        HEXISTS k m{h:05}; HSTRLEN k m{h:05}; HRANDFIELD k; HRANDFIELD k 9 WITHVALUES;
        *HRANDFIELD k -9 WITHVALUES; HSCAN k 0; HSCAN k {h} MATCH none NOVALUES; *HSCAN k {h};
        ~HSET k y 1; HSET k a 1; HMSET k b 1 m00001 2; HSETNX k c 1; HINCRBY k a 1; HINCRBYFLOAT k a 0.5;
        HDEL k m00002; HGETDEL k FIELDS 1 m00003; HTTL k FIELDS 1 a; HPERSIST k FIELDS 1 a;
        ~SADD s k; SORT s BY *->a GET *->b;""" + GENERIC),
    "field deadlines": ("HSETEX k PX 9{i:05} FIELDS 1 m{i:05} 1", """HLEN k; HGET k m{h:05};
        HTTL k FIELDS 1 m{h:05}; HPTTL k FIELDS 1 m00001; HEXPIRETIME k FIELDS 1 m00001;
        HPEXPIRETIME k FIELDS 1 m00001; HEXPIRE k 9000 GT FIELDS 1 m00001; HPERSIST k FIELDS 1 m00002;
        HPEXPIRE k 9000000 FIELDS 1 m00003; HEXPIREAT k 1 FIELDS 1 m00004; HSET k m00005 1;
        HPEXPIREAT k 4000000000000 FIELDS 1 m00006; HSETEX k FNX EX 9000 FIELDS 1 a 1;
        HGETEX k EX 9000 FIELDS 1 m00007; HDEL k m00008; ~SLEEP 9{h:05}; HLEN k; HGET k m00009;
        HRANDFIELD k 30; HRANDFIELD k -120 WITHVALUES; HSCAN k 50; HSET k m00009 1;""" + GENERIC),
    "set": ("SADD k + {i}", UNSORTED + """SCARD k; SISMEMBER k {h}; SMISMEMBER k 1 none; SSCAN k 0;
        *SSCAN k {h} MATCH none; SRANDMEMBER k; SRANDMEMBER k 9; SRANDMEMBER k -9; *SRANDMEMBER k 9;
        ~SADD k y; SADD k a b; SREM k 1; SMOVE k o 2; SMOVE o k 2; SPOP k; SPOP k 40;""" + GENERIC),
    "sorted set": ("ZADD k + {i} m{i:05}", UNSORTED + """ZCARD k; ZSCORE k m{h:05}; ZMSCORE k m00001 x;
        ZRANK k m{h:05}; ZREVRANK k m{h:05} WITHSCORE; ZCOUNT k 9 +inf; ZRANGE k {h} {t} WITHSCORES;
        *ZRANGE k {h} {t} REV; ZREVRANGE k 0 9; ZRANGE k +inf (9 BYSCORE REV LIMIT {h} 9;
        ZRANGEBYSCORE k -inf +inf LIMIT 0 9; ZREVRANGEBYSCORE k {t} {h}; ZRANGEBYLEX k - [z LIMIT 0 9;
        ZREVRANGEBYLEX k + [a LIMIT 0 9; ZLEXCOUNT k - +; ZRANDMEMBER k; ZRANDMEMBER k -9;
        *ZRANDMEMBER k 9 WITHSCORES; ZSCAN k 0; *ZSCAN k {h} NOSCORES; ~ZADD k 1 y; ZADD k {h} a;
        ZADD k GT CH {n} a 1 b; ZADD k XX INCR 1 a; ZINCRBY k {h} b; ZREM k a b; ZPOPMIN k; ZPOPMAX k 40;
        ZMPOP 1 k MIN COUNT 3; BZPOPMIN k 1; BZPOPMAX k 1; BZMPOP 1 1 k MAX; ZREMRANGEBYRANK k 9 49;
        ZREMRANGEBYSCORE k {h} {t}; ZREMRANGEBYSCORE k -inf 0;""" + GENERIC),
    "equal scores": ("ZADD k + 0 m{i:05}", """ZRANK k m{h:05}; ZCOUNT k 0 0; ZLEXCOUNT k [m{h:05} +;
        ZRANGEBYSCORE k 0 0 LIMIT {h} 9; ZRANGEBYLEX k (m{h:05} + LIMIT 0 9; ~ZADD k 0 y; ZADD k 0 x;
        ZREVRANGEBYLEX k [m{h:05} - LIMIT 9 9; ZREMRANGEBYLEX k [m00100 (m00109; ZADD k 1 z;
        ZRANGEBYLEX k [m{h:05} [m{t:05}; ZRANGE k [m{h:05} - BYLEX REV LIMIT 0 9;
        ZLEXCOUNT k [m00009 [m{n:05}; ZREMRANGEBYLEX k [m{h:05} [m{t:05}"""),
    "geo": ("GEOADD k + 10.{i:05} 50 m{i:05}", """~GEOADD k 0 0 y;
        GEOADD k CH 20 20 a 20 20.001 b; GEOPOS k m{h:05};
        GEODIST k a m{h:05}; GEOHASH k a; GEOSEARCH k FROMMEMBER a BYRADIUS 1 km ASC;
        GEOSEARCH k FROMLONLAT 10 50 BYBOX 90 90 km COUNT 9 ANY DESC; GEORADIUS_RO k 20 20 1 km;
        GEOSEARCH k BYPOLYGON 3 9 49 12 49 10 52 COUNT 9 ANY; GEORADIUS k 10 50 90 km COUNT 9 ANY;
        GEOSEARCHSTORE o k FROMMEMBER m00001 BYRADIUS 90 km COUNT 9 ANY; GEORADIUSBYMEMBER_RO k a 1 km;
        GEORADIUSBYMEMBER k m00001 90 km COUNT 9 ANY STOREDIST o"""),
    "stream": (STREAM, """XLEN k; XRANGE k - + COUNT 9; XRANGE k {h} {t}; *XRANGE k {h} + COUNT 9;
        XREVRANGE k + - COUNT 9; XREVRANGE k {t} {h}; XREAD COUNT 9 STREAMS k {h}; XREAD STREAMS k +;
        XREAD BLOCK 1 STREAMS k $; ~XREADGROUP GROUP g a COUNT {h} STREAMS k >;
        XREADGROUP GROUP g b COUNT 9 STREAMS k >; XREADGROUP GROUP g b COUNT 1 NOACK STREAMS k >;
        XREADGROUP GROUP g b STREAMS k 0; XREADGROUP GROUP g a COUNT 9 STREAMS k 99; XPENDING k g;
        XPENDING k g - + 9; XPENDING k g - + 99 b; XPENDING k g IDLE 9000 - + 9 b; ~SLEEP 9;
        XPENDING k g IDLE 5 - + 9 a; XPENDING k g IDLE 9000 9 19 9; XCLAIM k g b 0 50-1 JUSTID;
        XCLAIM k g b 0 {n}-1 FORCE; XAUTOCLAIM k g b 0 60 COUNT 3; XAUTOCLAIM k g b 9000 0 COUNT 3;
        ~XREADGROUP GROUP g b COUNT 1 CLAIM 0 STREAMS k >; XNACK k g FAIL IDS 1 70-1;
        XREADGROUP GROUP g b COUNT 3 CLAIM 0 STREAMS k >; XACK k g 71-1; ~XINFO STREAM k;
        XDEL k 1-1 {h}-1; XDELEX k DELREF IDS 1 72-1; XACKDEL k g ACKED IDS 1 73-1; XTRIM k MINID 30;
        XTRIM k MAXLEN ~ 0 LIMIT 30; XTRIM k MINID 90 DELREF; XTRIM k MINID 99 ACKED; XADD k * f v;
        XADD k MAXLEN {n} * f v; XINFO STREAM k; XINFO STREAM k FULL; XINFO GROUPS k;
        XINFO CONSUMERS k g; XSETID k 4000000000000; XGROUP SETID k g $; XGROUP DELCONSUMER k g b;
        ~XGROUP CREATE k h 0; XGROUP DESTROY k h;""" + GENERIC),
    "consumers": ("XADD k {i}-1 f v; XREADGROUP GROUP g c{i} COUNT 1 STREAMS k >", """XADD k * f v;
        XREADGROUP GROUP g c9 STREAMS k >; XREADGROUP GROUP g c9 BLOCK 1 STREAMS k >; XACK k g 1-1;
        XPENDING k g - + 9; XPENDING k g - + 9 c{h}; XAUTOCLAIM k g c1 0 0 COUNT 3; XINFO GROUPS k;
        XGROUP CREATECONSUMER k g a; XGROUP DELCONSUMER k g c{h}"""),
    "groups": ("XADD k {i}-1 f v; XGROUP CREATE k g{i} 0", """XADD k * f v; XRANGE k - + COUNT 20;
        XREADGROUP GROUP g9 c COUNT 20 STREAMS k >; XACK k g9 1-1; XACKDEL k g9 IDS 1 2-1;
        XDELEX k IDS 1 3-1; XTRIM k MINID 9; XGROUP CREATE k h $; XGROUP DESTROY k g1"""),
    "idempotency": ("XADD k IDMP p {i} * f v", """XADD k IDMP p {h} * f v; XADD k IDMPAUTO q * f v;
        ~XADD k 4000000000000-1 f v; XIDMPRECORD k p a 4000000000000-1; ~XINFO STREAM k;
        XINFO STREAM k; XCFGSET k IDMP-DURATION 9"""),
    "long string": ("", """~SETRANGE k {n}0000 x; STRLEN k; GETBIT k {h}; SETBIT k 9 1; APPEND k x;
        SETRANGE k {h} x; GETRANGE k -9 -1; SUBSTR k 0 9; BITCOUNT k 0 9; BITCOUNT k -9 -1 BIT;
        BITPOS k 1; BITPOS k 0; BITPOS k 1 70000 70009; BITFIELD k INCRBY u8 #9 1;
        BITFIELD_RO k GET u8 #{h}; SET k v IFEQ v; DELIFEQ k v;""" + GENERIC),
}  # fmt: skip
