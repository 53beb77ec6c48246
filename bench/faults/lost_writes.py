"""The scenario `lost-writes`: what a failover costs, beside Valkey with Sentinel.

Each writer adds unique numbers to a set, one at a time. All writers move as soon as another node
calls itself the leader, which is sooner than real clients would. A write is lost if it was
acknowledged, and the new leader lacks it. The pause lasts until the new leader acknowledges one.
"""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

from bench.faults.failover import (
    CUT_OFF,
    KILLED,
    Outcome,
    Writers,
    measure_faults,
    new_deployment,
    successor,
)
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.harness.three_nodes import NODES
from bench.report import Figure
from tests.harness.fault_proxy import FaultProxy
from tests.harness.wait import wait_until

WRITERS = 16


def lost_writes(bench: Bench) -> list[Figure]:
    """Inject each fault once a round, each time into a new deployment."""
    units = {"lost": "writes", "pause": "ms"}
    return measure_faults(bench, "lost writes", (KILLED, CUT_OFF), units, _one_fault)


def _one_fault(bench: Bench, build: Build, fault: str, waits: bool) -> Outcome:
    with contextlib.ExitStack() as stack:
        proxy = None  # it delays replication, so it is used only where it is needed
        if fault == CUT_OFF:
            proxy = stack.enter_context(contextlib.closing(FaultProxy(NODES)))
        nodes = stack.enter_context(new_deployment(bench, build, proxy))
        leader = nodes.first_leader()
        writers = Writers(leader.port, waits)
        with ThreadPoolExecutor(WRITERS) as pool:
            runs = [pool.submit(writers.run) for _ in range(WRITERS)]
            try:
                wait_until(lambda: writers.first_success)
                time.sleep(1 + bench.rng.random())
                injected = time.monotonic()
                if proxy is None:
                    leader.kill()
                else:  # the proxy numbers a sender that it does not know -1
                    one, others = nodes.nodes.index(leader), range(-1, NODES)
                    proxy.cut(*[pair for each in others for pair in ((one, each), (each, one))])
                port = writers.port = successor(nodes, leader)
                wait_until(lambda: port in writers.first_success)
            finally:
                writers.port = 0
        for run in runs:
            run.result()
        pause_ms = (writers.first_success[port] - injected) * 1e3
        return {"lost": writers.lost_at(port), "pause": pause_ms}, nodes.command_line()
