"""Valkey's commands about connections and the server."""

from tests.data.commands.comparison import sessions_test
from tests.data.commands.reference import VALKEY

# Each is given to CLIENT KILL, which then finds one client or none.
FILTERS = """DB 3, DB 4, DB 4 DB 3, NOT-DB 3, NOT-DB 0, LIB-NAME lib, NOT-LIB-NAME lib, LIB-VER 1,
    NOT-LIB-VER 1, FLAGS T, FLAGS TP, NOT-FLAGS TP, FLAGS N, CAPA r, NOT-CAPA r, IP 127.0.0.1,
    NOT-IP 127.0.0.1, NOT-NAME b, TYPE primary, NOT-TYPE pubsub, NOT-USER default, MAXAGE 9000,
    IDLE 9000, ID 900001 900002, NOT-ID 900001 900002 DB 3, NOT-ADDR x, NOT-LADDR x"""
INVALID_FILTERS = """ID, NOT-ID 0, MAXAGE x, MAXAGE 0, IDLE x, IDLE 0, FLAGS Z, NOT-FLAGS Z, CAPA z,
    NOT-CAPA z, DB x, DB 16, NOT-DB x, NOT-DB -1, NOT-USER x, NOT-TYPE x, SKIPME x, NOT-IDLE 1"""

SCRIPTS = {
    **{
        f"client filter {each.strip()}": f"""
            b: CLIENT SETNAME b{number}
            b: SELECT 3
            b: CLIENT SETINFO LIB-NAME lib
            b: CLIENT CAPA unknown redirect
            b: CLIENT NO-TOUCH on
            a: CLIENT KILL NAME b{number} {each.strip()}
            """
        for number, each in enumerate(FILTERS.split(","))
    },
    "invalid client filters": "\n".join(
        f"a: CLIENT {verb} {each.strip()}"
        for each in INVALID_FILTERS.split(",")
        for verb in ("LIST", "KILL")
    ),
    "client list with two filters": "a: CLIENT LIST TYPE normal ID 900001",
    "script show": """
        a: SCRIPT LOAD "return 1"
        a: SCRIPT SHOW E0E1F9FABFC9D4800C877A703B823AC0578FF8DB
        a: SCRIPT SHOW x
        """,
    "waitaof arguments": """
        a: WAITAOF 2 0 0
        a: WAITAOF x 0 0
        a: WAITAOF 0 -1 0
        a: WAITAOF 0 0 -1
        a: WAITAOF 0 0 x
        a: EVAL "return server.call('WAITAOF', 0, 0, 0)" 0
        """,
    "commandlog": """
        a: COMMANDLOG RESET large-request
        a: COMMANDLOG LEN LARGE-REQUEST
        a: COMMANDLOG GET -1 large-request
        a: COMMANDLOG GET -2 slow
        a: COMMANDLOG GET 1 x
        """,
    "newer cluster commands without a cluster": """
        a: CLUSTERSCAN 0
        a: CLUSTER MYSHARDID
        a: CLUSTER SLOT-STATS SLOTSRANGE 0 1
        """,
    "commands of the node in scripts": """
        b: SUBSCRIBE wake
        a: EVAL "return redis.call('PUBSUB', 'NUMSUB', 'wake')" 0
        a: EVAL "return redis.call('PUBLISH', 'wake', 'up')" 0
        b<
        a: EVAL_RO "return redis.call('INFO', 'cluster')" 0
        a: EVAL "return redis.call('COMMAND', 'GETKEYS', 'SET', 'k', 'v')" 0
        a: EVAL "return redis.pcall('CLUSTER', 'MYID')" 0
        """,
}

test_sessions = sessions_test(SCRIPTS, VALKEY)
