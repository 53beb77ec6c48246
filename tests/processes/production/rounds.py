"""Runs BullMQ and Celery on three distant nodes, through a backlog, overload, kills and freezes.

python -m tests production [--minutes 60] [--seed N] [--logs DIRECTORY]

The nodes are in replicated mode, with the simulated delays of bench/latency/README.md, and each has
producers. `backup follow` runs throughout. The workers stop for a while, so that the backlog grows
to several times the cache, and then drain it. Every accepted job must run, memory and disk use must
return to their first levels, and a restore must equal the data. A shorter run has a smaller cache.

The workers return during a spell of overload, in which commands must wait for admission. The idioms
of `python -m tests idioms --faults` run throughout. After the last fault, all idioms that leave the
configuration alone run once more beside the queues, and none of them may be interrupted.

One node is never killed, because a restart hides leaks. Celery's workers use that node: as with
Redis, Celery loses a job if the connection breaks before the reply to its BRPOP arrives. A short run
needs a small `snapshot-log-bytes`, and therefore does not freeze that node either: it would catch up
by a snapshot, which closes the connections that wait for a write.
"""

import argparse
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, closing
from pathlib import Path

from bench.harness import delays
from respkv.replication.replica.snapshots.threshold import CHECKPOINT_BYTES_MIN
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.idioms.overload import Overload, overloaded
from tests.processes.load.usage import megabytes_in, usages
from tests.processes.production.idioms import Idioms
from tests.processes.production.queues import JOB_BYTES, PROGRAMS, RATE, JobQueue
from tests.replication.cluster.membership.admin import address
from tests.tools.backup.tools import Follow, restore_into, run, succeed

RTT_MS, SYNC_MS = 1, 1.5
# The share of each phase in the run.
PHASES = {
    "warm-up": 0.1,
    "before": 0.1,
    "growth": 0.35,
    "overload": 0.1,
    "drain": 0.2,
    "after": 0.15,
}
CACHES_IN_BACKLOG, CACHES_IN_BACKLOG_MIN = 4, 3  # faults keep some jobs from being accepted
USUAL_JOBS_MAX = 100  # waiting in a queue that has drained
FAULTS = 20
MORE_IDIOMS_IN_OVERLOAD = 3  # at once, because each spends most of its time waiting
GROWTH_MAX, MEGABYTES_SLACK = 1.25, 10  # from "before" to "after"
REDELIVERY_SECONDS_MAX = 300
CATCH_UP_SECONDS_MAX = 300  # with a fixed snapshot-log-bytes, it may take a snapshot of the backlog
_IN_NAMESPACE = "RESPKV_TEST_IN_NAMESPACE"


