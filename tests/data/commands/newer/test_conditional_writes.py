"""SET with a comparison, DELEX, DELIFEQ, DIGEST, MSETEX and INCREX."""

import pytest
from redis.commands import core

from tests.data.commands.comparison import replies_test, sessions_test
from tests.data.commands.reference import REDIS_8, VALKEY, Ours, split
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster

OF_VALKEY = {
    "SET IFEQ and DELIFEQ": """
        SET k a IFEQ ""
        SET k "" PXAT 9999999999999
        SET k a ifeq "" KEEPTTL
        SET k b IFEQ x GET
        PEXPIRETIME k
        APPEND k b
        SET k c GET IFEQ ab
        PEXPIRETIME k
        SET k d IFEQ
        SET k d IFEQ c XX
        SET k d NX IFEQ c
        SET k d IFEQ c IFEQ c
        SET k d IFEQ x EX 0
        GETEX k IFEQ c
        DELIFEQ k x
        DELIFEQ k c
        DELIFEQ k c
        RPUSH l a
        SET l a IFEQ a
        DELIFEQ l a
        """,
    "MSETEX": """
        MSETEX 2 a 1 b 2 XX
        MSETEX 2 a 1 b 2 NX PXAT 9999999999999
        MSETEX 2 c 3 b 4 NX
        MSETEX 3 a 5 c 6 a 7 KEEPTTL
        MGET a b c
        PEXPIRETIME a
        PEXPIRETIME c
        MSETEX 1 a 8 XX
        PEXPIRETIME a
        MSETEX 1 a 9 PXAT 1
        GET a
        MSETEX 0 a 1
        MSETEX 2 a 1 b
        MSETEX 1 a 1 GET
        MSETEX 1 a 1 IFEQ 1
        MSETEX 1 a 1 EX 0
        MSETEX 1 a 1 EX 9 KEEPTTL
        """,
}
OF_REDIS = {
    "digests and DELEX": """
        DIGEST k
        SET k a IFDEQ e6c632b61e964e1f
        SET k a IFDNE short
        DIGEST k
        SET k b IFDEQ short
        SET k b IFDNE e6c632b61e964e1f
        SET k b IFNE a
        SET k b IFDEQ E6C632B61E964E1F GET
        DELEX k IFEQ
        DELEX k IF b
        DELEX k IFNE b
        DELEX k IFDNE e6c632b61e964e1f
        DELEX k IFNE b
        SETRANGE long 3000000 x
        DIGEST long
        DELEX long IFEQ x
        INCREX long
        RPUSH l a
        DIGEST l
        DELEX l IFNE a
        DELEX l
        """,
    "INCREX of integers": """
        INCREX n UBOUND 0
        EXISTS n
        INCREX n BYINT 2 UBOUND 3 PXAT 9999999999999 ENX
        INCREX n BYINT 2 UBOUND 3 PERSIST
        INCREX n BYINT 2 UBOUND 3 SATURATE PXAT 1 ENX
        PEXPIRETIME n
        INCREX n LBOUND 10 SATURATE PERSIST
        PEXPIRETIME n
        INCREX n PXAT 1
        EXISTS n
        INCREX n ENX
        INCREX n ENX PERSIST
        INCREX n LBOUND 2 UBOUND 1
        INCREX n BYINT 1 BYFLOAT 1
        INCREX n BYINT 9223372036854775807
        INCREX n
        INCREX n UBOUND -100 SATURATE
        """,
    "INCREX of floats": """
        SET n 1.50
        INCREX n
        INCREX n UBOUND 1.55 BYFLOAT 0.1
        GET n
        INCREX n BYFLOAT 0.1 UBOUND inf
        INCREX n BYFLOAT -9 LBOUND 0.25 SATURATE
        INCREX n BYFLOAT inf
        INCREX n BYFLOAT 1 LBOUND inf UBOUND inf SATURATE
        SET n 1e4932
        INCREX n BYFLOAT 1e4932
        INCREX n BYFLOAT 1 UBOUND -1e4932 SATURATE
        SET n inf
        INCREX n BYFLOAT 1
        """,
}
SESSIONS = {
    "only a condition that holds notifies, and aborts WATCH": """
        a: SET k 1
        a: CONFIG SET notify-keyspace-events KA
        c: SUBSCRIBE __keyspace@0__:k
        a: WATCH k
        b: SET k 2 IFEQ 0
        b: DELEX k IFEQ 0
        b: INCREX k UBOUND 1
        b: MSETEX 1 k 2 NX
        a: MULTI
        a: EXEC
        a: WATCH k
        b: INCREX k EX 100
        c<
        c<
        a: MULTI
        a: EXEC
        b: DELEX k IFEQ 2
        c<
        a: CONFIG SET notify-keyspace-events ""
        """,
}

test_as_valkey = replies_test(OF_VALKEY, VALKEY)
test_as_redis = replies_test(OF_REDIS, REDIS_8)
test_sessions = sessions_test(SESSIONS, REDIS_8)


def test_an_expired_lock_equals_nothing(handlers: Ours) -> None:
    handlers.set_log_time(1_000)
    handlers.call(split("MSETEX 3 a 1 b 1 c 1 PX 5"))
    handlers.set_log_time(1_006)
    assert handlers.call(split("SET a 2 IFEQ 1")) == b"$-1\r\n"
    assert handlers.call(split("DELIFEQ b 1")) == b":0\r\n"
    assert handlers.call(split("INCREX c PX 7 ENX")) == b"*2\r\n:1\r\n:1\r\n"
    assert handlers.call(split("PTTL c")) == b":7\r\n"
    handlers.check_replicas()


@pytest.mark.parametrize("mode", [SimulatedCluster, SimulatedReplicatedCluster])
@pytest.mark.recent_redis_py
def test_the_methods_of_redis_py(mode: type[SimulatedCluster]) -> None:
    with mode() as cluster:
        is_sharded = mode is SimulatedCluster
        client = cluster.nodes[0].redis_cluster() if is_sharded else cluster.followers()[0].redis()
        assert client.msetex({"k": "a", "{k}2": "b"}, core.DataPersistOptions.NX, ex=100)
        assert client.set("k", "b", ifeq="x") is None
        assert client.set("k", "b", ifdeq=client.digest_local("a"))
        assert client.delex("k", ifne="b") == 0
        assert client.delex("k", ifdeq=client.digest("k")) == 1
        assert client.increx("n", byint=5, ubound=3, saturate=True, ex=100, enx=True) == [3, 3]
        client.zadd("z", {"a": 1.5})
        assert client.zrevrank("z", "a", withscore=True) == [0, 1.5]
        assert client.zunionstore("{z}2", ["z", "z"], aggregate="COUNT") == 1
        assert client.zscore("{z}2", "a") == 2
        if is_sharded:
            assert "CROSSSLOT" in str(cluster.nodes[0].call(*split("MSETEX 2 a 1 b 2")))
            assert "syntax error" in str(cluster.nodes[0].call(*split("MSETEX 2 a 1")))
