"""The stream commands and options after Redis 7.0, compared with the server that has them."""

from tests.data.commands.comparison import replies_test, sessions_test
from tests.data.commands.reference import REDIS_8, VALKEY

PENDING = """
        XADD s 1 a 1
        XADD s 2 a 2
        XADD s 3 a 3
        XADD s 4 a 4
        XGROUP CREATE s g 0
        XGROUP CREATE s h 1
        XREADGROUP GROUP g c COUNT 3 STREAMS s >
        SET text 1"""
# After this ID, generated ones do not depend on the clock.
FUTURE = "XADD s 99999999999999-0 a 1"

CASES = {
    "xdelex": f"""{PENDING}
        XDELEX absent IDS 2 1 x
        XDELEX absent IDS 2 1
        XDELEX text x IDS 1 1
        XDELEX s IDS 0 1
        XDELEX s IDS 1 1 2
        XDELEX s IDS 2 1 x
        XDELEX s ACKED DELREF IDS 1 1
        XDELEX s ACKED IDS 4 0 1 4 9
        XDELEX s IDS 2 1 1
        XPENDING s g
        XDELEX s ids 2 1 2 delref
        XPENDING s g
        XRANGE s - +
        """,
    "xackdel": f"""{PENDING}
        XACKDEL absent g IDS 1 x
        XACKDEL s nobody IDS 1 x
        XACKDEL text g IDS 1 1
        XACKDEL s g IDS 2 1 x
        XACKDEL s g ACKED IDS 4 1 2 2 4
        XREADGROUP GROUP h c STREAMS s >
        XACKDEL s g DELREF IDS 1 3
        XDEL s 4
        XPENDING s h
        XACKDEL s h KEEPREF IDS 2 4 2
        XLEN s
        """,
    "trimming policies": f"""{PENDING}
        XTRIM s ACKED ACKED MAXLEN 0
        XTRIM s ACKED IDMP p i
        XADD s ACKED DELREF 5 a 1
        XTRIM s MAXLEN 0 ACKED
        XGROUP DESTROY s h
        XACK s g 2
        XADD s acked MAXLEN 0 5 a 1
        XRANGE s - +
        XTRIM s KEEPREF MINID 2
        XTRIM s MAXLEN ~ 1 DELREF
        XPENDING s g
        XRANGE s - +
        """,
    "xnack": f"""{PENDING}
        XNACK s nobody x IDS 1 x
        XNACK text g FAIL IDS 1 1
        XNACK s g x IDS 1 1
        XNACK s g FAIL IDS 0 1
        XNACK s g FAIL IDS 2 1
        XNACK s g FAIL IDS 2 1 x
        XNACK s g FAIL IDS 1 x y
        XNACK s g FAIL FORCE RETRYCOUNT 1
        XNACK s g FAIL IDS 1 1 RETRYCOUNT -1
        XNACK s g FAIL IDS 1 1 RETRYCOUNT
        XNACK s g SILENT IDS 3 1 1 4
        XNACK s g fail IDS 1 2
        XNACK s g FATAL IDS 1 3
        XNACK s g FATAL FORCE RETRYCOUNT 7 IDS 2 4 9
        COPY s t
        XPENDING t g
        XPENDING t g IDLE 900000 - + 10
        XPENDING t g - + 10 ""
        XCLAIM s g d 900000 2
        XAUTOCLAIM s g e 900000 0 COUNT 2
        XACK s g 4
        XPENDING s g
        """,
    "xreadgroup claim": f"""{PENDING}
        XREAD CLAIM 1 STREAMS s 0
        XREADGROUP GROUP g d CLAIM x STREAMS s >
        XREADGROUP GROUP g d CLAIM -1 STREAMS s >
        XREADGROUP GROUP g d CLAIM 900000 STREAMS s >
        XREADGROUP GROUP g d CLAIM 900000 STREAMS s >
        XREADGROUP GROUP g d CLAIM 0 STREAMS s 0
        XTRIM s MAXLEN 0
        XREADGROUP GROUP g d CLAIM 0 STREAMS s >
        XPENDING s g
        """,
    "idempotent xadd": f"""
        XADD s NOMKSTREAM IDMP p i * a 1
        {FUTURE}
        XADD s IDMP "" i * a 1
        XADD s IDMP p "" * a 1
        XADD s IDMPAUTO "" * a 1
        XADD s IDMPAUTO p IDMP p i * a 1
        XADD s IDMP p i 5-* a 1
        XADD s IDMP p i 0 a
        XADD s IDMP p i LIMIT 5 5-1 a 1
        XADD s 5-1 IDMP p i
        XADD s IDMP p i
        XADD s IDMP p i * a 1
        XADD s idmp p i MAXLEN 0 * b 2
        XADD s IDMP q i * a 1
        XADD s IDMPAUTO p * a 1 b 2
        XADD s IDMPAUTO p * b 2 a 1
        XADD s IDMPAUTO p * a1 "" b 2
        XTRIM s MAXLEN 1
        COPY s t
        XADD t IDMP p i * a 1
        XINFO STREAM s
        XINFO STREAM t FULL
        """,
    "xcfgset": f"""
        XCFGSET s x
        {FUTURE}
        XCFGSET s
        XCFGSET s IDMP-MAXSIZE
        XCFGSET s IDMP-MAXSIZE x
        XCFGSET s IDMP-MAXSIZE 10001
        XCFGSET s IDMP-DURATION 0
        XCFGSET s IDMP-DURATION 5 IDMP-DURATION x
        XCFGSET s idmp-maxsize 2
        XADD s IDMP p 1 * a 1
        XADD s IDMP p 2 * a 1
        XADD s IDMP p 1 * a 1
        XADD s IDMP p 3 * a 1
        XADD s IDMP p 1 * a 1
        XCFGSET s IDMP-MAXSIZE 2 IDMP-DURATION 100
        XINFO STREAM s
        XCFGSET s IDMP-DURATION 500
        XINFO STREAM s
        """,
    "xidmprecord": f"""
        XIDMPRECORD s "" "" x
        XIDMPRECORD s "" "" 1
        XIDMPRECORD s p "" 1
        XIDMPRECORD s p i 1
        XADD s 1 a 1
        {FUTURE}
        XIDMPRECORD s p i 2
        XIDMPRECORD s p i 99999999999999
        XIDMPRECORD s p i 99999999999999
        XIDMPRECORD s p i 1
        XADD s IDMP p i * a 1
        XINFO STREAM s
        """,
}
test_replies_are_those_of_redis_8 = replies_test(CASES, REDIS_8)

