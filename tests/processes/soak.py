"""A long run of three real nodes, which fails unless memory and file descriptors stay flat.

    python -m tests soak --minutes 60

The data keeps its size, while clients connect and leave, cancel blocking calls, and send scripts
that never repeat. Leaders are paused and killed. A restart hides leaks, so only one node is ever
killed. For each process, the last quarter of the run is compared with the second; the first is for
caches to fill.
"""

import argparse
import contextlib
import itertools
import random
import statistics
import tempfile
import time
from collections import Counter, defaultdict
from pathlib import Path

from tests.harness.local_cluster import LocalNode, reset
from tests.harness.local_replicated import LocalReplicated
from tests.harness.reports import write_report
from tests.harness.wait import wait_until
from tests.processes.load.usage import SNAPSHOT_PROCESS, Usage, usages

MEGABYTES_GROWTH_MAX = 6.0  # allocators and caches move by a few
DESCRIPTORS_GROWTH_MAX = 4  # a snapshot's pipe, a spare segment, a link that is being replaced
FAULT_SECONDS_MAX = 60.0
FAULTS_MIN = 8
KEYS = 100
BLOCKING_CALLS = (
    "BLPOP jobs 0",
    "BLMOVE jobs taken LEFT RIGHT 0",
    "BZPOPMIN ranked 0",
    "XREAD BLOCK 0 STREAMS events $",
)
CANCELLATIONS = ("close", "reset", "kill", "unblock")

Samples = dict[str, list[tuple[float, Usage]]]  # by process: (fraction of the run, usage)


class Workload:
    """Rounds of client work; no connection outlives its round."""

    def __init__(self, seed: int) -> None:
        self.done: Counter[str] = Counter()
        self._random = random.Random(seed)
        self._numbers = itertools.count()

    def round(self, node: LocalNode) -> None:
        """Run each kind of client work once against this node."""
        self._write(node)
        self._run_scripts(node)
        self._subscribe(node)
        for cancellation in CANCELLATIONS:
            self._cancel(node, cancellation)

    def _write(self, node: LocalNode) -> None:
        commands: list[list[bytes | str]] = [
            ["SET", f"key:{self._random.randrange(KEYS)}", bytes(self._random.randrange(20_000))]
            for _ in range(20)
        ]
        commands.append(["SET", f"expiring:{next(self._numbers)}", "1", "PX", "100"])
        self.done["writes"] += node.pipeline(*commands).count(b"OK")

    def _run_scripts(self, node: LocalNode) -> None:
        scripts = [
            f"return redis.call('SET', KEYS[1], '{next(self._numbers):01000}')" for _ in range(10)
        ]
        replies = node.pipeline(*[["EVAL", script, "1", "scripted"] for script in scripts])
        self.done["scripts"] += replies.count(b"OK")

    def _subscribe(self, node: LocalNode) -> None:
        name = f"name:{next(self._numbers)}"
        with node.raw_client(resp=3) as client:
            client.pipeline("CLIENT TRACKING ON", f"WATCH {name}", f"SUBSCRIBE {name}")
        self.done["subscribers that left"] += 1

    def _cancel(self, node: LocalNode, cancellation: str) -> None:
        with node.raw_client() as client:
            client_id = str(client.call("CLIENT", "ID"))
            client.send_all(self._random.choice(BLOCKING_CALLS))
            if self._random.randrange(2):  # else the cancellation races with the call's commit
                node.call("SET", "barrier", "1")
            if cancellation == "reset":
                reset(client.socket)
            elif cancellation == "kill":
                node.call("CLIENT", "KILL", "ID", client_id)
            elif cancellation == "unblock":
                node.call("CLIENT", "UNBLOCK", client_id)
        self.done["cancelled blocking calls"] += 1


