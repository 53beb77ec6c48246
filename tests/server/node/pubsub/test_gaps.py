"""A subscriber or tracking client misses nothing, or is disconnected; and not without a reason."""

import contextlib
import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.sockets import let_pass
from tests.server.node.pubsub.listener import Listener, closed

EVENTS = "--notify-keyspace-events", "E$"
TO_EVENTS = "SUBSCRIBE __keyevent@0__:set"
TRACKING = "CLIENT TRACKING ON BCAST"
SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('PUBLISH', 'news', ARGV[1])"


@pytest.fixture
def group() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster(*EVENTS) as three:
        yield three


def stop(cluster: SimulatedCluster, node: SimulatedNode) -> None:
    """Stop a node as SIGTERM does."""
    node.machine.handle(node.machine.shut_down)
    while node.is_running:
        cluster.advance(0.05)


def fail_over(group: SimulatedReplicatedCluster) -> None:
    assert group.leader().call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
    group.advance(0.5)


class Publisher:
    """Publishes numbered messages through one node, by turns in every way that there is."""

    def __init__(self, cluster: SimulatedCluster, node: SimulatedNode) -> None:
        self.name = b"%d" % node.port
        self.acknowledged: list[tuple[int, bytes]] = []  # when each message was sent
        self.is_stopping = False
        self._cluster = cluster
        self._node = node
        self._is_replicated = isinstance(cluster, SimulatedReplicatedCluster)
        self._key = self.name if self._is_replicated else cluster.key_led_by(node)
        self._count = 0
        self.task = cluster.spawn(self._run)

    def _run(self) -> None:
        while not self.is_stopping:
            with contextlib.suppress(OSError), self._node.raw_client() as client:
                while not self.is_stopping and self._publish(client):
                    let_pass(self._cluster.world, 0.02)
            let_pass(self._cluster.world, 0.2)

    def _publish(self, client: Any) -> bool:
        self._count += 1
        text, sent_at = b"%b:%d" % (self.name, self._count), self._cluster.world.now
        ways: list[list[Any]] = [
            [["PUBLISH", "news", text]],
            [["EVAL", SCRIPT, "1", self._key, text]],
            ["MULTI", ["SET", self._key, text], ["PUBLISH", "news", text], "EXEC"],
        ]
        reply = client.pipeline(*ways[self._count % 3])[-1]
        if isinstance(reply, int | list):
            self.acknowledged.append((sent_at, text))
        return bool(reply != "closed")


def stop_publishing(cluster: SimulatedCluster, publishers: list[Publisher]) -> None:
    for publisher in publishers:
        publisher.is_stopping = True
    cluster.advance(3)


def missed(listener: Listener, publishers: list[Publisher], since: int = 0) -> list[bytes]:
    """Return the acknowledged messages that a listener lacks. It must have no message twice."""
    received = set(listener.poll())
    assert len(received) == len(listener.received)
    return [
        text
        for publisher in publishers
        for sent_at, text in publisher.acknowledged
        if sent_at > since and text not in received
    ]


# --- replicated mode -----------------------------------------------------------------------------


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_failed_leader_disconnects_only_the_subscribers_of_messages(
    group: SimulatedReplicatedCluster, fault: str
) -> None:
    leader, followers = group.leader(), group.followers()
    subscribers = [
        Listener(node, command)
        for node in followers
        for command in ("SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE news")
    ]
    others = [Listener(followers[0], TO_EVENTS), Listener(followers[1], TRACKING)]
    leader.call("PUBLISH", "news", "last")
    getattr(leader, fault)()
    group.advance(2)
    assert all(closed(subscribers))
    again = [Listener(node) for node in followers]
    group.start(leader) if fault == "kill" else group.resume(leader)
    leader.pipeline("SET key value", "PUBLISH news back")
    group.advance(2)
    assert not any(closed([*again, *others]))
    assert [each.received for each in again + others] == [[b"back"]] * 2 + [[b"key"], [[b"key"]]]


