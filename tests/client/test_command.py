"""RESPKV.ONCE as any client library sees it, on simulated nodes."""

from collections.abc import Iterator
from hashlib import sha1
from typing import Any

import pytest

from respkv.base.clock import SeededRng
from respkv.data.keyspace.snapshots.state import state_digest
from tests.data.commands.generated_calls import CallGenerator
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

SCRIPT = "return{redis.call('INCR',KEYS[1]),math.random(1e9)}"
SHA = sha1(SCRIPT.encode()).hexdigest()
# Each adds 1 to the key n. ONCE stands for the command, a client id and a sequence.
REQUESTS = [
    "ONCE INCR n",
    "ONCE iNcrByFloat n 1",
    f"ONCE EVAL {SCRIPT} 1 n",
    "ONCE EVAL redis.call('INCR',KEYS[1])error() 1 n",
    "MULTI; INCR n; LPOP n; ZINCRBY {n}z 1.5 m; PING; ONCE EXEC",
    "WATCH n; MULTI; INCR n; ONCE EXEC",
    "MULTI; INCR n; GET n; ECHO e; ONCE EXEC",
    f"MULTI; EVAL {SCRIPT} 1 n; SADD {{n}}s a b c; SPOP {{n}}s; ONCE EXEC",
]


def send(node: SimulatedNode, request: str, ticket: str = "c 1") -> Any:
    """Return the last reply to commands on a new connection; an error as its code."""
    lines = request.replace("ONCE", f"RESPKV.ONCE {ticket}").split(";")
    return _plain(node.pipeline(*[line.split() for line in lines])[-1])


def _plain(reply: Any) -> Any:
    if isinstance(reply, list):
        return list(map(_plain, reply))
    return str(reply).split()[0] if isinstance(reply, Exception) else reply


@pytest.fixture
def cluster() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster() as cluster:
        yield cluster
        send(cluster.leader(), "DEL last")
        cluster.advance(0.5)
        assert (
            len({state_digest(node.machine.node.replica.keyspace) for node in cluster.nodes}) == 1
        )


def send_all(node: SimulatedNode) -> list[Any]:
    return [send(node, request, f"c{number} 1") for number, request in enumerate(REQUESTS)]


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
def test_a_repeat_gets_the_first_reply_at_any_node_and_after_restarts(
    cluster: SimulatedReplicatedCluster, at_leader: bool
) -> None:
    first = send_all(cluster.leader() if at_leader else cluster.followers()[0])
    assert first[4] == [5, "WRONGTYPE", b"1.5", b"PONG"]
    assert [send_all(node) for node in cluster.nodes] == [first] * 3
    for node in cluster.nodes:
        node.kill()
    cluster.start(*cluster.nodes)
    assert send_all(cluster.leader()) == first
    assert send(cluster.leader(), f"SCRIPT FLUSH; ONCE EVALSHA {SHA} 1 n", "c2 1") == first[2]
    assert int(send(cluster.leader(), "GET n")) == len(REQUESTS)


def test_a_pipeline_with_one_ticket_runs_once_or_is_refused_as_a_whole(cluster):
    def call(node, client, commands):
        return _plain(node.call("RESPKV.ONCE", client, "1", "RESPKV.PIPELINE", commands))

    for rest in ("GET n", "BLPOP l 0", "SELECT 1", "RESPKV.SWEEP 1", "EVAL x 0", "*2", "*x"):
        assert call(cluster.leader(), rest[:3], f"INCR n\r\n{rest}\r\n") is None
    writes = "INCR n\r\nSADD n 1\r\nincr n\r\n"
    assert call(cluster.followers()[0], "c", writes) == [1, "WRONGTYPE", 2]
    for limit in (1, 0):
        send(cluster.leader(), f"CONFIG SET maxmemory {limit}")
        cluster.advance(0.5)
        for node in [cluster.leader(), *cluster.followers()]:
            assert call(node, "c", writes) == [1, "WRONGTYPE", 2]
            assert call(node, "refused", writes) is None


