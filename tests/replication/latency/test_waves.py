"""Batches that wait for a script share one commit, whichever nodes they come from."""

import pytest

from respkv.testing.simulation.world import MILLISECOND
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.replication.latency.waves import wave_cluster
from tests.replication.latency.zones import SCRIPT
from tests.simulation.few_seeds import run_until_exercised

ROUND_TRIP_MS = 40


@pytest.fixture
def group():
    """Three distant nodes."""
    with SimulatedReplicatedCluster() as nodes:
        for sender in nodes.nodes:
            for recipient in nodes.nodes:
                nodes.delay(sender, recipient, ROUND_TRIP_MS / 2000)
        nodes.advance(0.5)
        yield nodes


def send_as_one_wave(group, *requests):
    """Send each (node, command) so that the leader gets them in order, during one commit."""
    leader = group.leader()
    clients = [InlineClient(node) for node, _ in requests]
    arrivals = [(0, InlineClient(leader), leader, SCRIPT + ":first")]
    for number, (node, command) in enumerate(requests):
        arrivals.append((22 + 3 * number, clients[number], node, command))
    sends = [(at - (0 if node is leader else 20), each, line) for at, each, node, line in arrivals]
    now = 0
    for at, client, line in sorted(sends, key=lambda each: each[0]):
        group.advance((at - now) / 1000)
        client.send_all(line)
        now = at
    return clients


@pytest.mark.parametrize("blocks_at", [0, 1], ids=["leader", "follower"])
def test_a_call_blocks_and_is_served_within_a_wave(group, blocks_at) -> None:
    nodes = [group.leader(), *group.followers()]
    _, blocked, _, pusher, last = send_as_one_wave(
        group,
        (nodes[blocks_at], SCRIPT),
        (nodes[blocks_at], "BLPOP list 0"),
        (nodes[2], SCRIPT),
        (nodes[2], "RPUSH list a b"),
        (nodes[2], "EVAL \"return redis.call('LRANGE', KEYS[1], 0, -1)\" 1 list"),
    )
    assert (pusher.reply(), last.reply()) == (2, [b"b"])
    assert blocked.reply() == [b"list", b"a"]
    assert [node.call("LRANGE", "list", "0", "-1") for node in nodes] == [[b"b"]] * 3


def test_notifications_of_a_wave_are_in_order_and_wait_for_its_commit(group) -> None:
    leader, (one, other) = group.leader(), group.followers()
    leader.call("CONFIG", "SET", "notify-keyspace-events", "K$")
    subscriber = InlineClient(leader)
    subscriber("SUBSCRIBE __keyspace@0__:count")
    send_as_one_wave(group, (one, SCRIPT), (other, "SET count 7"), (other, SCRIPT))
    began = group.world.now
    assert [subscriber.reply()[2] for _ in range(3)] == [b"incrby", b"set", b"incrby"]
    assert group.world.now - began > ROUND_TRIP_MS * MILLISECOND
    assert leader.call("GET", "count") == b"8"


def test_the_followers_repeat_a_wave_that_is_lost_with_its_leader(group) -> None:
    leader, (one, other) = group.leader(), group.followers()
    clients = send_as_one_wave(group, (one, SCRIPT), (other, "INCR count"), (one, SCRIPT))
    group.advance(0.028)
    group.cut(leader, inbound=False)
    assert sorted(client.reply() for client in clients) == [1, 2, 3]
    group.heal()
    assert [node.call("GET", "count") for node in group.nodes] == [b"3"] * 3


def test_a_script_runs_behind_uncommitted_writes_and_sees_them(group) -> None:
    leader, follower = group.leader(), group.followers()[0]
    forwarded, own, script = InlineClient(follower), InlineClient(leader), InlineClient(leader)
    leader.call("SADD", "set", *map(str, range(100)))
    forwarded.send_all("INCR count")
    group.advance(0.025)
    own.send_all("MULTI", "INCR count", "SPOP set", "EXEC", "SPOP set")
    group.advance(0.005)
    began = group.world.now
    assert script(SCRIPT) == 3
    assert group.world.now - began < 1.3 * ROUND_TRIP_MS * MILLISECOND
    *_, (count, popped), last = own.replies(5)
    assert (forwarded.reply(), count) == (1, 2)
    for node in group.nodes:
        assert node.call("SMISMEMBER", "set", popped, last) == [0, 0]


