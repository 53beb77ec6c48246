"""Decides when a lost node's replicas are rebuilt, and when it gets a share again on its return.

The planner chooses the destinations. See "Automatic repair" in cluster/DESIGN.md.
"""

from collections.abc import Mapping
from statistics import median_low
from typing import Final

from respkv.replication.cluster.health import RECEIVE
from respkv.replication.cluster.planner import (
    Facts,
    NodeReport,
    Obstacle,
    missing_quorum,
    plan_moves,
)
from respkv.replication.cluster.topology import ACTIVE, DRAINED, METADATA, Topology

MANY_SHARE: Final = 4  # unreachable nodes in several zones are too many from this fraction of all
REDIRECT_MS: Final = 10_000  # until moves are planned around a failed node
REACHED_BY_OTHERS: Final = "other nodes still reach it; check the network"


class _HeldBack(Exception):
    """The message tells the operator why a node's replicas cannot move now."""


def is_rebuilding(topology: Topology, number: int) -> bool:
    """Return whether a node's repair has begun and is unfinished."""
    return number in topology.repaired and topology.is_voter(number)


def absences(topology: Topology, reports: Mapping[int, NodeReport]) -> dict[int, int]:
    """Return for how many milliseconds each member has been unreachable, or without its disk.

    That is the median, since a node that has restarted or was cut off misjudges the time.
    """
    return {
        number: median_low([each.down_ms.get(number, 0) for each in reports.values()])
        for number in topology.members
        if number not in reports or number in reports[number].down_ms
    }


class RepairPlan:
    """The next step, from the reports of the reachable nodes.

    `topology` is the result, and `reasons` tells by node what holds it back. `returned` are the
    repaired nodes that have been back for long enough.
    """

    def __init__(
        self, topology: Topology, facts: Facts, after_ms: int, returned: list[int]
    ) -> None:
        self.topology = topology
        self.reasons: dict[int, str] = {}
        self._facts = facts
        self._reports = {at: each for at, each in facts.reports.items() if at in topology.members}
        absent = absences(topology, self._reports)
        self._after_ms = after_ms
        self.down_ms = {at: ms for at, ms in absent.items() if facts.health.of(at).needs_repair}
        self._lost = [at for at in self.down_ms if topology.members[at].state == ACTIVE]
        self._lost.sort(key=lambda number: -self.down_ms[number])
        returned = [at for at in returned if facts.health.of(at).abilities & RECEIVE]
        self._returned = [at for at in returned if at in topology.repaired]
        for step, numbers in ((self._begin, self._lost), (self._give_share, self._returned)):
            for number in numbers:
                try:
                    step(number)
                except _HeldBack as reason:
                    self.reasons[number] = str(reason)

    def _begin(self, lost: int) -> None:
        unreachable = [at for at in self._lost if at not in self._reports]
        topology, count = self.topology, len(unreachable)
        if any([lost not in report.down_ms for report in self._reports.values()]):
            raise _HeldBack(REACHED_BY_OTHERS)
        zones = {topology.members[at].member.zone or at for at in unreachable}
        if len(zones) > 1 and count * MANY_SHARE >= len(topology.active()):
            raise _HeldBack(
                f"{count} of {len(topology.active())} nodes are unreachable at once; start them, or "
                "use respkv cluster remove or replace for those that are lost"
            )
        groups = [at for at, each in topology.placements.items() if lost in each.voters]
        if reason := missing_quorum(topology, groups, self._facts.health.up()):
            raise _HeldBack(reason)
        # The repair of a node that has returned is given up: it may be waiting for the lost one.
        resumed = [at for at in self._returned if is_rebuilding(topology, at)]
        self._check_turn(lost, *resumed)
        planned, obstacle = self._without(lost, groups, resumed)
        if obstacle is not None and self._returned:
            planned, obstacle = self._without(lost, groups, self._returned)
        is_due = self.down_ms[lost] >= self._after_ms
        if obstacle is not None:
            advice = "start the node" if lost in unreachable else "fix the node's disk"
            raise _HeldBack(f"{obstacle.cause}; {advice}" + is_due * f", or {obstacle.advice}")
        if is_due:
            self.topology = planned

    def _without(
        self, lost: int, groups: list[int], returned: list[int]
    ) -> tuple[Topology, Obstacle | None]:
        planned = self.topology.copy()
        for number in returned:
            planned.set_state(number, ACTIVE)
        planned.set_state(lost, DRAINED)
        planned.repaired[lost] = len(set(groups) - {METADATA})
        obstacles = self._plan(planned, lost)
        held = [at for at in groups if lost in planned.placements[at].target()]
        return planned, obstacles[held[0]] if held else None

    def _give_share(self, number: int) -> None:
        members = self.topology.members
        if number not in self.topology.repaired:
            return  # it has just taken a lost node's replicas
        if any([number in report.down_ms for report in self._reports.values()]):
            raise _HeldBack("some nodes do not reach it; check the network")
        if any([members[at].state == ACTIVE for at in self._lost]):
            raise _HeldBack("another node has failed")  # a rebalance would count on that one
        self._check_turn(number)
        planned = self.topology.copy()
        planned.add(members[number].member)
        share = planned.replica_counts()[number]
        self._plan(planned)
        if share and not planned.replica_counts()[number]:
            raise _HeldBack("it lacks the disk space or maxmemory for its share")
        self.topology = planned

    def _plan(self, planned: Topology, *lost: int) -> dict[int, Obstacle]:
        failed = [at for at, down_ms in self.down_ms.items() if down_ms >= REDIRECT_MS]
        return plan_moves(
            planned, self._facts._replace(failed={*self._facts.failed, *failed, *lost})
        )

    def _check_turn(self, *exempt: int) -> None:
        others = self.topology.repaired.keys() - exempt
        if any([is_rebuilding(self.topology, other) for other in others]):
            raise _HeldBack("another node is being repaired first")