def test_cluster_mode_routes_by_the_wrapped_keys() -> None:
    with SimulatedCluster("--cluster-partitions", "4") as cluster:
        leader = cluster.leader_of(b"n")
        first = send_all(leader)
        other = next(node for node in cluster.nodes if node is not leader)
        assert send_all(other)[:4] == ["MOVED"] * 4
        assert send(leader, "ONCE MSET n 1 m 2") == "CROSSSLOT"
        for refused in ("FLUSHALL", "BLPOP n 0", "RESPKV.SEAL"):
            assert send(leader, f"ONCE {refused}") == "ERR"
        leader.kill()
        cluster.wait_ready()
        assert send_all(cluster.leader_of(b"n")) == first
        assert int(send(cluster.leader_of(b"n"), "GET n")) == len(REQUESTS)


def test_sequences_steps_and_refusals(cluster: SimulatedReplicatedCluster) -> None:
    node = cluster.followers()[0]
    tickets = ["5.2", "5.1", "5.2", "9", "5.1", "x", "10.", "10.x", "-1", "1" * 19]
    replies = [send(node, "ONCE INCR n", f"c {ticket}") for ticket in tickets]
    assert replies == [1, 2, 1, 3, "ONCESTALE", *["ERR"] * 5]
    assert send(node, "ONCE DECR n", "c 9") == "ONCEMISMATCH"
    refused = [
        "",
        "INCR",
        "NOPE",
        "XREAD BLOCK 0 STREAMS s $",
        "PUBLISH c m",
        "ONCE INCR n",
        "RESPKV.SWEEP 1",
        "EXEC",
    ]
    assert {send(node, f"ONCE {call}", "c 10") for call in refused} == {"ERR"}
    assert send(node, "MULTI; ONCE INCR n; EXEC", "c 10") == "EXECABORT"
    assert send(node, f"ONCE EVALSHA {SHA} 1 n", "c 10") == "NOSCRIPT"
    send(cluster.leader(), f"EVAL {SCRIPT} 1 other")
    assert send(node, f"ONCE EVALSHA {SHA} 1 n", "c 10")[0] == 4
    assert send(node, "ONCE GET n; FLUSHALL; ONCE GET n", "c 11") == b"4"
    assert send(node, "ONCE ZINCRBY z 1.5 m; HELLO 3; ONCE ZINCRBY z 1.5 m", "c 12") == 1.5
    assert send(node, "respkv.once a 1 INCR n; respkv.once b 1 INCR n; ONCE DECR n", "b 2") == 1
    assert send(node, "SETRANGE s 3000000 x; ONCE GETDEL s; ONCE GETDEL s", "c 13") == "ONCEREPLY"


@pytest.mark.parametrize("read", ["", "GET m;"])
def test_discard_settles_a_transaction_whose_watches_are_lost(
    cluster: SimulatedReplicatedCluster, read: str
) -> None:
    node, queued = cluster.followers()[0], f"MULTI; INCR n; PUBLISH news m; {read}"
    with node.raw_client() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        assert send(node, f"WATCH n; {queued} ONCE EXEC")[:2] == [1, 1]
        assert send(node, f"{queued} ONCE DISCARD")[:2] == [1, 0]
    assert send(node, f"{queued} ONCE DISCARD", "c 2") is None
    assert send(node, f"{queued} ONCE EXEC", "c 2") is None
    assert send(node, "GET n") == b"1"


def test_users_need_the_wrapped_permission_and_share_no_records(
    cluster: SimulatedReplicatedCluster,
) -> None:
    node = cluster.followers()[0]
    send(node, "ACL SETUSER ann on >p ~n +incr +eval")
    assert send(node, "ONCE INCR n") == 1
    assert send(node, "AUTH ann p; ONCE INCR n; ONCE INCR n") == 2
    assert "client id" in str(node.call("RESPKV.ONCE", "ann c", "1", "INCR", "n"))
    for call in ("INCR m", "DECR n"):
        assert send(node, f"AUTH ann p; ONCE {call}", "c 2") == "NOPERM"
    for number, each in enumerate(cluster.nodes):
        send(each, "AUTH ann p; ONCE EVAL redis.call('INCR','m') 0", f"d {number}")
    assert send(node, "GET m") is None
    assert send(node, "ACL SETUSER ann -incr; AUTH ann p; ONCE INCR n") == "NOPERM"


