"""Records the faults of each node from their effects, for the checker of redelivery."""

from typing import TYPE_CHECKING

from respkv.replication.replica.replica import Replica
from respkv.server.member.multiraft.failure_detector import SILENT_TIMEOUTS
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.checkers.jobs import OUTAGE_MIN, SLACK, NodeHistory

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

INTERVAL = 50 * MILLISECOND
DETECTION = SECOND  # until all peers have noticed a crash


class FaultLog:
    """Samples the nodes of a replicated group or a standalone server, once it is started."""

    def __init__(self, cluster: Cluster) -> None:
        self.nodes: dict[int, NodeHistory] = {}
        self._cluster = cluster
        self._crashed: dict[int, int] = {}  # the nodes that are down after a fault, and since when
        self._booted: set[int] = set()
        self._serials: dict[int, int] = {}  # each node's last batch, as of the last sample

    def start(self) -> None:
        """Begin before the nodes do. Until a node has started, its peers take it for failed."""
        self.nodes = {number: NodeHistory() for number in self._cluster.nodes}
        self._crashed = dict.fromkeys(self.nodes, 0)
        self._sample()

    def node_died(self, node: SimulatedNode) -> None:
        """Record a crash. A stop is one too, if the node could commit nothing during it."""
        history, now = self.nodes.get(node.id), self._cluster.world.now
        if history is None:
            return
        is_clean = node.life_cycle.is_stopping and node.is_closed
        if is_clean:
            history.stops.add(now - INTERVAL, now)
        if not is_clean or history.delays.overlap(history.stops.items[-1][0], now, OUTAGE_MIN):
            history.faults.add(now, now)
            self._crashed.setdefault(node.id, now)

    def _sample(self) -> None:
        cluster = self._cluster
        cluster.world.after(INTERVAL, self._sample)
        now, nodes = cluster.world.now, cluster.nodes.values()
        booted = {node.id for node in nodes if node.booted}
        has_started, self._booted = bool(booted - self._booted), booted
        cut_off, lagging = self._cut_off(), self._lagging()
        for node in nodes:
            history = self.nodes[node.id]
            if node.booted:
                self._crashed.pop(node.id, None)
                is_faulty = node.paused or node.id in cut_off or node.id in lagging
                if not self._is_steady(node):
                    # A batch that the last sample saw may have begun just after the one before.
                    history.delays.add(now - 2 * INTERVAL, now)
                if node.life_cycle.is_stopping:
                    history.stops.add(now - INTERVAL, now)
            else:  # a node that starts finds the peer unreachable anew
                crashed = self._crashed.get(node.id)
                is_faulty = crashed is not None and (has_started or now - crashed < DETECTION)
                if crashed is None:
                    history.stops.add(now - INTERVAL, now)
            if is_faulty:
                history.faults.add(now - INTERVAL, now)
            if not node.booted or node.paused or self._is_muted(node):
                self._note_absence(node)

    def _note_absence(self, node: SimulatedNode) -> None:
        """Record a loss once an absence has lasted so long that every peer has noticed it."""
        cluster, history = self._cluster, self.nodes[node.id]
        now = cluster.world.now
        history.absences.add(now - INTERVAL, now)
        began, timeouts_ms = history.absences.items[-1][0], cluster.faults.election_timeouts_ms
        if history.stops.overlap(began, now) or (history.losses and history.losses[-1] >= began):
            return
        crashed = self._crashed.get(node.id, now)
        if crashed < began + 2 * INTERVAL and now - crashed >= SLACK:
            history.losses.append(max(crashed, began))
        elif len(timeouts_ms) == 1:
            noticed = began + SILENT_TIMEOUTS * timeouts_ms[0] * MILLISECOND
            if now >= noticed + SLACK:
                history.losses.append(noticed)

    def _is_muted(self, node: SimulatedNode) -> bool:
        cut, numbers = self._cluster.network.cut, self._cluster.nodes
        return bool(cut) and all([(node.id, other) in cut for other in numbers if other != node.id])

    def _cut_off(self) -> set[int]:
        """Return the isolated nodes, and both ends of every other link that is cut."""
        cluster = self._cluster
        muted = {node.id for node in cluster.nodes.values() if self._is_muted(node)}
        links = [link for link in cluster.network.cut if muted.isdisjoint(link)]
        return muted | {end for link in links for end in link}

    def _lagging(self) -> set[int]:
        """Return the nodes that do not replicate the entries of a leader that hears a majority."""
        cluster = self._cluster
        return {
            cluster.machine_of[number]
            for node in cluster.nodes.values()
            if not node.paused
            for replica in node.led
            for number in replica.raft.unresponsive_peers()
        }

    def _is_steady(self, node: SimulatedNode) -> bool:
        """Return whether the node takes writes, and has applied those of the last sample."""
        replica = node.node.router
        if not isinstance(replica, Replica) or node.node.loading:
            return False
        proposals = replica.proposals
        awaited, self._serials[node.id] = self._serials.get(node.id, 0), proposals.last_serial
        return (
            (replica.serving or replica.follows)
            and not (node.paused or replica.state.is_lost or replica.refusals.all_writes)
            and not any([leader.refusals.all_writes for leader in self._cluster.leading(0)])
            and proposals.done_serial >= min(awaited, proposals.last_serial)
        )
