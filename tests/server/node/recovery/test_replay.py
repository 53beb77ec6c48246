"""A server can replay what it has run: the replay pauses by time, and checkpoints keep it short."""

from collections import Counter

import pytest

from respkv.replication.replica.snapshots.threshold import REPLAY_MS
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until
from tests.server.node.recovery.faults import MODES, SLOW_MS, faulty

WRITES = 30
SCRIPT = f"for i = 1, {WRITES} do redis.call('RPUSH', 'list', 'slow') end"
TRANSACTION = ["MULTI", "SELECT 1", *["RPUSH list slow"] * WRITES, "EXEC"]
LOADS = {
    "entries": lambda node: [node.call("RPUSH", "list", "slow") for _ in range(WRITES)],
    "pipeline": lambda node: node.pipeline(*["RPUSH list slow"] * WRITES),
    "transaction": lambda node: node.pipeline(*TRANSACTION),
    "script": lambda node: node.call("EVAL", SCRIPT, "0"),
    "once": lambda node: node.call("RESPKV.ONCE", "client", "1", "EVAL", SCRIPT, "0"),
}


def lengths(node):
    _, first, _, second = node.pipeline("SELECT 0", "LLEN list", "SELECT 1", "LLEN list")
    return [first, second]


def slow_writes_in_one_turn(faults, node):
    return max(Counter([at for each, at in faults.slow_writes if each is node]).values())


@pytest.mark.parametrize("load", LOADS)
def test_a_replay_pauses_between_slow_commands(load):
    with faulty(SimulatedServer) as (cluster, faults):
        node = cluster.leader()
        LOADS[load](node)
        before = lengths(node), node.call("DBSIZE")
        node.kill()
        faults.slow_writes.clear()
        cluster.start(node)
        assert slow_writes_in_one_turn(faults, node) == 1
        assert (lengths(node), node.call("DBSIZE")) == before
        if load == "once":
            LOADS[load](node)
            assert lengths(node) == [WRITES, 0]


@pytest.mark.parametrize("load", ["transaction", "script"])
def test_no_read_sees_a_part_of_a_paused_entry(load):
    with faulty(SimulatedReplicatedCluster) as (cluster, faults):
        follower, seen = cluster.followers()[0], set()

        def read():
            with follower.raw_client() as client:
                client.pipeline("READONLY", f"SELECT {int(load == 'transaction')}")
                while WRITES not in seen:
                    seen.add(client.call("LLEN", "list"))

        task = cluster.spawn(read)
        cluster.advance(0.01)
        LOADS[load](cluster.leader())
        wait_until(lambda: WRITES in seen or task.error)
        assert seen == {0, WRITES}
        assert slow_writes_in_one_turn(faults, follower) == 1


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES.values(), ids=MODES)
@pytest.mark.parametrize("load", ["entries", "script"])
def test_checkpoints_bound_the_time_of_a_replay(mode, load):
    with faulty(mode) as (cluster, faults):
        for _ in range(10):
            LOADS[load](cluster.leader())
            cluster.advance(2)
        for node in cluster.nodes:
            node.kill()
        faults.slow_writes.clear()
        cluster.start(*cluster.nodes)
        assert lengths(cluster.leader()) == [10 * WRITES, 0]
        assert len(faults.slow_writes) * SLOW_MS <= 1.2 * REPLAY_MS * len(cluster.nodes)


@pytest.mark.slow
def test_a_start_that_is_killed_repeatedly_makes_progress():
    with faulty(SimulatedServer) as (cluster, faults):
        node = cluster.leader()
        node.machine.node.checkpoints.tick = lambda is_replaying: None  # as in release 0.5.0
        for _ in range(10):
            LOADS["entries"](node)
        for _ in range(6):
            node.kill()
            faults.slow_writes.clear()
            node.launch()
            while node.machine.node.loading and len(faults.slow_writes) < 4 * WRITES:
                cluster.advance(0.005)
        assert lengths(node) == [10 * WRITES, 0]


def test_the_number_of_databases_is_logged_although_the_first_start_was_killed():
    cluster = SimulatedServer()
    node = cluster.nodes[0]
    node.launch()
    while not (node.machine.booted and node.machine.node.replica.serving):
        cluster.world.run_until(cluster.world.next_time())
    node.kill()
    with cluster:
        assert node.pipeline("SET key value", "MOVE key 15", "SWAPDB 15 1") == [b"OK", 1, b"OK"]
        node.kill()
        node.machine.options["databases"] = "2"
        cluster.start(node)
        assert node.pipeline("SELECT 1", "GET key") == [b"OK", b"value"]


def test_a_follower_forwards_writes_after_it_has_replayed_its_log_again():
    with SimulatedReplicatedCluster() as cluster:
        follower = cluster.followers()[0]
        assert [follower.call("INCR", "count") for _ in range(3)] == [1, 2, 3]
        follower.machine.node.replica.state.mark_lost()  # as a failed read does
        cluster.advance(1)
        assert [follower.call("INCR", "count") for _ in range(2)] == [4, 5]
