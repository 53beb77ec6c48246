"""`redeliver-keys` beside other features: none of them may lose or double a job."""

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster
from tests.replication.replica.test_redelivery import QUEUE, RETURN_SECONDS, items, lose, worker_at

ENDLESS = "while true do end"
ENTRY_BYTES = 1_200_000  # more than fit into one entry


@pytest.fixture
def cluster():
    with SimulatedReplicatedCluster("--busy-reply-threshold", "500") as cluster:
        cluster.advance(RETURN_SECONDS)
        yield cluster


def test_a_job_returns_although_its_pop_has_woken_a_reader_of_the_feed(cluster):
    node, other = cluster.followers()
    node.call("LPUSH", QUEUE, "job")
    assert node.call("RESPKV.FEED", "ON", "__feed__", "100") == b"OK"
    reader = worker_at(other)
    reader.send("XREAD", "BLOCK", "0", "STREAMS", "__feed__", "$")
    cluster.advance(0.1)
    assert worker_at(node).call("BRPOP", QUEUE, "0")[1] == b"job"
    assert b"rpop" in reader.reply()[0][1][0][1]
    assert items(lose(cluster, node)) == [b"job"]


@pytest.mark.slow
def test_a_close_confirms_a_job_before_the_rest_of_its_batch_is_applied(cluster):
    node = cluster.followers()[0]
    node.call("LPUSH", QUEUE, "job")
    worker, *writers = (worker_at(node) for _ in range(3))
    cluster.limit(cluster.leader(), node, 4 * ENTRY_BYTES)
    cluster.advance(0.01)
    node.pause()  # so that the three share a batch
    worker.send("BRPOP", QUEUE, "0")
    for writer in writers:
        cluster.advance(0.005)
        writer.send("EVAL", f"return redis.call('SET', 'a', string.rep('x', {ENTRY_BYTES}))", "0")
    cluster.advance(0.005)
    node.resume()
    assert worker.reply()[1] == b"job"
    worker.close()
    cluster.advance(1)
    assert items(node) == []


@pytest.mark.slow
@pytest.mark.parametrize("is_lost", [False, True])
def test_a_pop_that_has_waited_behind_its_busy_script_is_like_any_other(cluster, is_lost):
    leader = cluster.leader()
    leader.call("LPUSH", QUEUE, "job")
    worker, large, other = (worker_at(leader) for _ in range(3))
    worker.send("EVAL", ENDLESS, "0")
    cluster.advance(0.05)
    worker.send("BRPOP", QUEUE, "0")
    cluster.advance(0.05)
    large.send("SET", "a", "x" * ENTRY_BYTES)  # seals the batch of the pop
    cluster.advance(0.05)
    other.send("SET", "b", "1")
    cluster.advance(0.7)
    assert leader.call("SCRIPT", "KILL") == b"OK"
    assert "killed" in str(worker.reply())
    assert worker.reply()[1] == b"job"
    if not is_lost:
        worker.close()
        cluster.advance(0.5)
    assert items(lose(cluster, leader)) == [b"job"] * is_lost


@pytest.mark.slow
@pytest.mark.parametrize("pops_again", [False, True])
def test_a_flush_that_is_undone_does_not_hide_a_confirmation(request, monkeypatch, pops_again):
    monkeypatch.setattr("tests.simulation.model.limits.SCRIPT_CALLS", 20)
    cluster = request.getfixturevalue("cluster")
    leader = cluster.leader()
    leader.call("LPUSH", QUEUE, "job")
    worker, script = (worker_at(leader) for _ in range(2))
    assert worker.call("BRPOP", QUEUE, "0")[1] == b"job"
    source = (
        "redis.call('FLUSHALL') for i = 1, 2e6 do end for i = 1, 30 do redis.call('INCR', 'n') end"
    )
    script.send("EVAL", source, "0")
    cluster.advance(0.02)
    if pops_again:
        worker.send("BRPOP", "queue:other", "0")
    else:
        worker.close()
    assert "undone" in str(script.reply())
    cluster.advance(1)
    assert items(leader) == []
