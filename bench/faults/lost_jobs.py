"""The scenario `lost-jobs`: the jobs that a node's death loses or doubles, beside Valkey with Sentinel.

Producers push unique numbers to a list that the default of `redeliver-keys` covers. They use the
leader, move as the writers of `lost-writes` do, and never repeat a push, so no job is doubled by a
client. Workers take a job with BRPOP, run it, and pop again on the same connection, as Sidekiq's
do. They are fast enough that some are always waiting, and some are running a job. A worker reads
until it has a reply or its connection breaks, so it abandons no job that was sent to it.

respkv's workers are spread over all nodes, as behind a load balancer. A peer's must use the primary,
so the death of a replica breaks no connection. Only producers send WAIT.

A job is lost if its push was acknowledged and no worker ran it, and doubled if it ran more than once.
"""

import contextlib
import itertools
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.faults.failover import (
    KILLED,
    POLL_SECONDS,
    Outcome,
    Writers,
    measure_faults,
    new_deployment,
    successor,
)
from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import NODES
from bench.report import Figure
from tests.harness.wait import wait_until

FOLLOWER_KILLED = "follower killed"
QUEUE = b"queue:jobs"
PRODUCERS, WORKERS = 16, 18  # each of respkv's nodes gets as many workers
# The producers' mean pause and a job's duration. Both are long beside a commit, so that all servers
# get nearly the same load: up to 400 jobs a second, which keep up to 12 workers busy.
PUSH_SECONDS, JOB_SECONDS = 0.04, 0.03


class Workers:
    """Runs the jobs of the queue until `is_stopped` is set."""

    def __init__(self) -> None:
        self.is_stopped = False
        self.handled: list[bytes] = []

    def run(self, ports: Iterator[int]) -> None:
        """Be one worker, which connects to the next of `ports` after each error."""
        while not self.is_stopped:
            with contextlib.suppress(OSError, RuntimeError), Client(next(ports)) as client:
                while not self.is_stopped:
                    if popped := client.call(b"BRPOP", QUEUE, b"1"):
                        time.sleep(JOB_SECONDS)
                        self.handled.append(popped.split()[1])
            time.sleep(POLL_SECONDS)

    def counts(self, accepted: list[bytes]) -> dict[str, float]:
        """Return the figures of a run in which these pushes were acknowledged."""
        runs = Counter(self.handled)
        return {
            "accepted": len(accepted),
            "lost": sum(job not in runs for job in accepted),
            "doubled": sum(count > 1 for count in runs.values()),
        }


def lost_jobs(bench: Bench) -> list[Figure]:
    """Kill the leader and a follower once a round, each time in a new deployment."""
    units = dict.fromkeys(("accepted", "lost", "doubled"), "jobs")
    return measure_faults(bench, "lost jobs", (KILLED, FOLLOWER_KILLED), units, _one_fault)


def _one_fault(bench: Bench, build: Build, fault: str, waits: bool) -> Outcome:
    with new_deployment(bench, build) as nodes, ThreadPoolExecutor(PRODUCERS + WORKERS) as pool:
        leader = nodes.first_leader()
        followers = [node for node in nodes.nodes[:NODES] if node is not leader]
        port = leader.port
        producers, workers = Writers(port, waits, (b"LPUSH", QUEUE), PUSH_SECONDS), Workers()

        def ports_of(worker: int) -> Iterator[int]:
            for turn in itertools.count(worker):
                yield nodes.nodes[turn % NODES].port if nodes.forwards_writes else port

        working = [pool.submit(workers.run, ports_of(number)) for number in range(WORKERS)]
        producing = [pool.submit(producers.run) for _ in range(PRODUCERS)]
        try:
            wait_until(lambda: workers.handled)
            time.sleep(1 + bench.rng.random())
            if fault == KILLED:
                leader.kill()
                port = producers.port = successor(nodes, leader)
            else:
                bench.rng.choice(followers).kill()
            wait_until(lambda: port in producers.first_success)
            time.sleep(1)
            producers.port = 0
            for run in producing:
                run.result()
            wait_until(lambda: _is_drained(build, port))
        finally:
            producers.port, workers.is_stopped = 0, True
        for run in working:
            run.result()
        return workers.counts(producers.acknowledged), nodes.command_line()


def _is_drained(build: Build, port: int) -> bool:
    """Return whether the queue is empty, and no popped job can return to it."""
    with Client(port) as client:
        # A returning job moves from the count to the list, so the list is read on both sides.
        return (
            client.call(b"LLEN", QUEUE) == b"0"
            and (build.is_redis or client.info("redelivery_unconfirmed") == "0")
            and client.call(b"LLEN", QUEUE) == b"0"
        )
