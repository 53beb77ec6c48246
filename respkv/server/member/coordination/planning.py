"""Runs the planner and automatic repair on the metadata leader; every node reports on them."""

import json
import logging
from collections import Counter
from typing import Final

from respkv.data.wire.run import Argv
from respkv.replication.cluster.health import RECEIVE
from respkv.replication.cluster.planner import (
    PLANNER_BUG,
    Facts,
    NodeReport,
    Obstacle,
    bad_plan,
    missing_quorum,
    plan_moves,
)
from respkv.replication.cluster.repair.plan import REACHED_BY_OTHERS, RepairPlan
from respkv.replication.cluster.repair.status import (
    COUNTDOWN,
    HELD,
    NOT_NEEDED,
    REBUILDING,
    REPAIRED,
    RETURNING,
    UNSTABLE,
    RepairStatus,
)
from respkv.replication.cluster.topology import ACTIVE, LEAVING, METADATA, Topology
from respkv.server.member.coordination.node_reports import NodeReports
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

FINDINGS: Final = b"REPAIR-FINDINGS"  # from the leader, as JSON: absences, reasons and the obstacle
INTERVAL_MS: Final = 1_000  # between collections of reports
FINDINGS_LIFETIME_MS: Final = 5_000
BAD_PLAN_MS: Final = 60_000  # how long a plan against the rules stays in the status
QUIET_MS: Final = 1_000  # a shorter absence is not logged, as when nodes start
STABLE_MS_MAX: Final = 60_000  # a node that returns must stay reachable this long


