"""What INFO, the log, the memory limit and the change feed show of `redeliver-keys`."""

import re

import pytest

from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.replication.replica.test_redelivery import (
    QUEUE,
    RETURN_SECONDS,
    items,
    lose,
    take,
    worker_at,
)
from tests.server.node.host.test_memory_division import LIMITED, scale_down, storage


@pytest.fixture
def cluster():
    with SimulatedReplicatedCluster() as cluster:
        cluster.advance(RETURN_SECONDS)
        yield cluster


def counts(node):
    info = node.info("stats")
    return [int(info[f"redelivery_{name}"]) for name in ("unconfirmed", "returned", "dropped")]


def logged(node):
    return re.findall(r"popped elements that (?:were )?(\w+).*: (\d+)", node.log_text())


def restart(server, node):
    node.kill()
    server.start(node)
    server.advance(1)


@pytest.mark.parametrize("is_leader", [False, True])
def test_all_nodes_count_returns_and_the_leader_logs_them(cluster, is_leader):
    node = cluster.leader() if is_leader else cluster.followers()[0]
    take(node, "1"), take(node, "2"), take(node, "3", key="queue:b")
    node.call("SET", "queue:b", "text")
    assert counts(node) == [3, 0, 0]
    leader = lose(cluster, node)
    cluster.start(node)
    cluster.advance(1)
    assert [counts(each) for each in cluster.nodes] == [[0, 2, 1]] * 3
    assert logged(leader) == [("returned", "2"), ("dropped", "1")]
    assert not any([logged(each) for each in cluster.nodes if each is not leader])


def test_a_start_logs_its_own_returns_and_no_earlier_ones():
    with SimulatedServer() as server:
        node = server.nodes[0]
        take(node, "job")
        for _ in range(2):
            restart(server, node)
            assert (counts(node), logged(node)) == ([0, 1, 0], [("returned", "1")])


def test_frequent_returns_share_a_line(cluster):
    node = cluster.leader()
    node.call("LPUSH", QUEUE, "job")
    for _ in range(5):
        worker = worker_at(node)
        worker.send("BRPOP", QUEUE, "0")
        worker.close()
        cluster.advance(0.5)
    cluster.advance(10)
    assert logged(node) == [("returned", "1"), ("returned", "4")]


def test_info_omits_a_pop_that_is_not_committed(cluster):
    leader, followers = cluster.leader(), cluster.followers()
    take(leader, "1")
    worker, observer = worker_at(leader), worker_at(leader)
    observer.call("PING")
    for follower in followers:
        follower.pause()
    push = ["EVAL", "return redis.call('LPUSH', KEYS[1], 'job')", "1", QUEUE]
    worker.send_all(push, f"BRPOP {QUEUE} 0")
    cluster.advance(0.05)
    assert leader.machine.node.replica.keyspace.deliveries.elements == 2
    assert b"redelivery_unconfirmed:1\r\n" in observer.call("INFO", "stats")
    for follower in followers:
        follower.resume()
    cluster.advance(0.1)
    assert counts(leader) == [2, 0, 0]


def test_unconfirmed_elements_count_as_memory_and_the_cache_gives_way():
    with SimulatedServer(*LIMITED) as server:
        scale_down(server)
        node, size = server.nodes[0], 20_000
        server.advance(1)
        cache_bytes = storage(node, "cache_limit_bytes")
        worker = take(node, "+" * size)
        server.advance(1)
        info = node.info("memory")
        assert size < int(info["mem_redelivery"]) < int(info["used_memory"])
        assert node.redis().memory_stats()["dataset.bytes"] > size
        assert storage(node, "cache_limit_bytes") < cache_bytes - size
        worker.call("PING")
        server.advance(1)
        assert node.info("memory")["mem_redelivery"] == "0"
        assert storage(node, "cache_limit_bytes") > cache_bytes - size // 2


@pytest.mark.slow
@pytest.mark.parametrize("end", ["confirmed", "crash", "crash after a checkpoint"])
def test_large_running_jobs_wait_on_disk(end):
    def files():
        return [each for each in node.machine.disk.names(DIRECTORY) if each.startswith("value-")]

    with SimulatedServer("--cache-memory", "1mb") as server:
        node, jobs = server.nodes[0], [b"%d" % number * 200_000 for number in range(10)]
        node.call("RPUSH", QUEUE, *jobs)
        worker = worker_at(node)
        worker.send_all(*[f"BLPOP {QUEUE} 0"] * 8, f"BLMPOP 0 1 {QUEUE} LEFT COUNT 2")
        assert [worker.reply()[1] for _ in range(9)] == [*jobs[:8], jobs[8:]]
        assert len(files()) == 4  # the others fit into the first MiB
        if end == "confirmed":
            worker.call("PING")
        else:
            if end == "crash after a checkpoint":
                node.call("SAVE")
            node.kill()
            server.start(node)
        server.advance(2)
        assert items(node) == ([] if end == "confirmed" else jobs)
        assert files() == []


def test_the_feed_shows_a_return_as_a_push(cluster):
    node = cluster.followers()[0]
    assert node.call("RESPKV.FEED", "ON", "__feed__", "1000") == b"OK"
    take(node, "confirmed").call("PING")
    take(node, "job")
    events = lose(cluster, node).call("XRANGE", "__feed__", "-", "+")
    assert {fields[5] for _, fields in events} == {QUEUE.encode()}
    assert [fields[3] for _, fields in events] == [b"lpush", b"rpop", b"del"] * 2 + [b"rpush"]


def test_a_flush_forgets_the_jobs_of_a_database_that_a_checkpoint_omits(cluster):
    node, other = cluster.followers()
    worker = worker_at(node)
    worker.pipeline("SELECT 3", f"LPUSH {QUEUE} job", f"BRPOP {QUEUE} 0")
    other.call("SAVE")
    restart(cluster, other)
    assert counts(other) == [1, 0, 0]
    other.call("FLUSHALL")
    assert (items(other), counts(other)) == ([], [0, 0, 0])