def test_maxmemory_pause_and_tracking_apply(cluster: SimulatedReplicatedCluster) -> None:
    node = cluster.leader()
    with node.raw_client(3) as cache:
        cache.pipeline("CLIENT TRACKING on", "RESPKV.ONCE cache 1 GET n")
        assert send(node, "ONCE INCR n") == 1
        assert list(cache.replies(1)[0]) == [b"invalidate", [b"n"]]
    send(node, "CONFIG SET maxmemory 1")
    cluster.advance(0.5)
    assert [send(node, "ONCE INCR n", ticket) for ticket in ("c 1", "c 2")] == [1, "OOM"]
    send(node, "CONFIG SET maxmemory 0; CLIENT PAUSE 60000 WRITE")
    cluster.spawn(lambda: send(node, "ONCE INCR n", "c 2"))
    cluster.advance(0.5)
    assert send(node, "GET n") == b"1"
    send(node, "CLIENT UNPAUSE")
    cluster.advance(0.5)
    assert send(node, "GET n") == b"2"
    assert send(node, "ONCE INCR n", "c 2") == 2


@pytest.mark.slow
def test_replicas_store_the_same_reply_to_every_command(
    cluster: SimulatedReplicatedCluster,
) -> None:
    """The nodes' encodings differ, so a reply that depends on them would change the digests."""
    calls = CallGenerator(SeededRng(1), json=True)
    node, other = cluster.followers()
    for kind in ("hash", "zset"):
        assert send(node, f"RESPKV.CONFIG LOCAL {kind}-max-listpack-entries 0") == b"OK"
    node.pipeline(*calls.setup())
    wrapped = [[b"RESPKV.ONCE", b"c", b"1.%d" % at, *calls.generate_any()] for at in range(600)]
    assert repr(node.pipeline(*wrapped)) == repr(other.pipeline(*wrapped))


def test_block_counts_as_an_option_but_not_as_a_name(
    cluster: SimulatedReplicatedCluster,
) -> None:
    node, read = cluster.leader(), "GROUP streams block STREAMS block >"
    send(node, "XGROUP CREATE block streams 0 MKSTREAM")
    assert send(node, f"ONCE XREADGROUP BLOCK 10 {read}") is None
    assert send(node, "ONCE XREAD BLOCK 10 STREAMS block $") == "ERR"
    send(node, "XADD block 1 a b")
    for _ in range(2):
        assert send(node, f"ONCE XREADGROUP {read}") == [[b"block", [[b"1-0", [b"a", b"b"]]]]]


def test_statistics_logs_and_size_limits_see_the_wrapped_call(
    cluster: SimulatedReplicatedCluster,
) -> None:
    node = cluster.nodes[0]
    node.call("CONFIG", "SET", "refuse-huge-commands", "yes", "slowlog-log-slower-than", "0")
    for kind in ("request", "reply"):
        node.call("CONFIG", "SET", f"commandlog-{kind}-larger-than", "0")
    assert node.call("RESPKV.ONCE", "logged", "1", "SADD", "set", "member") == 1
    for log in ("slow", "large-request", "large-reply"):
        entries = node.call("COMMANDLOG", "GET", "-1", log)
        assert [b"SADD", b"set", b"member"] in [entry[3] for entry in entries]
    assert b"cmdstat_sadd:calls=1," in node.call("INFO", "commandstats")
    with node.raw_client() as client:
        client.send_all([b"RESPKV.ONCE", b"logged", b"2", b"SPOP", b"set", b"30000"])
        assert "refuse-huge-commands" in str(client.replies(1)[0])