class Planning:
    """Sends nothing while no replica has to move, and all nodes are up or repaired."""

    def __init__(self, node: Node, partitions: Partitions, topology: Topology) -> None:
        self.reports = NodeReports(node, partitions)
        self.bad_plan = ""  # why this node has recently held a plan back
        self._bad_plan_ms = 0
        self._node = node
        self._partitions = partitions
        self._view = partitions.view
        self._topology = topology
        self._collected: dict[int, NodeReport] = {}
        self._is_collecting = False
        self._is_fresh = False  # `revise` has not seen the reports
        self._due_ms = 0
        self._obstacle = ""
        self._down_ms: dict[int, int] = {}
        self._reasons: dict[int, str] = {}
        self._found_ms = 0  # when the leader sent those
        self._logged: dict[int, tuple[str, int, str]] = {}
        partitions.node_calls.handlers[FINDINGS] = self._handle_findings

    @property
    def _after_ms(self) -> int:
        return 1000 * int(self._node.config["cluster-repair-after"])

    @property
    def _stable_ms(self) -> int:
        return min(self._after_ms, STABLE_MS_MAX)

    def tick(self, topology: Topology) -> None:
        """Follow the topology, log changes, and as leader collect the reports for the next plan."""
        self.reports.tick()
        if topology is not self._topology:
            self._follow(topology)
        now_ms = self._node.runtime.monotonic_ms()
        if now_ms < self._due_ms or self._is_collecting:
            return
        self._due_ms = now_ms + INTERVAL_MS
        if now_ms - self._found_ms > FINDINGS_LIFETIME_MS:
            self._down_ms, self._reasons, self._obstacle = {}, {}, ""
        if now_ms - self._bad_plan_ms > BAD_PLAN_MS:
            self.bad_plan = ""
        statuses = self.statuses()
        self._log(statuses)
        leads = self._partitions.metadata_leader == self._view.own_number
        is_repairing = any([each.state != REPAIRED for each in statuses.values()])
        if leads and ((is_repairing and not self._why_off()) or self._is_unsettled()):
            self._is_collecting = True
            self.reports.collect(self._store)
        else:
            self._collected, self._is_fresh = {}, False

    def _is_unsettled(self) -> bool:
        topology = self._topology
        return bool(
            topology.is_splitting
            or topology.is_rebalance_due
            or self.bad_plan
            or self._obstacle.endswith(PLANNER_BUG)
            or topology.unstable
            or self.reports.unstable()
            or topology.moving()
            or any([each.state == LEAVING for each in topology.members.values()])
            or any(map(topology.is_misplaced, topology.placements))
        )

    def _follow(self, topology: Topology) -> None:
        before, self._topology = self._topology, topology
        for number in sorted(before.repaired.keys() - topology.repaired.keys()):
            record = topology.members.get(number)
            if record is not None and record.state == ACTIVE:
                logger.info("repair: node %s gets replicas again", record.member.node_id)
                self.reports.restart_timer(number)  # or a cancelled repair would resume at once
        for number in set(before.unstable).symmetric_difference(topology.unstable):
            if record := topology.members.get(number):
                state = UNSTABLE if number in topology.unstable else "is stable again"
                logger.info("node %s %s", record.member.node_id, state)
        if before.repaired != topology.repaired:
            self._is_fresh = False
            self._down_ms, self._reasons = {}, {}
            self._log(self.statuses())

    # --- on the leader -----------------------------------------------------------------------

    def _store(self, reports: dict[int, NodeReport]) -> None:
        self._collected, self._is_collecting, self._is_fresh = reports, False, True
        self._due_ms = self._node.runtime.monotonic_ms() + INTERVAL_MS

    @property
    def has_work(self) -> bool:
        """Whether `revise` has fresh reports to act on."""
        return self._is_fresh

    def plan(self, desired: Topology, facts: Facts) -> dict[int, Obstacle]:
        """Run the planner. A bad plan is remembered, since it may leave no move to report on."""
        obstacles = plan_moves(desired, facts)
        if found := bad_plan(obstacles):
            self.bad_plan = self.bad_plan or found
            self._bad_plan_ms = self._node.runtime.monotonic_ms()
        return obstacles

    def revise(self, proposal: Topology) -> Topology:
        """Return the leader's next topology, with the next step of repair and with planned moves."""
        view, reports, is_fresh = self._view, self._collected, self._is_fresh
        self._is_fresh = False
        facts = self.reports.facts(proposal, reports)
        if not reports:  # without them, nothing is known of the room on the nodes
            return proposal
        if not (is_fresh and reports.keys() <= {view.own_number, *view.reachable_peers()}):
            self.plan(proposal, facts)
            return proposal
        votes = Counter([at for each in reports.values() for at in each.unstable])
        proposal.unstable = [at for at in proposal.members if 2 * votes[at] >= len(reports)]
        facts = self.reports.facts(proposal, reports)
        down_ms: dict[int, int] = {}
        reasons: dict[int, str] = {}
        if not self._why_off():
            returned = [
                at for at in proposal.repaired if self.reports.unchanged_ms(at) >= self._stable_ms
            ]
            plan = RepairPlan(proposal, facts, self._after_ms, returned)
            proposal, down_ms, reasons = plan.topology, plan.down_ms, plan.reasons
        if facts.health.can(RECEIVE).issuperset(proposal.active()):
            proposal.rebalance_if_due()
        self._announce(proposal, down_ms, reasons, self.plan(proposal, facts))
        return proposal

    # --- reporting ---------------------------------------------------------------------------

    def _announce(
        self,
        proposal: Topology,
        down_ms: dict[int, int],
        reasons: dict[int, str],
        obstacles: dict[int, Obstacle],
    ) -> None:
        for group, obstacle in obstacles.items():
            for number in proposal.repaired.keys() & proposal.placements[group].voters:
                reasons.setdefault(number, str(obstacle))
        first = self.bad_plan or str(next(iter(obstacles.values()), ""))
        argv = [FINDINGS, json.dumps([[*down_ms.items()], [*reasons.items()], first]).encode()]
        self._handle_findings(self._view.own_number, argv, lambda _: None)
        for peer in self._view.reachable_peers():
            self._partitions.node_calls.notify(peer, argv)

    def _handle_findings(self, _: int, argv: Argv, answered: Answered) -> None:
        down_ms, reasons, obstacle = json.loads(argv[1])
        if obstacle and obstacle != self._obstacle:
            logger.warning("moves are held back: %s", obstacle)
        self._down_ms, self._reasons, self._obstacle = dict(down_ms), dict(reasons), obstacle
        self._found_ms = self._node.runtime.monotonic_ms()

    def obstacle(self) -> str:
        """Return what holds moves back, and the way out; empty if nothing does."""
        return self._obstacle if self._obstacle and self._is_unsettled() else ""

    def connecting(self) -> list[int]:
        """Return the members that were just added, and that this node has yet to reach."""
        new = filter(self.reports.is_new, self._view.nodes)
        return [number for number in new if not self._topology.is_voter(number)]

    def statuses(self) -> dict[int, RepairStatus]:
        """Return the state of each node that awaits repair, or has not had its share since."""
        topology, is_lost = self._topology, self.reports.needs_repair
        nodes = self._view.nodes.keys() - self.connecting()
        return {
            number: self._status(number)
            for number, each in topology.members.items()
            if number in nodes
            and (number in topology.repaired or (each.state == ACTIVE and is_lost(number)))
        }

    def _status(self, number: int) -> RepairStatus:
        topology, view = self._topology, self._view
        groups = {at for at, each in topology.placements.items() if number in each.voters}
        left = len(groups - {METADATA})
        health = view.health()
        reason = missing_quorum(topology, [METADATA], health.up()) or self._reasons.get(number, "")
        elapsed_ms, wait_ms = self.reports.unchanged_ms(number), 0
        if not self.reports.needs_repair(number):
            if not health.of(number).abilities & RECEIVE:
                reason = f"it {health.of(number).description}"
            state, wait_ms, reason = RETURNING, self._stable_ms, self._why_off() or reason
        elif number in topology.repaired:
            state, reason = (REBUILDING, reason) if groups else (REPAIRED, "")
        else:
            reason, wait_ms = self._why_off() or reason, self._after_ms
            if number in self._down_ms:
                age_ms = self._node.runtime.monotonic_ms() - self._found_ms
                elapsed_ms = self._down_ms[number] + age_ms
            elif elapsed_ms > wait_ms + FINDINGS_LIFETIME_MS:
                reason = reason or REACHED_BY_OTHERS
            state = HELD if reason else COUNTDOWN
        seconds_left = max(0, -((elapsed_ms - wait_ms) // 1000))
        total = max(left, topology.repaired.get(number, 0))
        return RepairStatus(view.nodes[number].node_id, state, seconds_left, total, left, reason)

    def _why_off(self) -> str:
        if self._topology.on_every_node:
            return NOT_NEEDED
        if not self._after_ms:
            return "cluster-repair-after is 0"
        return ""

    def _log(self, statuses: dict[int, RepairStatus]) -> None:
        before, self._logged = self._logged, {}
        for number, status in statuses.items():
            if status.state in (COUNTDOWN, HELD) and self.reports.unchanged_ms(number) < QUIET_MS:
                continue
            self._logged[number] = (status.state, status.replicas_left, status.reason)
            if self._logged[number] != before.get(number):
                level = logging.WARNING if status.state == REBUILDING else logging.INFO
                logger.log(level, "node %s: %s", status.id, status.describe())