def distant_nodes(directory: Path, cache_bytes: int, is_short: bool) -> LocalReplicated:
    log_bytes = str(cache_bytes // 2) if is_short else "auto"
    sizes = ("--cache-memory", str(cache_bytes), "--snapshot-log-bytes", log_bytes)
    options = (*sizes, "--cluster-announce-ip", delays.FAR, *delays.server_options())
    cluster = LocalReplicated(directory, *options, default_timeout=True)
    for node in cluster.nodes:
        node.peers = node.peers.replace(delays.LOCAL, delays.FAR)
        node.variables = delays.disk_environment()
    return cluster


class Run:
    """The nodes, the backup and the queues, and what was measured in each phase."""

    def __init__(self, directory: Path, seconds: float, seed: int, stack: ExitStack) -> None:
        self._directory, self._seconds, self._stack = directory, seconds, stack
        self._rng = random.Random(seed)
        self._faults: Counter[str] = Counter()
        self._next_fault = time.monotonic() + seconds / FAULTS
        self._megabytes: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
        backlog_bytes = len(PROGRAMS) * 3 * RATE * JOB_BYTES * PHASES["growth"] * seconds
        self._cache_bytes = int(backlog_bytes / CACHES_IN_BACKLOG)
        is_short = self._cache_bytes // 2 < CHECKPOINT_BYTES_MIN
        self._cluster = stack.enter_context(distant_nodes(directory, self._cache_bytes, is_short))
        nodes, self._kept = self._cluster.nodes, self._cluster.followers()[0]
        self._victims = [node for node in nodes if not (is_short and node is self._kept)]
        self._follow = stack.enter_context(Follow(directory / "backup", nodes[0].port))
        self._queues = [
            stack.enter_context(closing(JobQueue(name, directory, worker_nodes)))
            for name, worker_nodes in (("BullMQ", nodes), ("Celery", [self._kept] * 4))
        ]
        for queue in self._queues:
            queue.start_producers(nodes)
        self.idioms, self.overload = Idioms(nodes, seed), Overload()

    def play(self) -> None:
        """Go through all phases."""
        with self.idioms.beside_faults():
            for phase in PHASES:
                self.idioms.begin(phase)
                if phase == "overload":
                    more_idioms = self.idioms.beside_faults(MORE_IDIOMS_IN_OVERLOAD)
                    ports = [node.port for node in self._cluster.nodes]
                    with more_idioms, overloaded(ports) as self.overload:
                        self._play_phase(phase)
                else:
                    self._play_phase(phase)
        self._cluster.wait_settled()
        self.idioms.run_without_faults()
        self.idioms.delete_keys()

    def _play_phase(self, phase: str) -> None:
        """Sample the nodes every second, and inject the faults that are due."""
        end = time.monotonic() + PHASES[phase] * self._seconds
        for queue in self._queues:
            if phase == "growth":
                queue.stop_workers()
            elif phase in ("warm-up", "overload"):
                queue.start_workers()
        while time.monotonic() < end or (phase == "drain" and self._has_backlog()):
            assert time.monotonic() < end + self._seconds, f"no drain: {self._progress()}"
            self.idioms.is_paused = time.monotonic() > end  # the workers lack CPU time
            time.sleep(1)
            self._sample(phase)
            if time.monotonic() >= self._next_fault:
                self._inject_fault()
                self._next_fault = time.monotonic() + self._seconds / FAULTS
        self.idioms.is_paused = False
        print(f"end of {phase}: {self._progress()}", flush=True)

    def _progress(self) -> str:
        waiting = {queue.name: len(queue.outstanding(self._kept)) for queue in self._queues}
        return f"waiting jobs {waiting}, faults {dict(self._faults)}, idioms {dict(self.idioms.counts)}"

    def _has_backlog(self) -> bool:
        return any(len(queue.outstanding(self._kept)) > USUAL_JOBS_MAX for queue in self._queues)

    def _sample(self, phase: str) -> None:
        data_bytes = int(self._kept.info("memory")["used_memory"])
        self._megabytes["data"][phase].append(data_bytes / 2**20)
        for number, node in enumerate(self._cluster.nodes, 1):
            assert node.is_running, node.log_text()[-4000:]
            name = f"node {number}{', never killed' if node is self._kept else ''}"
            memory = sum([usage.megabytes for usage in usages(node.process.pid)])
            self._megabytes[f"memory of {name}"][phase].append(memory)
            self._megabytes[f"disk of {name}"][phase].append(megabytes_in(node.directory))

    def _inject_fault(self) -> None:
        cluster, rng = self._cluster, self._rng
        leader = cluster.leader()
        victim = rng.choice(self._victims)
        if leader in self._victims:
            victim = rng.choice([leader, victim])
        is_kill = victim is not self._kept and rng.random() < 0.6
        self._faults[
            f"{'leader' if victim is leader else 'follower'}s {'killed' if is_kill else 'frozen'}"
        ] += 1
        (victim.kill if is_kill else victim.pause)()
        time.sleep(rng.uniform(2, 2 + self._seconds / 200))
        (victim.start if is_kill else victim.resume)()
        cluster.wait_ready()  # under load, leadership need not return to the preferred node
        victim.wait(lambda: victim.call("EXISTS", "any", seconds=CATCH_UP_SECONDS_MAX) == 0)

    def verify(self) -> list[str]:
        """Assert the final state of the queues and the backup; return the lines of the report."""
        lines = [self._finish(queue) for queue in self._queues]
        self._follow.wait_current()
        self._follow.stop()
        assert succeed("backup", "list", self._follow.url)["gaps"] == [], self._follow.log_text()
        restored = self._stack.enter_context(ServerProcess(self._directory / "restored"))
        restore_into(restored, self._follow.url)
        compared = run("compare", address(self._kept), address(restored))
        assert compared.status == 0, compared
        assert self._cluster.errors_logged() == []
        return [*lines, f"restore: {compared.out.strip()}"]

    def _finish(self, queue: JobQueue) -> str:
        queue.stop_producers()
        wait_until(
            lambda: not queue.outstanding(self._kept),
            lambda: f"{queue.name} has not run {sorted(queue.outstanding(self._kept))[:20]}",
            REDELIVERY_SECONDS_MAX,
        )
        queue.stop_workers()
        assert queue.accepted(), f"{queue.name} has accepted no job"
        return f"{queue.name}: all {len(queue.accepted()):,} accepted jobs have run"

    def judge_usage(self) -> tuple[list[str], bool]:
        """Return a table of memory and disk use, and whether the backlog came and went."""
        lines = ["| MiB | median before | peak | median after | |", "|---|--:|--:|--:|---|"]
        all_back = True
        for name, series in self._megabytes.items():
            before, after = (statistics.median(series[phase]) for phase in ("before", "after"))
            is_back = after <= GROWTH_MAX * before + MEGABYTES_SLACK
            all_back = all_back and is_back
            peak, verdict = max(map(max, series.values())), "back" if is_back else "STAYS HIGH"
            lines.append(f"| {name} | {before:.0f} | {peak:.0f} | {after:.0f} | {verdict} |")
        caches = max(self._megabytes["data"]["growth"]) * 2**20 / self._cache_bytes
        lines.append(
            f"the backlog was {caches:.1f} times the cache of {self._cache_bytes >> 20} MiB"
        )
        return lines, all_back and caches >= CACHES_IN_BACKLOG_MIN


def keep_logs(scratch: Path, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for log in scratch.glob("*.log"):
        shutil.copy(log, directory)


def main() -> int:
    """Print the report; return 1 if a check has failed."""
    parser = argparse.ArgumentParser(prog="python -m tests production")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--logs", type=Path, help="keep the logs of all processes here")
    options = parser.parse_args()
    if _IN_NAMESPACE not in os.environ:
        again = [*delays.namespace_command(), sys.executable, "-m", "tests", "production"]
        return subprocess.call([*again, *sys.argv[1:]], env=os.environ | {_IN_NAMESPACE: "1"})
    with tempfile.TemporaryDirectory(prefix="respkv-production-") as scratch, ExitStack() as stack:
        if options.logs:
            stack.callback(keep_logs, Path(scratch), options.logs)
        stack.enter_context(delays.simulated(RTT_MS, SYNC_MS, Path(scratch)))
        production = Run(Path(scratch), options.minutes * 60, options.seed, stack)
        production.play()
        usage, is_back = production.judge_usage()
        outcomes, have_held = production.idioms.judge()
        print(*usage, *outcomes, production.overload, sep="\n", flush=True)
        print(*production.verify(), sep="\n")
    checks = {
        "backlog, memory and disk": is_back,
        "idioms": have_held,
        "overload": production.overload.admissions_waited and production.overload.scripts,
    }
    failed = [name for name, has_passed in checks.items() if not has_passed]
    print(f"FAILED: {'; '.join(failed)}" if failed else "all checks have passed")
    return 1 if failed else 0
