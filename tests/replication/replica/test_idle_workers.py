"""What workers cost while they wait for jobs, and that the savings change nothing for them."""

from itertools import pairwise

import pytest

from respkv.replication.replica.core import blocking, deferred_calls
from respkv.testing.simulation.world import MILLISECOND
from tests.harness.client import InlineClient
from tests.harness.dev_cluster import respkv
from tests.harness.process import ServerProcess
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)
from tests.harness.wait import wait_until

GROUP_READ = "XREADGROUP GROUP group me BLOCK 1000 STREAMS stream >"
NO_GROUP = "NOGROUP No such key 'stream' or consumer group 'group' in XREADGROUP with GROUP option"
ENTRY = [b"1-1", [b"f", b"v"]]
POLLS = [  # the poll, a write that serves it, and its reply
    ("brpop other jobs 1", "RPUSH jobs a", [b"jobs", b"a"]),
    ("BLPOP jobs 1", "EVAL \"redis.call('RPUSH', 'jobs', 'a')\" 0", [b"jobs", b"a"]),
    ("BLMOVE jobs active LEFT RIGHT 1", "RPUSH jobs a", b"a"),
    ("BRPOPLPUSH jobs active 0.5", "RENAME active jobs", b"a"),
    ("BLMPOP 1 1 jobs LEFT COUNT 2", "MULTI;RPUSH jobs a b;EXEC", [b"jobs", [b"a", b"b"]]),
    ("BZPOPMIN jobs 1", "ZADD jobs 1 a", [b"jobs", b"a", b"1"]),
    ("BZMPOP 1 1 jobs MAX", "ZADD jobs 1 a", [b"jobs", [[b"a", b"1"]]]),
    ("XREAD BLOCK 1000 STREAMS stream new $ $", "XADD new 1-1 f v", [[b"new", [ENTRY]]]),
    (GROUP_READ, "XADD stream 1-1 f v", [[b"stream", [ENTRY]]]),
    (GROUP_READ, "DEL stream", NO_GROUP),
    ("BLPOP jobs 1", "SET jobs text", None),
    ("BLPOP moved 1", "SELECT 1;RPUSH moved a;SWAPDB 0 1", [b"moved", b"a"]),
]


def entries(node: SimulatedNode) -> int:
    return node.machine.node.replica.raft.last_index


def blocked(cluster: SimulatedCluster, node: SimulatedNode, poll: str) -> InlineClient:
    worker = InlineClient(node)
    worker.send_all(poll)
    cluster.advance(0.01)
    return worker


def with_group(node: SimulatedNode) -> InlineClient:
    client = InlineClient(node)
    client.pipeline(
        "XGROUP CREATE stream group $ MKSTREAM", "XGROUP CREATECONSUMER stream group me"
    )
    return client


def start_polling(cluster: SimulatedCluster, workers: int, polls: int) -> list:
    """Start workers at all nodes, evenly over a second."""
    tasks = []
    for number in range(workers):
        worker = InlineClient(cluster.nodes[number % len(cluster.nodes)])
        tasks.append(cluster.spawn(lambda at=worker: [at("BRPOP jobs 1") for _ in range(polls)]))
        cluster.advance(1 / workers)
    return tasks


def test_idle_polls_are_not_logged_and_any_write_serves_them() -> None:
    with SimulatedServer() as server:
        node = server.leader()
        client = with_group(node)
        for poll, write, reply in POLLS:
            before = entries(node)
            assert InlineClient(node).pipeline(poll, poll, "PING") == [None, None, b"PONG"]
            worker = blocked(server, node, poll)
            assert entries(node) == before, poll
            client.pipeline(*write.split(";"))
            assert worker.reply() == reply


def test_a_poll_that_fails_or_finds_data_is_answered_at_once() -> None:
    with SimulatedServer() as server:
        client = with_group(server.leader())
        assert client("BLPOP jobs stream 1").startswith("WRONGTYPE")
        assert client("BLMOVE jobs active UP LEFT 1") == "ERR syntax error"
        assert client("BLPOP jobs -1") == "ERR timeout is negative"
        assert client(GROUP_READ.replace("group", "other")).startswith("NOGROUP")
        assert client(GROUP_READ.replace(">", "0")) == [[b"stream", []]]
        server.leader().hang_disk(0.1)
        blocked(server, server.leader(), "RPUSH jobs a")
        assert client("BLPOP jobs 1") == [b"jobs", b"a"]


