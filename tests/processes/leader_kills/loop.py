"""Kills leaders again and again while workloads run."""

import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Protocol

from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated

KEY = b"{kills}"  # in cluster mode, the leader of this hash tag is killed
ROUND_SECONDS_MAX = 120.0


class Workload(Protocol):
    """Clients that work in one short burst for each kill, so that they cost no CPU in between."""

    def burst(self, under_way: Callable[[], None]) -> None:
        """Do one round's work. The leader is killed once all workloads have called `under_way`."""

    def verify(self) -> str:
        """Assert the final state, and return a line for the report. All nodes are up."""

    def close(self) -> None:
        """Stop the clients."""


def run(cluster: LocalCluster, workloads: Sequence[Workload], kills: int) -> list[str]:
    """Kill and restart the leader `kills` times, and return the workloads' reports."""
    began = time.monotonic()
    with ThreadPoolExecutor(len(workloads)) as pool:
        for kill in range(1, kills + 1):
            leader = _leader_of(cluster)
            bursts = begin_bursts(pool, workloads)
            leader.kill()
            leader.launch()
            for burst in bursts:
                burst.result(ROUND_SECONDS_MAX)
            leader.wait_ready()
            cluster.wait_settled()  # or the preferred leader could take over just before the kill
            if kill % 10 == 0:
                print(f"{kill} of {kills} kills, {time.monotonic() - began:.0f} s", flush=True)
    return [workload.verify() for workload in workloads]


def _leader_of(cluster: LocalCluster) -> LocalNode:
    return cluster.leader() if isinstance(cluster, LocalReplicated) else cluster.leader_of(KEY)


def begin_bursts(pool: ThreadPoolExecutor, workloads: Sequence[Workload]) -> list[Future[None]]:
    """Start a burst of each workload; return when all are under way, which they wait for too."""
    barrier = threading.Barrier(len(workloads) + 1, timeout=ROUND_SECONDS_MAX)

    def burst(workload: Workload) -> None:
        first_call = threading.Lock()

        def under_way() -> None:
            if first_call.acquire(blocking=False):
                barrier.wait()

        try:
            workload.burst(under_way)
        finally:
            under_way()

    bursts = [pool.submit(burst, workload) for workload in workloads]
    barrier.wait()
    time.sleep(0.003)  # so that the workloads' next commands are in flight
    return bursts
