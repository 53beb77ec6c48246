"""A cluster with lasting faults: what its nodes can really do, and what they claim."""

from collections.abc import Callable, Collection
from itertools import combinations, permutations

from respkv.replication.cluster.info_parser import parse_info
from respkv.replication.cluster.topology import LEAVING, METADATA
from respkv.tools.admin.health import SECTIONS, failures_tolerated
from tests.simulation.gray.cluster import SETTLE_MS, GrayCluster, expect
from tests.simulation.health.faults import DISABLING, FaultyNode
from tests.simulation.health.writer import Writer
from tests.simulation.model.scaling import ScalingCluster

SHAPES = ((3, 1, 2), (3, 1, 2), (4, 1, 2), (5, 1, 2), (3, 2, 1), (4, 2, 1), (4, 2, 1), (5, 2, 1))
STEADY_MS = 1000  # a status is settled once it has not changed for this long


class HealthCluster(GrayCluster, ScalingCluster):
    """Has a writer for each partition, and one more node that waits to join."""

    nodes: dict[int, FaultyNode]  # type: ignore[assignment]
    members_min = 2

    def __init__(self, seed: int, scenario: Callable[[HealthCluster], None]) -> None:
        super().__init__(seed, SHAPES, scenario, spares=1)
        self.nodes = {number: FaultyNode(self, number) for number in self.nodes}
        self.faults.limits.partitions = self.partitions  # adding a node splits none
        self.writers = [Writer(self, partition) for partition in range(self.partitions)]
        self.clients = [*self.writers]  # type: ignore[list-item]

    # --- the truth -----------------------------------------------------------------------------

    def members(self) -> list[FaultyNode]:
        """Return the members that are running."""
        running = [node for node in self.nodes.values() if node.booted]
        numbers = self.topology().members if running else {}
        return [node for node in running if node.number in numbers]

    def voter_sets(self, group: int) -> list[list[int]]:
        """Return the voters of a group, as its most advanced replica knows them."""
        rafts = [replica.raft for replica in self.replicas(group)]
        return max(rafts, key=lambda raft: (raft.log.last_term, raft.last_index)).electorates

    def data_voter_sets(self) -> list[list[int]]:
        return [voters for at in range(self.partitions) for voters in self.voter_sets(at)]

    def is_voter(self, node: FaultyNode) -> bool:
        """Return whether a node votes in any partition."""
        return any(node.number in voters for voters in self.data_voter_sets())

    def has_quorums(self, without: Collection[FaultyNode] = ()) -> bool:
        """Return whether each partition has a majority of working, fully connected voters."""
        working = [at for at in self.members() if at.fault not in DISABLING and at not in without]

        def has_quorum(voters: list[int]) -> bool:
            machines = [node.id for node in working if node.number in voters]
            quorums = combinations(machines, len(voters) // 2 + 1)
            return any(self.network.cut.isdisjoint(permutations(each, 2)) for each in quorums)

        return all(map(has_quorum, self.data_voter_sets()))

    def has_moves(self) -> bool:
        """Return whether a move, a removal or a return from repair is unfinished."""
        topology = self.topology()
        return bool(
            topology.repaired
            or topology.is_rebalance_due
            or any(each.wanted or each.others for each in topology.placements.values())
            or any(map(topology.is_misplaced, topology.placements))
            or any(each.state == LEAVING for each in topology.members.values())
        )

    def expect_writes(self, when: str) -> None:
        """Require that every partition acknowledges a new write."""
        now_ms = self.now_ms
        self.wait(
            lambda: all(writer.has_written_since(now_ms) for writer in self.writers),
            SETTLE_MS,
            f"{when}, a partition takes no write",
        )

    # --- the claims ----------------------------------------------------------------------------

    def settled_claims(self) -> dict[str, int]:
        """Return how many failures are tolerated, according to the tools and to each node."""
        before, deadline_ms = None, self.now_ms + SETTLE_MS
        while (
            status := (self._claims(), self.data_voter_sets(), self.topology().version)
        ) != before:
            expect(self.now_ms < deadline_ms, f"the status does not settle: {before}, {status}")
            before = status
            self.sleep(STEADY_MS)
        return status[0]

    def _claims(self) -> dict[str, int]:
        infos, claims = {}, {}
        for node in self.members():
            probe = self.connect(node)
            reply = probe.call(f"INFO {' '.join(SECTIONS)}")
            probe.close()
            if node.booted:  # or it has just been removed
                expect(isinstance(reply, bytes), f"INFO at node {node.id}: {reply}")
                fields = infos[node.member.view.own.node_id] = parse_info(reply.decode())
                claims[f"node {node.id}"] = int(fields["failures_tolerated"])
        return {"tools": failures_tolerated(infos), **claims}

    # --- healing and the final checks ----------------------------------------------------------

    def heal(self) -> None:
        for node in self.nodes.values():
            node.recover()
        super().heal()

    def _is_settled(self) -> bool:
        members = self.members()
        return (
            bool(members)
            and len(members) == len(self.topology().members)
            and all(
                node.readiness == "ready" and not any(node.member.view.own.report)
                for node in members
            )
            and all(len(self.leading(at)) == 1 for at in (METADATA, *range(self.partitions)))
            and not self.has_moves()
        )

    def _is_idle(self) -> bool:
        return not any(writer.waits for writer in self.writers)

    def _check_fresh_writes(self) -> None:
        """Do nothing: the scenario has checked them, and two members tolerate no failure."""

    def _check_histories(self) -> None:
        for writer in self.writers:
            writer.check()
