"""Random faults of nodes, links and proxies. While a proxy lives, its clients notice none.

`PROXY_SEEDS=100-600` selects other seeds.
"""

import os

import pytest

from respkv.testing.simulation.world import MILLISECOND
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.proxy.application import Application
from tests.proxy.simulated import SimulatedProxy

FIRST, LAST = map(int, os.environ.get("PROXY_SEEDS", "1-12").split("-"))
FAULTS_PER_SEED = 4


class Faults:
    """Each method injects a fault, and ends it."""

    def __init__(self, cluster: SimulatedReplicatedCluster, proxies: list[SimulatedProxy]) -> None:
        self.cluster, self.proxies, self.world = cluster, proxies, cluster.world

    def any_of(self, choices):
        return choices[self.world.rng.below(len(choices))]

    def victim(self):
        return self.any_of([self.cluster.leader(), *[each.node for each in self.proxies]])

    def last(self) -> None:
        self.cluster.advance(self.world.between(10, 2500) / 1000)

    def crash(self) -> None:
        node = self.victim()
        node.machine.crash(power_loss=self.world.happens(500))
        self.last()
        self.cluster.start(node)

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

    def dead_proxy(self) -> None:
        proxy, with_host = self.proxies[1], self.world.happens(500)
        self.world.after(self.world.between(0, 100 * MILLISECOND), lambda: proxy.die(with_host))
        self.crash()


KINDS = ("crash", "stop", "freeze", "cut", "wrong_suspicion", "broken_links", "dead_proxy")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(FIRST, LAST + 1))
def test_no_outcome_is_unknown_and_no_job_is_lost_or_doubled(seed: int) -> None:
    with SimulatedReplicatedCluster(seed=seed) as cluster:
        proxies = [SimulatedProxy(cluster, cluster.leader()), SimulatedProxy(cluster)]
        applications = [Application(each, db, 0.05) for db, each in enumerate(proxies)]
        faults = Faults(cluster, proxies)
        for _ in range(FAULTS_PER_SEED):
            cluster.advance(cluster.world.between(200, 400) / 1000)
            kind = faults.any_of(KINDS)
            print(kind)
            getattr(faults, kind)()
        for application in applications:
            application.finish()