def test_a_leader_that_restarts_at_once_has_failed(group: SimulatedReplicatedCluster) -> None:
    leader, subscribers = group.leader(), [Listener(node) for node in group.followers()]
    leader.call("PUBLISH", "news", "last")
    leader.kill()
    leader.launch()
    group.advance(3)
    assert all(closed(subscribers))


@pytest.mark.slow
def test_an_option_keeps_all_listeners_connected(group: SimulatedReplicatedCluster) -> None:
    leader, follower = group.leader(), group.followers()[0]
    assert leader.call("CONFIG", "SET", "disconnect-on-gap", "no") == b"OK"
    listeners = [Listener(follower, each) for each in ("SUBSCRIBE news", TO_EVENTS, TRACKING)]
    follower.machine.handle(follower.machine.node.replica.mark_diverged)
    group.advance(5)
    group.cut(follower)
    leader.call("PUBLISH", "news", "lost")
    group.heal(settle=False)
    leader.call("PUBLISH", "news", "last")
    leader.kill()
    group.advance(1)
    follower.pipeline("SET key value", "PUBLISH news later")
    group.advance(0.2)
    assert not any(closed(listeners))
    assert [each.received[-1] for each in listeners] == [b"later", b"key", [b"key"]]
    assert None in listeners[2].received  # its whole cache was invalidated


@pytest.mark.slow
def test_requested_failovers_and_stops_disconnect_nobody(group: SimulatedReplicatedCluster) -> None:
    staying, *others = group.nodes
    subscriber, tracker = Listener(staying), Listener(staying, TRACKING)
    group.delay(others[0], staying, 0.15)
    publishers = [Publisher(group, node) for node in group.nodes]
    for node in others:
        fail_over(group)
        stop(group, node)
        group.advance(0.5)
        node.launch()
        group.advance(1)
    stop_publishing(group, publishers)
    assert not any(closed([subscriber, tracker]))
    assert missed(subscriber, publishers) == []


@pytest.mark.slow
def test_a_failed_follower_disconnects_nobody(group: SimulatedReplicatedCluster) -> None:
    leader, (failing, other) = group.leader(), group.followers()
    subscribers = [Listener(leader), Listener(other)]
    failing.pipeline("MULTI", "SET key value", "PUBLISH news done", "EXEC")
    group.advance(0.2)
    failing.kill()
    group.advance(0.5)
    group.start(failing)
    fail_over(group)
    group.advance(1.5)
    assert not any(closed(subscribers))