def depose_leader(cluster: LocalReplicated, victim: LocalNode, done: Counter[str]) -> None:
    """Pause the leader until another node leads; if that is the victim, kill it in turn."""
    leader = cluster.leader()
    others = [node for node in cluster.nodes if node is not leader]
    leader.pause()
    wait_until(lambda: any(map(_leads, others)))
    done["leaders paused"] += 1
    if victim in others and _leads(victim):
        victim.kill()
        leader.resume()
        cluster.wait_ready()
        cluster.start(victim)
        done["leaders killed"] += 1
    else:
        cluster.resume(leader)


def _leads(node: LocalNode) -> bool:
    return node.info("replication")["role"] == "master"


def soak(cluster: LocalReplicated, seconds: float, workload: Workload) -> Samples:
    """Run the workload and the faults; return the processes' usage, sampled between rounds."""
    samples: Samples = defaultdict(list)
    fault_seconds = min(FAULT_SECONDS_MAX, seconds / FAULTS_MIN)
    victim = cluster.followers()[0]
    began = last_fault = time.monotonic()
    while (share := (time.monotonic() - began) / seconds) < 1:
        for number, node in enumerate(cluster.nodes, 1):
            if not node.is_running:
                raise SystemExit(f"node {number} has exited:\n{node.log_text()[-4000:]}")
            with contextlib.suppress(ConnectionError):  # an unknown outcome closes the connection
                workload.round(node)
            for usage in usages(node.process.pid):
                samples[f"node {number} {usage.role}"].append((share, usage))
        if time.monotonic() - last_fault >= fault_seconds:
            depose_leader(cluster, victim, workload.done)
            last_fault = time.monotonic()
    return samples


def judge(samples: Samples) -> tuple[list[str], bool]:
    """Return a table of the processes, and whether all of them are flat."""
    lines = ["| process | MB before | MB after | files before | files after | |"]
    lines.append("|---|--:|--:|--:|--:|---|")
    all_flat = True
    for name, series in sorted(samples.items()):
        before = [usage for share, usage in series if 0.25 <= share < 0.5]
        after = [usage for share, usage in series if share >= 0.75]
        is_transient = name.endswith(SNAPSHOT_PROCESS)
        if not (before and after):
            lines.append(f"| {name} | | | | | too few samples |")
            all_flat = all_flat and is_transient
            continue
        typical = max if is_transient else statistics.median  # each such process starts from zero
        megabytes = [typical([usage.megabytes for usage in part]) for part in (before, after)]
        files = [typical([usage.descriptors for usage in part]) for part in (before, after)]
        is_flat = (
            megabytes[1] - megabytes[0] <= MEGABYTES_GROWTH_MAX
            and files[1] - files[0] <= DESCRIPTORS_GROWTH_MAX
        )
        all_flat = all_flat and is_flat
        lines.append(
            f"| {name} | {megabytes[0]:.1f} | {megabytes[1]:.1f} | {files[0]:.0f} | {files[1]:.0f} "
            f"| {'flat' if is_flat else 'GROWS'} |"
        )
    return lines, all_flat


def main() -> int:
    """Print the table; return 1 unless every process is flat."""
    parser = argparse.ArgumentParser(prog="python -m tests soak")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    arguments = parser.parse_args()
    workload = Workload(arguments.seed)
    options = ("--snapshot-log-bytes", "48mb")
    with (
        tempfile.TemporaryDirectory(prefix="respkv-soak-") as directory,
        LocalReplicated(Path(directory), *options, default_timeout=True) as cluster,
    ):
        samples = soak(cluster, arguments.minutes * 60, workload)
    lines, all_flat = judge(samples)
    has_worked = workload.done["writes"] > 0 and workload.done["scripts"] > 0
    lines += ["", ", ".join(f"{count:,} {what}" for what, count in workload.done.items())]
    print("\n".join(lines))
    if arguments.report is not None:
        write_report(arguments.report, parser.prog, "Soak", lines)
    return 0 if all_flat and has_worked else 1
