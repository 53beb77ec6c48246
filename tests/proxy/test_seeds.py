"""Random faults of nodes, links and proxies. While a proxy lives, its clients notice none.

`PROXY_SEEDS=100-600` selects other seeds.
"""

import os

import pytest

from respkv.testing.simulation.world import MILLISECOND
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.proxy.simulated import SimulatedProxy
from tests.proxy.whole_application import REDELIVERED, WholeApplication

FIRST, LAST = map(int, os.environ.get("PROXY_SEEDS", "1-12").split("-"))
FAULTS_PER_SEED = 4
SIZES = (3, 3, 3, 1, 5)  # of the deployment, by the seed
SHORTEST_SEAL_BYTES = 19  # the replies of a handshake with SELECT and a seal


class Faults:
    """Each method injects a fault, and ends it."""

    def __init__(self, cluster: SimulatedCluster, proxies: list[SimulatedProxy]) -> None:
        self.cluster, self.proxies, self.world = cluster, proxies, cluster.world

    def any_of(self, choices):
        return choices[self.world.rng.below(len(choices))]

    def victim(self):
        return self.any_of([self.cluster.leader(), *[each.node for each in self.proxies]])

    def last(self) -> None:
        self.cluster.advance(self.world.between(10, 2500) / 1000)

    def crash(self, node=None) -> None:
        node = node or self.victim()
        node.machine.crash(power_loss=self.world.happens(500))
        self.last()
        self.cluster.start(node)

    def outage(self) -> None:
        """Crash a majority or all nodes, and start them again in time."""
        nodes = list(self.cluster.nodes)
        for _ in range(self.world.rng.below(len(nodes) // 2 + 1)):
            nodes.remove(self.any_of(nodes))
        for node in nodes:
            node.machine.crash(power_loss=self.world.happens(500))
        self.last()
        self.cluster.start(*nodes)

    def stop(self) -> None:
        node = self.victim()
        node.machine.handle(node.machine.shut_down)
        while node.is_running:
            self.cluster.advance(0.05)
        self.cluster.start(node)

    def freeze(self) -> None:
        node = self.victim()
        node.pause()
        self.last()
        self.cluster.resume(node)

    def cut(self) -> None:
        self.cluster.cut(self.victim(), inbound=self.world.happens(700))
        self.last()
        self.cluster.heal()

    def wrong_suspicion(self) -> None:
        """Hold a healthy node's replies, until the proxy has left it."""
        proxy = self.any_of(self.proxies)
        links = [link for link in proxy.links if link.node is proxy.node]
        for link in links:
            link.is_muted = True
        self.cluster.advance(1)
        for link in links:
            link.sever()

    def broken_links(self) -> None:
        for link in self.any_of(self.proxies).links:
            budget = self.any_of(["requests_left", "replies_left"])
            setattr(link, budget, self.world.between(0, 300))
        self.cluster.advance(0.3)

    def broken_seals(self) -> None:
        """During a crash, lose the replies to half of the handshakes, so that seals are repeated."""

        def tap(link) -> None:
            if not link.is_probe and self.world.happens(500):
                link.replies_left = self.world.rng.below(SHORTEST_SEAL_BYTES - 1)
                if b"RESPKV.SEAL" not in link.sent:  # a batch that fails three times is given up
                    link.replies_left = min(link.replies_left, len(b"+OK\r\n") - 1)

        proxy = self.any_of(self.proxies)
        proxy.on_link = tap
        self.crash(proxy.node)
        proxy.on_link = id

    def dead_proxy(self) -> None:
        """End a proxy or its host, alone or amid a failover."""
        proxy, with_host = self.proxies[1], self.world.happens(500)
        self.world.after(self.world.between(0, 100 * MILLISECOND), lambda: proxy.die(with_host))
        self.any_of([self.crash, self.last])()
        self.cluster.advance(0.1)


KINDS = (
    *("crash", "outage", "stop", "freeze", "cut"),
    *("wrong_suspicion", "broken_links", "broken_seals", "dead_proxy"),
)


def deployment_of(seed: int) -> SimulatedCluster:
    options, count = ("--redeliver-keys", " ".join(REDELIVERED)), SIZES[seed % len(SIZES)]
    if count == 1:
        return SimulatedServer(*options, seed=seed)
    return SimulatedReplicatedCluster(*options, count=count, seed=seed)


def await_redeliveries(cluster: SimulatedCluster) -> None:
    """A job that returns wrongly does so only after a minute."""
    for _ in range(90):
        if cluster.leader().info()["redelivery_unconfirmed"] == "0":
            return
        cluster.advance(1)
    raise AssertionError("a job is neither confirmed nor returned")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(FIRST, LAST + 1))
def test_no_outcome_is_unknown_and_no_job_is_lost_or_doubled(seed: int) -> None:
    with deployment_of(seed) as cluster:
        proxies = [SimulatedProxy(cluster, cluster.leader()), SimulatedProxy(cluster)]
        applications = [WholeApplication(each, db, 0.1) for db, each in enumerate(proxies)]
        faults = Faults(cluster, proxies)
        for _ in range(FAULTS_PER_SEED):
            cluster.advance(cluster.world.between(200, 400) / 1000)
            kind = faults.any_of(KINDS)
            print(kind)
            getattr(faults, kind)()
        for application in applications:
            application.stop()
        for link in () if proxies[1].is_alive else proxies[1].links:
            link.reset()  # TCP's timeout
        await_redeliveries(cluster)
        for application in applications:
            application.check()
