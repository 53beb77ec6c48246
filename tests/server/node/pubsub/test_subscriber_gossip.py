"""Nodes gossip their subscriber counts over a network that loses messages."""

import random
from collections.abc import Callable

import pytest

from respkv.server.member.pubsub.subscriber_gossip import Report, SubscriberGossip
from respkv.server.pubsub.broker import CHANNEL, KINDS, PATTERN, PubSub, Relay, Subscriptions

NODES = (1, 2, 3)
NAMES = (b"a", b"b", b"a*", b"*", b"x" * 40_000)


class Client:
    resp = 2
    subscriptions: Subscriptions | None = None

    def set_subscriptions(self, subscriptions: Subscriptions | None) -> None:
        self.subscriptions = subscriptions

    def push(self, message: bytes) -> None:
        pass


class Nodes:
    """Three nodes; `lost` is the share of messages that do not arrive."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.lost = 0.3
        self.starts = 0
        self.soon: list[Callable[[], None]] = []
        self.pubsub: dict[int, PubSub] = {}
        self.news: dict[int, SubscriberGossip] = {}
        self.clients: dict[int, list[Client]] = {}
        for node in NODES:
            self.start(node)

    def start(self, node: int) -> None:
        self.starts += 1
        relay = Relay()
        relay.subscription_changed = lambda *changed: self.news[node].note_change(*changed)
        self.pubsub[node] = PubSub(lambda: relay)
        self.clients[node] = [Client(), Client()]

        def send(other: int, report: Report) -> None:
            if self.rng.random() >= self.lost:
                self.news[other].receive(node, report.sequence, report.is_reset, report.fields)

        self.news[node] = SubscriberGossip(
            self.pubsub[node],
            lambda: [other for other in NODES if other != node],
            lambda call: self.soon.append(call),
            send,
            self.starts,
        )

    def turn(self) -> None:
        soon, self.soon = self.soon, []
        for call in soon:
            call()

    def compare_numbers(self) -> None:
        """Compare sequence numbers and resend full state, as nodes do once a second."""
        for node in NODES:
            for other in NODES:
                if node != other:
                    number = self.news[node].last_sent(other)
                    if not self.news[other].has_all(node, number):
                        self.news[node].send_all(other)


@pytest.mark.parametrize("seed", range(20))
def test_counts_converge_once_messages_arrive_again(seed: int) -> None:
    rng = random.Random(seed)
    nodes = Nodes(rng)
    for _ in range(300):
        node = rng.choice(NODES)
        client = rng.choice(nodes.clients[node])
        kind, name = rng.choice(KINDS), rng.choice(NAMES)
        if rng.random() < 0.02:
            nodes.start(node)
        elif rng.random() < 0.5 and (kind is not PATTERN or len(name) < 10):
            nodes.pubsub[node].subscribe(client, kind, name)
        else:
            nodes.pubsub[node].unsubscribe(client, kind, [name])
        if rng.random() < 0.3:
            nodes.turn()
        if rng.random() < 0.1:
            nodes.compare_numbers()
    nodes.turn()
    nodes.lost = 0
    nodes.compare_numbers()
    for kind in KINDS:
        for name in NAMES:
            here = [len(each.subscribers[kind].get(name, ())) for each in nodes.pubsub.values()]
            assert {each.count(kind, name) for each in nodes.pubsub.values()} == {sum(here)}
            assert {name in each.names(kind) for each in nodes.pubsub.values()} == {sum(here) > 0}
    sent = {node: nodes.pubsub[node].receivers(b"a", False) for node in NODES}
    counted = [nodes.pubsub[1].count(CHANNEL, b"a")]
    counted += [nodes.pubsub[1].count(PATTERN, pattern) for pattern in (b"a", b"a*", b"*")]
    assert set(sent.values()) == {sum(counted)}
