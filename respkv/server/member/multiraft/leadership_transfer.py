"""Transfers leadership away from this node before it stops, and while another is fitter to lead."""

import logging
from collections.abc import Callable
from typing import Final

from respkv.base.groups import METADATA_GROUP
from respkv.base.steps import Waits
from respkv.replication.cluster.health import DISK_FULL, DISK_STALLED
from respkv.replication.consensus import restrictions
from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.replica import Replica
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.runtime.node_runtime import NodeRuntime

logger = logging.getLogger("respkv")

TRANSFER_MS: Final = 2_000
SCRIPTS_MS: Final = 4_000  # added at most, for the scripts that must end before a transfer
TRANSFER_STEP_SECONDS: Final = 0.01
TRANSFER_STEPS: Final = 20  # steps spent on one follower before the next is tried
REDIRECTING_MS: Final = 1_000  # how long a stopping node redirects its clients, at most
REDIRECTING_QUIET_MS: Final = 200  # redirecting ends after this long without a request
REDIRECTING_STEP_SECONDS: Final = 0.005
ATTEMPT_TICKS: Final = 3  # ticks spent on one follower
UNFIT_TICKS: Final = 30  # reports disagree for a moment whenever a node fails or returns
OUTSIDE_ZONES_TICKS: Final = 10  # the nodes do not report a change of the zones all at once
RETRY_TICKS: Final = 100  # until followers that declined are asked again
_RESTRICTIONS: Final = {"": 0, "full": restrictions.DISK_FULL, "stalled": restrictions.DISK_STALLED}


class LeadershipTransfer:
    """Transfers the leadership of all local Raft groups, trying one follower after another."""

    def __init__(self, partitions: Partitions, runtime: NodeRuntime) -> None:
        self._partitions = partitions
        self._runtime = runtime
        self._is_stopping = False
        self._disk_problem = ""  # "full" or "stalled"
        self._problem_ticks = 0
        self._has_warned = False
        self._unfit_ticks: dict[int, int] = {}  # by group: since another voter is the better leader

    def before_stop(self, extra_ms: Callable[[], int]) -> Waits:
        """Transfer all leadership before shutdown, for at most `TRANSFER_MS` plus `extra_ms()`.

        A running script is awaited for `SCRIPTS_MS` more. It is not killed: its error would leave
        a hole in its client's pipeline.
        """
        self._is_stopping = True
        for replica in self._partitions.groups.values():
            replica.raft.restrict(restrictions.STOPPING)
            replica.raft.leader_transfer.forget_declines()
        now_ms = self._runtime.monotonic_ms
        deadline_ms, steps = now_ms() + TRANSFER_MS, 0
        latest_ms = deadline_ms + SCRIPTS_MS
        while now_ms() < deadline_ms + extra_ms() and self._transfer_leadership(
            steps // TRANSFER_STEPS
        ):
            steps += 1
            if any([awaits_scripts(replica) for replica in self._partitions.groups.values()]):
                deadline_ms = min(now_ms() + TRANSFER_MS, latest_ms)
            yield TRANSFER_STEP_SECONDS

    def tick(self) -> None:
        """Transfer leadership to fitter followers; at once if this node's disk is full or stalled.

        A transfer needs no write to this disk. A stalled node does not campaign either: it could
        not persist its vote, and its higher term would only disrupt the other nodes.
        """
        names = self._partitions.view.own.report.conditions
        problem = "full" if DISK_FULL in names else "stalled" if DISK_STALLED in names else ""
        if problem or self._disk_problem:
            for replica in self._partitions.groups.values():
                replica.raft.allow(restrictions.DISK_FAILED)
                replica.raft.restrict(_RESTRICTIONS[problem])
        if problem != self._disk_problem:
            self._disk_problem = problem
            self._problem_ticks = 0
            self._has_warned = False
        if problem:
            self._transfer_for_disk()
        elif not self._is_stopping:
            self._transfer_if_unfit()

    def _transfer_if_unfit(self) -> None:
        partitions, view = self._partitions, self._partitions.view
        before, self._unfit_ticks = self._unfit_ticks, {}
        has_reports = any([any(node.report) for node in view.nodes.values()])
        if not (has_reports or view.unstable or view.stale_names()):
            return
        health = view.health()
        for group, replica in partitions.groups.items():
            fittest = partitions.fittest(health, replica) if replica.leads else []
            best = health.prefer_leader_zones(fittest)
            if not best or view.own_number in best:
                continue
            interval = OUTSIDE_ZONES_TICKS if view.own_number in fittest else UNFIT_TICKS
            ticks = before.get(group, 0) + 1
            attempt, rest = divmod(ticks, interval)
            if not rest:
                partitions.transfer(group, self._successor(group, best, attempt), False)
            self._unfit_ticks[group] = ticks

    def _successor(self, group: int, best: list[int], attempt: int) -> int:
        """Try the preferred leader first, since it would take over from any other."""
        preferred = 0 if group == METADATA_GROUP else self._partitions.view.preferred[group]
        first = best.index(preferred) if preferred in best else group + 1
        return best[(first + attempt - 1) % len(best)]

    def _transfer_for_disk(self) -> None:
        replicas = self._partitions.groups.values()
        if self._problem_ticks % RETRY_TICKS == 0:
            for replica in replicas:
                replica.raft.leader_transfer.forget_declines()
        is_transferring = self._transfer_leadership(self._problem_ticks // ATTEMPT_TICKS)
        self._problem_ticks += 1
        led = sum([replica.leads for replica in replicas])
        if (
            led
            and not self._has_warned
            and (not is_transferring or self._problem_ticks >= RETRY_TICKS)
        ):
            self._has_warned = True
            logger.warning(
                "the disk is %s and no reachable follower accepts leadership: "
                "writes to %d partitions %s",
                self._disk_problem,
                led,
                "are refused" if self._disk_problem == "full" else "wait",
            )

    def _transfer_leadership(self, attempt: int) -> bool:
        """Start a transfer for each group led here. Return False if none has a candidate."""
        own, health = self._partitions.view.own_number, self._partitions.view.health()
        is_transferring = False
        for replica in self._partitions.groups.values():
            if replica.raft.role != LEADER:
                continue
            declined = replica.raft.leader_transfer.declined
            candidates = self._partitions.best_leaders(health, replica, own, *declined)
            if candidates:
                is_transferring = True
                replica.raft.transfer(candidates[(replica.partition + attempt) % len(candidates)])
                self._runtime.log_writer.touch(replica)
        return is_transferring


def awaits_scripts(replica: Replica) -> bool:
    """Return whether a transfer waits for scripts, none of which has run long enough for BUSY."""
    return replica.raft.has_transfer and replica.raft.is_reserved and not replica.refusals.busy


def redirect_clients_before_stop(node: Node, router: ClusterRouter | None) -> Waits:
    """Keep redirecting clients until they have found the new leaders, for at most a second."""
    if router is None:
        return
    now_ms = node.runtime.monotonic_ms
    deadline_ms, quiet_until_ms = now_ms() + REDIRECTING_MS, now_ms() + REDIRECTING_QUIET_MS
    redirections = router.redirections
    while node.clients and now_ms() < min(deadline_ms, quiet_until_ms):
        yield REDIRECTING_STEP_SECONDS
        are_idle = all([client.is_answered for client in node.clients.values()])
        if router.redirections != redirections or not are_idle:
            redirections = router.redirections
            quiet_until_ms = now_ms() + REDIRECTING_QUIET_MS
