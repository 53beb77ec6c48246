"""The faults and the planned work that resending clients meet, one event at a time."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import partial

from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)
from tests.simulation.resending import history
from tests.simulation.resending.client import PAUSE, ResendingClient

MODES = ("replicated", "cluster", "replicated", "replicated", "cluster")
FORWARDING_MAX = 2 * SECOND  # the longest deadline of a forwarded batch
SWITCH_DELAYS_MS = (0, 1, 20, 400)  # until a client acts on +switch-master; 500 are allowed
STOP_SECONDS_MAX = 10


class Scenario(ABC):
    """One seed: clients write while events happen, and their lists are checked at the end."""

    def __init__(self, seed: int, mode: str) -> None:
        self.mode = mode
        count = 5 if seed % 7 == 0 else 3
        hold_ms = "3000" if seed % 3 == 0 else "1500"
        options = "--cluster-hold-ms", hold_ms, "--cache-memory", "64mb"  # eviction only costs time
        self.cluster: SimulatedCluster
        if mode == "standalone":
            self.cluster = SimulatedServer(seed=seed)
        elif mode == "cluster":
            partitions = "--cluster-partitions", "3"
            self.cluster = SimulatedCluster(*options, *partitions, count=count, seed=seed)
        else:
            sentinel = "--sentinel-port", "26379"
            self.cluster = SimulatedReplicatedCluster(*options, *sentinel, count=count, seed=seed)
        self.world = self.cluster.world
        self.clients: list[ResendingClient] = []
        self._events: list[str] = []

    @abstractmethod
    def prepare(self) -> None:
        """Create the clients, once the cluster has started."""

    @abstractmethod
    def events(self) -> list[Callable[[SimulatedNode], None]]:
        """Return what can happen to a node. Each returns when it is over."""

    def check(self, attempts: list[history.Attempt], applied: list[int]) -> None:
        """Check the history of one client."""
        history.check_replies(attempts, applied)
        history.check_no_late_write(attempts, applied)
        history.check_no_hole(attempts, applied)

    def before_write(self, keyspace: Keyspace, argv: Argv) -> None:  # noqa: B027
        """Inject no fault into command handlers."""

    def run(self, seconds: int) -> None:
        """Begin events for this long. A failure lists them."""
        try:
            with self.cluster:
                self._run(self.world.now + seconds * SECOND)
        except AssertionError as error:
            raise type(error)("\n  ".join([f"{error}", *self._events])) from error

    def _run(self, end: int) -> None:
        self.prepare()
        tasks = [self.cluster.spawn(client.run) for client in self.clients]
        while self.world.now < end:
            self._next_event()
        for client in self.clients:
            client.is_stopped = True
        for task in tasks:
            task.result()
        self.cluster.advance(1)
        for client in self.clients:
            read = self.cluster.at_leader if self.mode == "cluster" else self.leader().call
            applied = read(b"LRANGE", client.key.encode(), b"0", b"-1")
            self.check(client.attempts, list(map(int, applied)))

    def _next_event(self) -> None:
        world = self.world
        start = world.now + PAUSE + world.between(0, 300 * MILLISECOND)
        for client in self.clients:
            client.busy_time = range(start - 20 * MILLISECOND, start + 60 * MILLISECOND)
            client.close_margin = 0
        world.run_until(start)
        event, node = self.pick(self.events()), self.pick([self.leader(), *self.cluster.nodes])
        name, role = event.__name__.replace("_", " "), "leader" if node.machine.led else "follower"
        self._events.append(f"{world.now / SECOND:.3f} s: {name}, node {node.machine.id} ({role})")
        world.count(f"events: {name}")
        event(node)
        self.cluster.wait_settled()

    def leader(self) -> SimulatedNode:
        """Return the node that leads the most partitions."""
        return max(self.cluster.nodes, key=lambda node: len(node.machine.led))

    def peers_of(self, node: SimulatedNode) -> list[SimulatedNode]:
        return [peer for peer in self.cluster.nodes if peer is not node]

    def pick[Item](self, items: Sequence[Item]) -> Item:
        return items[self.world.rng.below(len(items))]


class Delays(Scenario):
    """Writes wait in a frozen node, in its queues or on a link, until their clients give up."""

    def prepare(self) -> None:
        for number in range(3):
            timeout_seconds = self.world.between(500, 2000) / 1000
            self.clients += [
                ResendingClient(self.cluster, f"hasty{number}", 0.5),
                ResendingClient(self.cluster, f"closing{number}", timeout_seconds),
                ResendingClient(self.cluster, f"silent{number}", timeout_seconds, closes=False),
                ResendingClient(self.cluster, f"patient{number}", 30),
            ]

    def events(self) -> list[Callable[[SimulatedNode], None]]:
        return [
            *(self.freeze, self.freeze, self.freeze_twice, self.freeze_and_crash, self.hang_disk),
            *(self.cut_links, self.stall_links, self.stall_links, self.slow_links),
        ]

    def freeze(self, node: SimulatedNode) -> None:
        node.pause()
        self._last(self._duration())
        node.resume()

    def freeze_twice(self, node: SimulatedNode) -> None:
        """Let the node run for a moment, so that the second freeze finds writes in its queues."""
        self.freeze(node)
        self.world.run_until(self.world.now + self.world.between(0, 5 * MILLISECOND))
        self.freeze(node)

    def freeze_and_crash(self, node: SimulatedNode) -> None:
        """Kill the leader as the node wakes, so that the node may lead with old writes queued."""
        self.freeze(node)
        leader = max(self.peers_of(node), key=lambda peer: len(peer.machine.led))
        self.world.run_until(self.world.now + self.world.between(0, 10 * MILLISECOND))
        leader.kill()
        self._last(1)
        leader.launch()

    def hang_disk(self, node: SimulatedNode) -> None:
        seconds = self._duration()
        node.hang_disk(seconds)
        self._last(seconds)

    def cut_links(self, node: SimulatedNode) -> None:
        self.cluster.cut(node, inbound=self.world.happens(500))
        self._last(self._duration())
        self.cluster.heal(settle=False)

    def stall_links(self, node: SimulatedNode) -> None:
        """Hold messages. After an earlier event the link may count as late, and get more time."""
        seconds = self._duration()
        for client in self.clients:
            client.close_margin = FORWARDING_MAX if len(self._events) > 1 else 0
        for link in self._links_of(node):
            self.cluster.stall(*link, seconds)
        self._last(seconds)

    def slow_links(self, node: SimulatedNode) -> None:
        """Delay every message. A write that is forwarded just before its close may still run."""
        links, latency_seconds = self._links_of(node), self.world.between(100, 1500) / 1000
        for client in self.clients:
            client.close_margin = FORWARDING_MAX
        for link in links:
            self.cluster.delay(*link, latency_seconds)
        self._last(self._duration())
        for link in links:
            self.cluster.delay(*link, 0.001)
            self.cluster.stall(*link, latency_seconds)  # no message overtakes those on their way
        self.cluster.advance(latency_seconds)

    def _links_of(self, node: SimulatedNode) -> list[tuple[SimulatedNode, SimulatedNode]]:
        outbound = [(node, peer) for peer in self.peers_of(node)]
        inbound = [(peer, node) for peer in self.peers_of(node)]
        return self.pick([outbound, outbound, inbound, outbound + inbound])

    def _duration(self) -> float:
        """Return seconds: about an election timeout, more than that, or more than any write lasts."""
        return self.world.between(*self.pick([(300, 1500), (1500, 5000), (7500, 9500)])) / 1000

    def _last(self, seconds: float) -> None:
        self._events[-1] += f", for {seconds} s"
        self.cluster.advance(seconds)


class PlannedWork(Scenario):
    """Graceful restarts and requested failovers, with clients that never time out."""

    def prepare(self) -> None:
        cluster = self.cluster
        self.clients = [ResendingClient(cluster, f"plain{number}", 30) for number in range(5)]
        self._master = self.leader()
        self._subscribers: list[ResendingClient] = []
        for number in range(5 if self.mode == "replicated" else 0):
            client = ResendingClient(cluster, f"sentinel{number}", 30)
            client.master = self._master
            self._subscribers.append(client)
        self.clients += self._subscribers
        latency_ms, sync_ms = self.pick([1, 5, 30]), self.pick([2, 20, 120])
        for node in cluster.nodes:
            self._subscribe(node)
            node.machine.sync_us = 50, sync_ms * MILLISECOND
            for peer in self.peers_of(node):
                cluster.delay(node, peer, self.world.between(1, latency_ms) / 1000)

    def events(self) -> list[Callable[[SimulatedNode], None]]:
        if self.mode == "standalone":
            return [self.restart]
        return [self.restart, self.restart, self.failover, self.failover, self.failover_and_restart]

    def check(self, attempts: list[history.Attempt], applied: list[int]) -> None:
        history.check_counted_once(attempts, applied)
        super().check(attempts, applied)

    def restart(self, node: SimulatedNode) -> None:
        node.machine.handle(node.machine.shut_down)
        deadline = self.world.now + STOP_SECONDS_MAX * SECOND
        while node.is_running:
            assert self.world.now < deadline, "the node does not stop"
            self.cluster.advance(0.05)
        self.cluster.advance(self.world.between(500, 1500) / 1000)
        node.launch()
        self._subscribe(node)

    def failover(self, node: SimulatedNode) -> None:
        self._request_failover(node)
        self.cluster.advance(1)

    def failover_and_restart(self, node: SimulatedNode) -> None:
        """Stop the old leader without waiting for the failover, as a careless script does."""
        leader = self.leader()
        self._request_failover(node)
        self.cluster.advance(self.world.between(0, 600) / 1000)
        self.restart(leader)

    def _request_failover(self, node: SimulatedNode) -> None:
        command = "CLUSTER FAILOVER" if self.mode == "cluster" else "SENTINEL FAILOVER mymaster"
        self.world.count("failovers accepted", node.call(*command.split()) == b"OK")

    def _subscribe(self, node: SimulatedNode) -> None:
        """Take the place of the Sentinel port, which a simulated process lacks."""
        node.machine.life_cycle.on_leader_changed = partial(self._announce_switch, node)

    def _announce_switch(self, node: SimulatedNode) -> None:
        """Publish +switch-master at the earliest time: when the new leader knows that it leads."""
        if node.machine.led and node is not self._master:
            self._master = node
            for client in self._subscribers:
                delay = self.world.between(0, self.pick(SWITCH_DELAYS_MS) * MILLISECOND)
                self.world.after(delay, lambda client=client: client.switch_master(self._master))


def kind_of(seed: int) -> str:
    """Return a seed's scenario and mode, as two words."""
    mode = "standalone" if seed % 20 == 0 else MODES[seed // 2 % len(MODES)]
    return f"{'delays' if seed % 2 else 'planned'} {mode}"


def scenario_of(seed: int) -> Scenario:
    """Return the simulation of a seed."""
    name, mode = kind_of(seed).split()
    return Delays(seed, mode) if name == "delays" else PlannedWork(seed, mode)
