"""After an undo, similar calls wait and take turns. None is refused because of another."""

from functools import partial
from random import Random

import pytest

from respkv.replication.replica.execution.undo import traits_of
from respkv.testing.simulation.world import SECOND
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.sockets import let_pass
from tests.harness.wait import wait_until
from tests.server.node.replicated.test_batches_with_scripts import send_together
from tests.server.node.undo.calls import KEYS, MOVE, TOO_MANY, UNDONE, undo_count

pytestmark = pytest.mark.slow

# One script and one key for every queue, as in Dramatiq. The arguments: a count, and a name.
PUSH = "for _ = 1, ARGV[1] do redis.call('RPUSH', KEYS[1], ARGV[2]) end return ARGV[2]"
WAYS = {
    "EVAL": lambda call, _: [call],
    "once": lambda call, number: [["RESPKV.ONCE", f"id{number}", "1", *call]],
    "transaction": lambda call, _: ["MULTI", call, "EXEC"],
}


def push(count, name):
    return ["EVAL", PUSH, "1", "{a}log", str(count), name]


def test_a_retry_runs_as_soon_as_it_fits(site):
    _, node = site
    assert UNDONE in str(node.call(*TOO_MANY))
    assert UNDONE in str(node.pipeline("MULTI", "INCR {a}n", TOO_MANY, "EXEC")[-1])
    assert node.call("LTRIM", "{a}due", "0", "9") == b"OK"
    assert node.call(*TOO_MANY) == 10
    assert node.call("GET", "{a}n") is None


def test_each_call_of_a_batch_is_undone_at_most_once(site):
    cluster, node = site
    replies = node.pipeline(TOO_MANY, "LTRIM {a}due 0 24", TOO_MANY, "LTRIM {a}due 0 9", TOO_MANY)
    assert [UNDONE in str(reply) for reply in replies] == [True, False, True, False, False]
    assert (replies[-1], undo_count(cluster)) == (10, 2)


@pytest.mark.parametrize("way", WAYS)
def test_workers_that_share_a_batch_let_other_clients_go_first(site, way):
    cluster, node = site
    calls = [WAYS[way]([*TOO_MANY, str(number)], number) for number in range(10, 30)]
    *workers, operator = send_together(cluster, node, *calls, ["LTRIM {a}due 0 9"])
    assert operator.reply() == b"OK"
    replies = [worker.replies(len(call))[-1] for worker, call in zip(workers, calls, strict=True)]
    assert sum([UNDONE in str(reply) for reply in replies]) == undo_count(cluster) == 2
    moved = [reply[0] if way == "transaction" else reply for reply in replies[2:]]
    assert sorted(moved) == [0] * 17 + [10]


@pytest.mark.parametrize("way", WAYS)
def test_the_calls_of_clients_that_have_closed_wait_too(site, way):
    cluster, node = site
    calls = [WAYS[way]([*TOO_MANY, str(number)], number) for number in range(8)]
    node.call("CONFIG", "SET", "late-write-ms", "0")
    *workers, operator = [node.raw_client() for _ in range(len(calls) + 1)]
    assert {client.call("PING") for client in [*workers, operator]} == {b"PONG"}
    node.pause()
    for worker, call in zip(workers, calls, strict=True):
        worker.send_all(*call)
        worker.close()
        cluster.advance(0.02)
    operator.send("LTRIM", "{a}due", "0", "9")
    cluster.advance(0.02)
    node.resume()
    assert operator.reply() == b"OK"
    cluster.advance(3)
    assert (undo_count(cluster), node.call("LLEN", "{a}queue")) == (2, 10)
    assert b"cmd=e" not in node.call("CLIENT", "LIST")


def test_a_user_who_may_only_send_evalsha_gets_no_other_error(site):
    cluster, node = site
    sha = node.call("SCRIPT", "LOAD", MOVE)
    node.call("ACL", "SETUSER", "worker", "on", "nopass", "~*", "+@all", "-eval")
    workers = [node.raw_client() for _ in range(4)]
    assert {worker.call("AUTH", "worker", "any") for worker in workers} == {b"OK"}
    for worker in workers:
        worker.send("EVALSHA", sha, *KEYS)
    assert all([UNDONE in str(worker.reply()) for worker in workers])
    assert undo_count(cluster) == 4


def test_a_small_call_goes_before_the_workers_of_two_large_queues(site):
    cluster, node = site
    workers = send_together(cluster, node, *[[push(21 + at % 2, f"q{at % 2}")] for at in range(12)])
    assert all([UNDONE in str(worker.reply()) for worker in workers[:2]])
    undone = undo_count(cluster)
    assert node.call(*push(1, "small")) == b"small"
    assert undo_count(cluster) <= undone + 1 < len(workers)


def test_a_long_pipeline_keeps_its_order_after_an_undo(site):
    _, node = site
    for count in (30, 31):
        assert UNDONE in str(node.call(*push(count, f"large {count}")))
    calls = [call for at in range(50) for call in (push(1, "small"), "LLEN {a}log")]
    assert node.pipeline(*calls)[1::2] == list(range(1, 51))


@pytest.mark.parametrize("seed", range(3))
def test_calls_that_fit_run_once_and_in_order_among_others_that_do_not(site, seed):
    cluster, node = site
    nodes = cluster.nodes if isinstance(cluster, SimulatedReplicatedCluster) else [node]

    def work(number):
        random, client, kept = (
            Random(10 * seed + number),
            nodes[number % len(nodes)].raw_client(),
            [],
        )
        for step in range(5):
            counts = [random.choice([1, 1, 1, 21 + step]) for _ in range(random.choice([1, 1, 3]))]
            calls = [(count, f"{number}.{step}.{at}") for at, count in enumerate(counts)]
            for call in calls:
                client.send(*push(*call))
                let_pass(cluster.world, random.choice([0, 0.001, 0.02]))
            for (count, name), reply in zip(calls, client.replies(len(calls)), strict=True):
                assert reply == name.encode() if count == 1 else UNDONE in str(reply)
                kept += [name.encode()] * (count == 1)
        return kept

    kept = [task.result() for task in [cluster.spawn(partial(work, number)) for number in range(5)]]
    log = node.call("LRANGE", "{a}log", "0", "-1")
    assert [[name for name in log if name.startswith(b"%d." % at)] for at in range(5)] == kept


def test_a_small_count_does_not_wait_behind_large_ones_that_all_differ(site):
    cluster, node = site
    workers = send_together(cluster, node, *[[push(100 + at, "q")] for at in range(12)])
    assert all([UNDONE in str(worker.reply()) for worker in workers[:2]])
    undone = undo_count(cluster)
    assert node.call(*push(1, "q")) == b"q"
    assert undo_count(cluster) <= undone + 1 < len(workers)


def test_a_small_call_has_its_turn_during_a_long_pause(site):
    cluster, node = site
    send_together(cluster, node, *[[push(21 + at % 2 * 100, f"q{at % 2}")] for at in range(12)])
    wait_until(lambda: undo_count(cluster) >= 3)
    for each in cluster.nodes:
        pause = each.machine.node.undo_pause
        if pause.patterns:
            pause.add(10_000, traits_of([word.encode() for word in push(21, "q0")]))
    began = cluster.world.now
    assert node.call(*push(1, "small")) == b"small"
    assert cluster.world.now - began < SECOND