def test_calls_keep_their_order_and_those_that_ended_pop_nothing() -> None:
    with SimulatedServer() as server:
        node = server.leader()
        client, unblocked = InlineClient(node), InlineClient(node)
        unblock = f"CLIENT UNBLOCK {unblocked('CLIENT ID')}"
        unblocked.send_all("BLPOP jobs 9")
        timed_out = blocked(server, node, "BLPOP jobs old 0.2")
        first = blocked(server, node, "BLPOP jobs 9")
        assert client.pipeline(unblock, unblock) == [1, 0]  # logs all three calls
        before = entries(node)
        blocked(server, node, "BLPOP jobs closed 9").close()
        second = blocked(server, node, "BLPOP jobs new newer 9")
        assert unblocked.reply() is timed_out.reply() is None
        info = node.info("clients")
        assert (info["blocked_clients"], info["total_blocking_keys"]) == ("2", "3")
        assert entries(node) == before
        assert client.pipeline("RPUSH jobs a b c", "LLEN jobs") == [3, 1]
        assert (first.reply()[1], second.reply()[1]) == (b"a", b"b")
        node.kill()
        server.start(node)
        assert InlineClient(node)("LRANGE jobs 0 -1") == [b"c"]


def test_a_call_that_times_out_behind_a_push_gets_the_element() -> None:
    with SimulatedServer() as server:
        node = server.leader()
        worker = blocked(server, node, "BLPOP jobs 0.2")
        InlineClient(node)("SET logs it")
        node.hang_disk(0.5)
        assert InlineClient(node)("RPUSH jobs a") == 1
        assert worker.reply() == [b"jobs", b"a"]


def test_a_polling_consumer_does_not_look_idle(monkeypatch) -> None:
    monkeypatch.setattr(deferred_calls, "SEEN_DELAY_MS", 4_500)
    with SimulatedServer() as server:
        node = server.leader()
        client = with_group(node)

        def idle_ms() -> int:
            return node.redis().xinfo_consumers("stream", "group")[0]["idle"]

        client.pipeline(GROUP_READ, GROUP_READ)
        assert 1_000 <= idle_ms() < 1_100
        client.pipeline(GROUP_READ, GROUP_READ, GROUP_READ)
        node.kill()
        server.start(node)
        assert 1_000 <= idle_ms() < 2_000


def test_polls_cease_to_be_logged_after_a_write_to_a_slow_disk() -> None:
    with SimulatedServer() as server:
        node = server.leader()
        node.machine.sync_us, node.machine.quick_syncs = (150 * MILLISECOND,) * 2, 0
        tasks, before = start_polling(server, 20, 4), entries(node)
        InlineClient(node)("SET a b")
        assert [task.result() for task in tasks] == [[None] * 4] * 20
        assert entries(node) - before <= 5


def test_the_timeouts_of_a_replicated_node_share_entries() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.leader()
        workers = [blocked(cluster, node, "BRPOP jobs 1") for _ in range(20)]
        cluster.advance(0.7)
        before = entries(node)
        assert node.blocked_clients() == 20
        assert [worker.reply() for worker in workers] == [None] * 20
        assert entries(node) - before <= 6


def test_a_failover_blocks_the_calls_again_a_few_at_a_time(monkeypatch) -> None:
    monkeypatch.setattr(blocking, "REBLOCKED_COST_MAX", 3_000)  # three calls
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        workers = [blocked(cluster, node, "BLPOP jobs 0") for _ in range(30)]
        replica = node.machine.node.replica
        term, counts = replica.raft.term, []
        replica.after_entry = lambda: counts.append(len(replica.keyspace.blocked.by_id))
        cluster.leader().kill()
        while replica.applied_term == term:
            cluster.advance(0.001)
        workers.pop().close()
        client = InlineClient(node)
        assert client("RPUSH jobs 0 1") == 2
        assert counts[-1] < 15  # the write has not waited for all calls
        cluster.advance(0.5)
        assert max(after - before for before, after in pairwise(counts)) == 3
        assert client.pipeline("RPUSH jobs " + " ".join(map(str, range(2, 30))), "LLEN jobs") == [
            28,
            1,
        ]
        assert [int(worker.reply()[1]) for worker in workers] == list(range(29))
        assert replica.raft.term == term + 1


@pytest.mark.slow
def test_waiting_workers_survive_growth_into_replicated_mode(tmp_path) -> None:
    with (
        ServerProcess(tmp_path / "data") as server,
        InlineClient(server) as worker,
        InlineClient(server) as client,
    ):
        worker.send_all("BLPOP jobs 600")
        wait_until(lambda: b"blocked_clients:1" in client("INFO clients"))
        assert respkv("cluster", "grow", "--port", str(server.port)).returncode == 0
        assert b"total_blocking_keys:1" in client("INFO clients")
        assert client.pipeline("RPUSH jobs a", "LLEN jobs") == [1, 0]
        assert worker.reply() == [b"jobs", b"a"]