def test_a_follower_that_fails_between_a_write_and_its_message_is_a_gap(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, (failing, other) = group.leader(), group.followers()
    subscribers, client = [Listener(leader), Listener(other)], failing.raw_client()
    group.delay(leader, failing, 0.1)
    client.send_all("MULTI", "SET key value", "PUBLISH news done", "EXEC")
    group.advance(0.05)
    failing.kill()
    group.advance(0.5)
    assert leader.call("GET", "key") == b"value"
    assert all(closed(subscribers))


@pytest.mark.slow
def test_a_transaction_with_an_unknown_outcome_is_a_gap(group: SimulatedReplicatedCluster) -> None:
    leader, follower = group.leader(), group.followers()[0]
    subscriber, client = Listener(leader), follower.raw_client()
    group.delay(leader, follower, 10)
    client.send_all("MULTI", "SET key value", "PUBLISH news done", "EXEC")
    assert client.replies(4)[-1] == "closed"
    group.advance(0.1)
    assert leader.call("GET", "key") == b"value"
    assert closed([subscriber]) == [True]


@pytest.mark.parametrize("is_last", [False, True])
@pytest.mark.parametrize("mode", [SimulatedReplicatedCluster, SimulatedCluster])
def test_a_link_that_loses_a_message_disconnects_the_subscribers_behind_it(
    mode: type[SimulatedCluster], is_last: bool
) -> None:
    with mode() as cluster:
        sender = cluster.leader() if isinstance(cluster, SimulatedReplicatedCluster) else None
        sender = sender or cluster.nodes[0]
        behind, other = [Listener(node) for node in cluster.nodes if node is not sender]
        sender.call("PUBLISH", "news", "0")
        cluster.cut(behind.node)
        sender.call("PUBLISH", "news", "1")
        cluster.heal(settle=False)
        if not is_last:
            sender.call("PUBLISH", "news", "2")
        cluster.advance(0.2)
        assert closed([behind, other]) == [True, False]
        assert behind.received == [b"0"]


@pytest.mark.slow
def test_a_snapshot_disconnects_the_clients_that_follow_changes() -> None:
    with SimulatedReplicatedCluster(*EVENTS, "--enable-debug-command", "yes") as group:
        leader, follower = group.leader(), group.followers()[0]
        commands = TO_EVENTS, "PSUBSCRIBE *", TRACKING, "SUBSCRIBE news"
        listeners = [Listener(follower, command) for command in commands]
        follower.machine.handle(follower.machine.node.replica.mark_diverged)
        leader.call("SET", "key", "value")
        group.advance(5)
        assert follower.call("GET", "key") == b"value"
        assert closed(listeners) == [True, True, True, False]


@pytest.mark.slow
def test_a_node_that_is_cut_off_disconnects_all_listeners(
    group: SimulatedReplicatedCluster,
) -> None:
    follower = group.followers()[0]
    listeners = [Listener(follower, each) for each in ("SUBSCRIBE news", TO_EVENTS, TRACKING)]
    ordinary = follower.raw_client()
    group.cut(follower)
    group.advance(3)
    assert all(closed(listeners))
    assert ordinary.call("PING") == b"PONG"


# --- cluster mode --------------------------------------------------------------------------------


@pytest.mark.slow
def test_in_cluster_mode_a_stopped_or_failed_node_disconnects_nobody_else() -> None:
    with SimulatedCluster(*EVENTS) as cluster:
        staying, stopping, failing = cluster.nodes
        subscriber, events = Listener(staying), Listener(staying, TO_EVENTS)
        publishers = [Publisher(cluster, node) for node in cluster.nodes]
        cluster.advance(0.2)
        stop(cluster, stopping)
        cluster.advance(0.5)
        cluster.start(stopping)
        stop_publishing(cluster, publishers)
        assert (missed(subscriber, publishers), subscriber.is_closed) == ([], False)
        failing.kill()
        cluster.advance(0.5)
        again = Listener(staying)
        cluster.start(failing)
        assert closed([subscriber, events, again]) == [False, False, False]


# --- random faults -------------------------------------------------------------------------------


def inject_fault(cluster: SimulatedCluster, rng: random.Random) -> None:
    node = rng.choice(cluster.nodes)
    faults: list[tuple[Callable[[], object], Callable[[], object]]] = [
        (partial(stop, cluster, node), node.launch),
        (node.pause, node.resume),
        (partial(cluster.cut, node), partial(cluster.heal, False)),
        (partial(cluster.cut, node, False), partial(cluster.heal, False)),
        (partial(node.hang_disk, 1), lambda: None),
    ]
    if isinstance(cluster, SimulatedReplicatedCluster):  # else it takes its last messages along
        faults.insert(0, (node.kill, node.launch))
    begin, end = rng.choice(faults)
    begin()
    cluster.advance(rng.choice([0.01, 0.05, 0.3, 0.8, 1.5, 3]))
    end()
    cluster.advance(2)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("mode", [SimulatedReplicatedCluster, SimulatedCluster])
def test_no_gap_without_a_disconnect(mode: type[SimulatedCluster], seed: int) -> None:
    rng = random.Random(seed)
    with mode(seed=seed) as cluster:
        for sender in cluster.nodes:
            for recipient in cluster.nodes:
                cluster.delay(sender, recipient, rng.choice([0.001, 0.002, 0.03]))
        publishers = [Publisher(cluster, node) for node in cluster.nodes]
        listeners: list[tuple[Listener, int]] = []
        for _ in range(3):
            listeners += [(Listener(node), cluster.world.now) for node in cluster.nodes]
            inject_fault(cluster, rng)
            sent_until = cluster.world.now
            cluster.advance(1.5)
            for listener, since in listeners:
                late = set(missed(listener, publishers, sent_until))
                gap = [text for text in missed(listener, publishers, since) if text not in late]
                assert listener.is_closed or gap == []
        stop_publishing(cluster, publishers)