@pytest.mark.parametrize(
    "commands",
    [
        ["MULTI", "SET a 1", "PUBLISH news written", "EXEC"],
        ["EVAL \"redis.call('SET', 'a', 1) redis.call('PUBLISH', 'news', 'written')\" 0"],
    ],
    ids=["transaction", "script"],
)
def test_a_message_is_published_only_once_its_write_is_committed(group, commands) -> None:
    leader = group.leader()
    subscriber, publisher = InlineClient(leader), InlineClient(leader)
    subscriber("SUBSCRIBE news")
    began = group.world.now
    publisher.send_all(*commands)
    group.advance(0.005)
    InlineClient(leader).send_all(SCRIPT)
    assert subscriber.reply()[2] == b"written"
    assert group.world.now - began > ROUND_TRIP_MS * MILLISECOND


def test_a_tracked_transaction_in_front_of_a_script_keeps_tracking(group) -> None:
    leader = group.leader()
    writer, reader = InlineClient(leader), InlineClient(leader)
    reader.pipeline("HELLO 3", "CLIENT TRACKING ON")
    writer.send_all("SET k 1")
    group.advance(0.005)
    reader.send_all("MULTI", "GET k", "SET other x", "EXEC")
    group.advance(0.005)
    InlineClient(leader)(SCRIPT)
    assert reader.replies(4)[-1] == [b"1", b"OK"]
    leader.call("SET", "k", "2")
    assert reader("PING") == [b"invalidate", [b"k"]]


def test_a_watch_in_a_lost_wave_records_the_version_of_its_second_run(group) -> None:
    leader, (one, other) = group.leader(), group.followers()
    leader.call("CONFIG", "SET", "cluster-hold-ms", "10000")
    other.call("SET", "k", "0")
    watcher = InlineClient(leader)
    group.cut(leader, inbound=False)
    InlineClient(one).send_all("INCR k")
    group.advance(0.03)
    watcher.send_all("SET a 1", "WATCH k")
    group.advance(0.005)
    InlineClient(leader).send_all(SCRIPT)
    group.advance(0.005)
    one.kill()
    one.launch()
    group.advance(4)
    group.heal(settle=False)
    assert watcher.replies(2) == [b"OK", b"OK"]
    other.call("SET", "k", "100")
    assert watcher.pipeline("MULTI", "SET k 1", "EXEC")[-1] is None


def test_a_follower_that_loses_its_log_tail_during_a_script_catches_up(group) -> None:
    """Its acknowledgement, which the script has delayed, must not count after its restart."""
    leader, follower = group.leader(), group.followers()[0].machine
    leader.call("CONFIG", "SET", "busy-reply-threshold", "100")
    follower.log_writer.wait_for_sync = False  # as with `appendfsync everysec`
    follower.disk.after_power_loss = follower.disk.durable_image
    leader.machine.step_time = lambda: 100 * MILLISECOND
    InlineClient(leader).send_all("SET k 1")
    group.advance(0.005)
    InlineClient(leader).send_all('EVAL "while true do end" 0')
    group.advance(0.1)
    follower.crash(power_loss=True)
    follower.boot()
    group.advance(2)
    assert leader.call("SCRIPT", "KILL") == b"OK"
    group.advance(0.2)
    assert InlineClient(leader).pipeline("SET k 2", "WAIT 2 2000") == [b"OK", 2]


def test_a_wave_goes_on_after_a_script_that_was_preempted(group) -> None:
    leader, (one, other) = group.leader(), group.followers()
    long_script, steps = 'EVAL "for i = 1, 300000 do end" 0', []
    leader.machine.step_time = lambda: steps.append(group.world.now) or MILLISECOND
    clients = send_as_one_wave(group, *[(node, long_script) for node in (one, other) * 2])
    assert [client.reply() for client in clients] == [None] * 4
    assert len(steps) > len(clients)
    assert steps[-1] - steps[0] < (len(steps) + ROUND_TRIP_MS / 2) * MILLISECOND


@pytest.mark.slow
def test_waves_under_faults() -> None:
    def is_exercised(counts) -> bool:
        return counts["plain batches run ahead"] > 0 and counts["states lost"] > 0

    run_until_exercised(wave_cluster, 40, is_exercised, times=1)