LAST_ENTRY = {
    "xread +": f"""{PENDING}
        XREAD COUNT 3 STREAMS s absent s + + 2
        XREAD STREAMS text +
        XREADGROUP GROUP g c STREAMS s +
        XDEL s 4
        XREAD STREAMS s +
        """,
}
test_replies_are_those_of_valkey = replies_test(LAST_ENTRY, VALKEY)

SESSIONS = {
    "events and WATCH": f"""
        a: {FUTURE}
        a: XADD s IDMP p i * a 1
        a: XGROUP CREATE s g 0
        a: CONFIG SET notify-keyspace-events Kt
        b: SUBSCRIBE __keyspace@0__:s
        a: WATCH s
        a: XREADGROUP GROUP g c CLAIM 0 STREAMS s >
        b<
        a: XADD s IDMP p i * a 1
        a: XCFGSET s IDMP-MAXSIZE 5
        a: XNACK s g FAIL IDS 1 99999999999999
        a: XDELEX s ACKED IDS 1 99999999999999
        a: MULTI
        a: EXEC
        a: WATCH s
        a: EVAL "return redis.call('XACKDEL', KEYS[1], 'g', 'IDS', 1, '99999999999999')" 1 s
        b<
        a: MULTI
        a: EXEC
        a: XTRIM s MAXLEN 0 DELREF
        b<
        b: PING
        a: CONFIG SET notify-keyspace-events ""
        """,
}
test_sessions_are_those_of_redis_8 = sessions_test(SESSIONS, REDIS_8)
