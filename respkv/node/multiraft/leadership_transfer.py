"""Leadership that a node gives up on purpose: before it stops, and while its disk is unusable."""

import asyncio
import logging
import time
from typing import Final

from respkv.consensus.raft import LEADER
from respkv.node.multiraft.partitions import Partitions
from respkv.node.node import Node
from respkv.node.routing.router import ClusterRouter
from respkv.node.runtime.asyncio_runtime import NodeRuntime

logger = logging.getLogger("respkv")

HANDOVER_SECONDS: Final = 2.0
HANDOVER_STEP_SECONDS: Final = 0.01
HANDOVER_STEPS: Final = 20  # with one follower, before another is asked to take over
REDIRECTING_SECONDS: Final = 1.0  # a stopping node redirects its clients for so long
REDIRECTING_QUIET_SECONDS: Final = 0.2  # or until none has asked for so long
REDIRECTING_STEP_SECONDS: Final = 0.005
ATTEMPT_TICKS: Final = 3  # the same while the disk is full or stalled
RETRY_TICKS: Final = 100  # until those that declined are asked again


class HandingOver:
    """Asks followers to take over, one after the other."""

    def __init__(self, partitions: Partitions, runtime: NodeRuntime) -> None:
        self._partitions = partitions
        self._runtime = runtime
        self._is_stopping = False
        self._disk_problem = ""  # "full" or "stalled"
        self._problem_ticks = 0
        self._has_said = False

    async def before_stop(self) -> None:
        """Let others lead what this node leads, before it stops."""
        self._is_stopping = True
        for replica in self._partitions.groups.values():
            replica.raft.may_lead = False
            replica.raft.declined.clear()
            if not replica.script_has_written:
                replica.end_script()
        ends = time.monotonic() + HANDOVER_SECONDS
        steps = 0
        while time.monotonic() < ends and self._hand_over(steps // HANDOVER_STEPS):
            steps += 1
            await asyncio.sleep(HANDOVER_STEP_SECONDS)

    def tick(self, disk_is_stalled: bool) -> None:
        """While this node's disk is full or stalled, transfer leadership to followers.

        A transfer needs nothing of this disk. A stalled node does not campaign either: it could not
        store its vote, and its higher term would only disturb the others.
        """
        problem = "full" if self._runtime.wal.full else "stalled" if disk_is_stalled else ""
        if problem != self._disk_problem:
            self._disk_problem = problem
            self._problem_ticks = 0
            self._has_said = False
            for replica in self._partitions.groups.values():
                replica.raft.takes_over = not problem
                replica.raft.may_lead = not (self._is_stopping or problem == "stalled")
        if problem:
            self._transfer_for_disk()

    def _transfer_for_disk(self) -> None:
        replicas = self._partitions.groups.values()
        if self._problem_ticks % RETRY_TICKS == 0:
            for replica in replicas:
                replica.raft.declined.clear()
        is_wanted = self._hand_over(self._problem_ticks // ATTEMPT_TICKS)
        self._problem_ticks += 1
        led = sum([replica.leads for replica in replicas])
        if led and not self._has_said and (not is_wanted or self._problem_ticks >= RETRY_TICKS):
            self._has_said = True
            logger.warning(
                "the disk is %s and no follower that is reached takes over: "
                "writes to %d partitions %s",
                self._disk_problem,
                led,
                "are refused" if self._disk_problem == "full" else "wait",
            )

    def _hand_over(self, attempt: int) -> bool:
        """Ask followers to take over; return False if nothing is led here, or no follower can."""
        view = self._partitions.view
        is_wanted = False
        for replica in self._partitions.groups.values():
            takers = [
                number
                for number in replica.raft.voters
                if number != view.own_number
                and number not in replica.raft.declined
                and number in view.nodes
                and view.nodes[number].up
            ]
            if replica.raft.role == LEADER and takers:
                is_wanted = True
                replica.raft.transfer(takers[(replica.partition + attempt) % len(takers)])
                self._runtime.log_writer.touch(replica)
        return is_wanted


async def send_clients_on(node: Node, router: ClusterRouter | None) -> None:
    """Redirect clients until they have found the new leaders, or for a second."""
    if router is None:
        return
    ends = time.monotonic() + REDIRECTING_SECONDS
    quiet_until = time.monotonic() + REDIRECTING_QUIET_SECONDS
    redirections = router.redirections
    while node.clients and time.monotonic() < min(ends, quiet_until):
        await asyncio.sleep(REDIRECTING_STEP_SECONDS)
        are_idle = all([client.is_answered for client in node.clients.values()])
        if router.redirections != redirections or not are_idle:
            redirections = router.redirections
            quiet_until = time.monotonic() + REDIRECTING_QUIET_SECONDS
