"""How many round trips and syncs each kind of request takes, alone and under load."""

from statistics import median

import pytest

from respkv.testing.simulation import machine
from respkv.testing.simulation.world import MILLISECOND
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster
from tests.replication.latency.zones import (
    LIMIT_MS,
    ROUND_TRIP_MS,
    SCRIPT,
    SYNC_MS,
    Zones,
    add_delays,
)

# Each request, given its number, and its (round trips, syncs).
REQUESTS = {
    "read": (lambda _: ["GET a"], (1, 0)),
    "write": (lambda _: ["SET a 1"], (1, 1)),
    "transaction": (lambda _: ["MULTI", "SET a 1", "INCR b", "EXEC"], (1, 1)),
    "script": (lambda _: [SCRIPT], (1, 1)),
    "once": (lambda number: [f"RESPKV.ONCE client{number} 1 {SCRIPT}"], (1, 1)),
    "pipeline": (lambda _: ["GET a", "SET a 1", SCRIPT, "GET a"], (1, 1)),
}


@pytest.fixture(autouse=True)
def _large_segments(monkeypatch) -> None:
    """A new segment takes a sync of its own."""
    monkeypatch.setattr(machine, "SEGMENT_BYTES", 1 << 20)


def ms(round_trips: float, syncs: float):
    """The links between clients and nodes vary by a little."""
    return pytest.approx(round_trips * ROUND_TRIP_MS + syncs * SYNC_MS, abs=3)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "consistency", "follower_trips"),
    [(3, "readindex", 0), (5, "readindex", 1), (3, "lease", 0)],
    ids=["three", "five", "lease"],
)
def test_a_lone_request_takes_the_physical_limit(count, consistency, follower_trips) -> None:
    """A follower needs a second round trip unless it commits by itself."""
    with Zones("--read-consistency", consistency, count=count) as zones:
        for number, node in enumerate([zones.leader(), zones.followers()[0]]):
            for name, (request, (round_trips, syncs)) in REQUESTS.items():
                if number and (syncs or count == 5):
                    round_trips += follower_trips
                zones.advance(0.5)  # a lease has ended by then
                assert zones.time_ms(node, *request(number)) == ms(round_trips, syncs), name


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "limits"), [("write", 1.4), ("script", 1.7), ("once", 1.7), ("pipeline", 1.7)]
)
def test_requests_at_all_nodes_wait_for_at_most_one_sync_or_commit(name, limits) -> None:
    with Zones() as zones:
        times = zones.open_loop(150, 1, REQUESTS[name][0])
    assert median(times) < limits * LIMIT_MS
    assert max(times) < (limits + 0.6) * LIMIT_MS


@pytest.mark.slow
@pytest.mark.parametrize("every", [2, 10, 50])
def test_scripts_and_writes_do_not_queue_behind_each_other(every) -> None:
    with Zones() as zones:
        times = zones.open_loop(150, 2, lambda number: ["SET a 1" if number % every else SCRIPT])
    assert max(median(times), median(times[::every])) < 1.8 * LIMIT_MS


def test_wait_for_all_nodes_at_a_follower_takes_round_trips_and_no_tick() -> None:
    with Zones() as zones:
        for _ in range(10):
            zones.advance(0.013)
            elapsed_ms = zones.time_ms(zones.followers()[0], "SET a 1", "WAIT 2 0")
            assert elapsed_ms < 3 * ROUND_TRIP_MS + SYNC_MS


def test_reads_do_not_wait_for_other_clients_writes() -> None:
    with Zones() as zones:
        times = zones.open_loop(150, 1, lambda number: ["SET a 1" if number % 2 else "GET a"])
    assert median(times[::2]) == ms(1, 0)


def test_a_script_that_publishes_takes_a_second_round_trip_at_a_follower() -> None:
    with Zones() as zones:
        script = "EVAL \"return redis.call('PUBLISH', 'news', 'a')\" 0"
        assert zones.time_ms(zones.followers()[0], script) == ms(2, 1)


def test_lease_reads_need_no_round_trip_while_followers_write_other_keys() -> None:
    with Zones("--read-consistency", "lease") as zones:
        leader = zones.leader()
        zones.time_ms(leader, "GET a")
        writers = zones.spawn(lambda: zones.closed_loop(9, 3, "SET b 1"))
        for _ in range(20):
            assert zones.time_ms(leader, "GET a") == ms(0, 0)
            zones.advance(0.007)
        writers.result()


def test_clients_that_repeat_a_script_are_in_every_wave() -> None:
    with Zones() as zones:
        assert median(zones.closed_loop(24, 6, SCRIPT)) < 1.3 * LIMIT_MS


@pytest.mark.parametrize(("pushes_at", "round_trips"), [(0, 0.5), (1, 1), (2, 1)])
def test_a_push_wakes_a_client_of_another_node_with_its_commit(pushes_at, round_trips) -> None:
    with Zones() as zones:
        nodes = [zones.leader(), *zones.followers()]
        worker = InlineClient(nodes[1])
        script = "EVAL \"redis.call('RPUSH', KEYS[1], 'one')\" 1 jobs"
        for push in ("RPUSH jobs one", script, "lpush jobs one"):
            worker.send_all("BLPOP jobs 0")
            zones.advance(0.23)
            began = zones.world.now
            InlineClient(nodes[pushes_at]).send_all(push)
            assert worker.reply() == [b"jobs", b"one"]
            waited_ms = (zones.world.now - began) / MILLISECOND
            assert waited_ms == ms(round_trips, 1)


def test_in_cluster_mode_a_write_is_sent_during_the_leaders_sync() -> None:
    with SimulatedCluster("--cluster-partitions", "2") as cluster:
        add_delays(cluster)
        leader = cluster.leader_of(b"a")
        first, second = InlineClient(leader), InlineClient(leader)
        leader.machine.sync_us = (10 * SYNC_MS * MILLISECOND,) * 2
        first.send_all("SET a 1")
        cluster.advance(2 * LIMIT_MS / 1000)
        began = cluster.world.now
        assert second("SET a 2") == b"OK"
        assert (cluster.world.now - began) / MILLISECOND == ms(1, 1)
