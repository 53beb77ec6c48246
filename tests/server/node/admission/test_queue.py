"""While a node is behind, writers wait; none is refused or dropped."""

import pytest

from tests.harness.simulated import SimulatedServer
from tests.server.node.frontend.placements import placed
from tests.server.node.recovery.faults import MODES, faulty


def fall_behind(cluster, node, seconds):
    """Leave the node with a full round, which is answered only after this time."""
    assert node.call("SET", "load", "slow") == b"OK"
    for each in cluster.nodes:
        each.hang_disk(seconds)
    busy = node.raw_client()
    busy.send_all(*["INCR busy"] * 40)
    cluster.advance(0.01)
    return busy


def enqueue(cluster, node, *commands):
    client = node.raw_client()
    client.send_all(*commands)
    cluster.advance(0.003)
    return client


@pytest.mark.parametrize("mode", MODES)
def test_a_closed_client_keeps_its_place(mode):
    with faulty(MODES[mode]) as (cluster, _):
        node = cluster.leader()
        fall_behind(cluster, node, 0.2)
        gave_up = enqueue(cluster, node, "MULTI", "RPUSH order gave-up", "EXEC")
        cluster.advance(0.08)
        assert node.info("respkv")["admission_waiting_clients"] == "1"
        gave_up.close()
        enqueue(cluster, node, "RPUSH order at-once").close()
        cluster.advance(0.003)
        assert node.call("RPUSH", "order", "later") == 3
        assert node.call("LRANGE", "order", "0", "-1") == [b"gave-up", b"at-once", b"later"]


@pytest.mark.parametrize("one_gives_up", [False, True])
def test_the_oldest_go_first(one_gives_up):
    with faulty(SimulatedServer) as (cluster, _):
        node = cluster.leader()
        fall_behind(cluster, node, 0.2)
        first = enqueue(cluster, node, "SET other 1")
        clients = [enqueue(cluster, node, "GET n", "INCR n") for _ in range(4)]
        cluster.advance(0.08)
        assert node.call("GET", "n") is None
        if one_gives_up:
            first.close()
        expected = [[None, 1], [b"1", 2], [b"2", 3], [b"3", 4]]
        assert [each.replies(2) for each in clients] == expected


def test_waiting_writers_get_busy_behind_a_long_script():
    with faulty(SimulatedServer, "--busy-reply-threshold", "200") as (cluster, _):
        node = cluster.leader()
        node.call("SET", "load", "slow")
        script = enqueue(cluster, node, ["EVAL", "while true do end", "0", "x" * 40_000])
        writer = enqueue(cluster, node, "INCR n")
        assert node.info("respkv")["admission_waiting_clients"] == "1"
        assert str(writer.reply()).startswith("BUSY")
        assert node.call("SCRIPT", "KILL") == b"OK"
        script.reply()
        assert writer.call("INCR", "n") == 1


@pytest.mark.parametrize("mode", MODES)
def test_a_pipeline_that_advances_in_steps_runs_after_a_close(mode):
    with faulty(MODES[mode]) as (cluster, _):
        node = cluster.leader()
        fall_behind(cluster, node, 0.1)
        enqueue(cluster, node, *["WATCH other", "MULTI", "INCR n", "EXEC"] * 4).close()
        cluster.advance(1)
        assert node.call("INCR", "n") == 5


@pytest.mark.slow
@pytest.mark.parametrize("place", ["standalone", "leader", "follower", "cluster"])
def test_no_wait_behind_work_makes_a_write_late(place):
    with placed(place, "--busy-reply-threshold", "0") as at:
        cluster, node = at.cluster, at.node
        script = enqueue(cluster, node, ["EVAL", "while true do end", "1", "{t}n"])
        writes = ["INCR {t}n", "WATCH {t}other", "MULTI", "INCR {t}n", "EXEC"]
        enqueue(cluster, node, "CLIENT REPLY OFF", *writes).close()
        patient = enqueue(cluster, node, *writes)
        cluster.advance(7)
        assert node.call("SCRIPT", "KILL") == b"OK"
        script.reply()
        patient.replies(5)
        assert node.call("INCR", "{t}n") == 5


@pytest.mark.slow
def test_patient_writers_are_served_while_others_give_up():
    with faulty(MODES["replicated"]) as (cluster, _):
        node = cluster.leader()
        fall_behind(cluster, node, 0.2)
        # Each of these writes fills a round.
        patient = [enqueue(cluster, node, ["SET", "k" * 40_000, "v"]) for _ in range(12)]
        for _ in range(40):
            for each in cluster.nodes:
                each.hang_disk(0.15)
            hasty = [enqueue(cluster, node, ["SET", "k" * 40_000, "slow"]) for _ in range(3)]
            cluster.advance(0.08)
            hasty[0].close()
            cluster.advance(0.1)
        assert [each.reply() for each in patient] == [b"OK"] * 12


def test_many_cheap_writes_make_no_room_for_many_expensive_ones():
    with faulty(SimulatedServer) as (cluster, _):
        node = cluster.leader()
        fall_behind(cluster, node, 0.02).replies(40)
        for count in (40, 200):
            enqueue(cluster, node, *["INCR n"] * count).replies(count)
        node.hang_disk(0.1)
        expensive = [node.raw_client() for _ in range(60)]
        for client in expensive:
            client.send_all("APPEND k slow")
        cluster.advance(0.01)
        assert int(node.info("respkv")["admission_waiting_clients"]) > 20
        assert sorted(client.reply() for client in expensive) == list(range(4, 244, 4))
