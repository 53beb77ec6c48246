"""A long run of three real nodes, which fails unless memory, descriptors and disk use stay flat.

    python -m tests soak --minutes 60 [--cluster]

The data keeps its size, which exceeds the cache. Clients connect and leave, cancel blocking calls,
and send scripts that never repeat. Leaders are paused and killed. A restart hides leaks, so only one
node is ever killed. The last quarter of the run is compared with the second; the first is for caches
to fill.
"""

import argparse
import contextlib
import itertools
import random
import statistics
import tempfile
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from tests.harness.local_cluster import LocalCluster, LocalNode, reset
from tests.harness.local_replicated import LocalReplicated
from tests.harness.reports import write_report
from tests.harness.wait import wait_until
from tests.processes.load.usage import SNAPSHOT_PROCESS, megabytes_in, usages

MEGABYTES_GROWTH_MAX = 6.0  # allocators and caches move by a few
DESCRIPTORS_GROWTH_MAX = 4  # a snapshot's pipe, a spare segment, a link that is being replaced
DISK_GROWTH_MAX = 1.2  # of the peaks, which depend on when compactions and checkpoints coincide
FAULT_SECONDS_MAX = 60.0
FAULTS_MIN = 8
KEYS = 100  # for each tag
TAGS = [f"{{{number}}}" for number in range(20)]
BLOCKING_CALLS = (
    "BLPOP {0}jobs 0",
    "BLMOVE {0}jobs {0}taken LEFT RIGHT 0",
    "BZPOPMIN {0}ranked 0",
    "XREAD BLOCK 0 STREAMS {0}events $",
)
CANCELLATIONS = ("close", "reset", "kill", "unblock")


@dataclass
class Samples:
    """Series of (fraction of the run, value): usage by process, and megabytes by data directory."""

    processes: dict[str, list] = field(default_factory=lambda: defaultdict(list))
    directories: dict[str, list] = field(default_factory=lambda: defaultdict(list))


class Workload:
    """Rounds of client work; no connection outlives its round."""

    def __init__(self, seed: int) -> None:
        self.done: Counter[str] = Counter()
        self._random = random.Random(seed)
        self._numbers = itertools.count()

    def round(self, node: LocalNode, tag: str) -> None:
        """Run each kind of client work once against this node, on the keys with this hash tag."""
        self._write(node, tag)
        self._run_scripts(node, tag)
        self._subscribe(node, tag)
        for cancellation in CANCELLATIONS:
            self._cancel(node, tag, cancellation)

    def _write(self, node: LocalNode, tag: str) -> None:
        commands: list[list[bytes | str]] = [
            [
                "SET",
                f"{tag}key:{self._random.randrange(KEYS)}",
                bytes(self._random.randrange(20_000)),
            ]
            for _ in range(20)
        ]
        commands.append(["SET", f"{tag}expiring:{next(self._numbers)}", "1", "PX", "100"])
        self.done["writes"] += node.pipeline(*commands).count(b"OK")

    def _run_scripts(self, node: LocalNode, tag: str) -> None:
        scripts = [
            f"return redis.call('SET', KEYS[1], '{next(self._numbers):01000}')" for _ in range(10)
        ]
        replies = node.pipeline(*[["EVAL", script, "1", f"{tag}scripted"] for script in scripts])
        self.done["scripts"] += replies.count(b"OK")

    def _subscribe(self, node: LocalNode, tag: str) -> None:
        name = f"{tag}name:{next(self._numbers)}"
        with node.raw_client(resp=3) as client:
            client.pipeline("CLIENT TRACKING ON", f"WATCH {name}", f"SUBSCRIBE {name}")
        self.done["subscribers that left"] += 1

    def _cancel(self, node: LocalNode, tag: str, cancellation: str) -> None:
        with node.raw_client() as client:
            client_id = str(client.call("CLIENT", "ID"))
            client.send_all(self._random.choice(BLOCKING_CALLS).format(tag))
            if self._random.randrange(2):  # else the cancellation races with the call's commit
                node.call("SET", f"{tag}barrier", "1")
            if cancellation == "reset":
                reset(client.socket)
            elif cancellation == "kill":
                node.call("CLIENT", "KILL", "ID", client_id)
            elif cancellation == "unblock":
                node.call("CLIENT", "UNBLOCK", client_id)
        self.done["cancelled blocking calls"] += 1


def depose_leader(cluster: LocalCluster, key: bytes, victim: LocalNode, done: Counter[str]) -> None:
    """Pause a key's leader until another node leads; if that is the victim, kill it in turn."""
    leader = cluster.leader_of(key)
    others = [node for node in cluster.nodes if node is not leader]
    leader.pause()
    wait_until(lambda: all(cluster.leader_of(key, node) is not leader for node in others))
    done["leaders paused"] += 1
    if victim in others and cluster.leader_of(key, victim) is victim:
        victim.kill()
        leader.resume()
        cluster.wait_ready()
        cluster.start(victim)
        done["leaders killed"] += 1
    else:
        cluster.resume(leader)


def soak(cluster: LocalCluster, seconds: float, workload: Workload) -> Samples:
    """Run the workload and the faults; return the nodes' usage, sampled between rounds."""
    samples, tags = Samples(), itertools.cycle(TAGS)
    fault_seconds = min(FAULT_SECONDS_MAX, seconds / FAULTS_MIN)
    victim = next(node for node in cluster.nodes if node is not cluster.leader_of(b"any"))
    began = last_fault = time.monotonic()
    while (share := (time.monotonic() - began) / seconds) < 1:
        for number, node in enumerate(cluster.nodes, 1):
            if not node.is_running:
                raise SystemExit(f"node {number} has exited:\n{node.log_text()[-4000:]}")
            tag = next(tags)
            target = (
                node if isinstance(cluster, LocalReplicated) else cluster.leader_of(tag.encode())
            )
            with contextlib.suppress(ConnectionError):  # an unknown outcome closes the connection
                workload.round(target, tag)
            for usage in usages(node.process.pid):
                samples.processes[f"node {number} {usage.role}"].append((share, usage))
            samples.directories[f"node {number}"].append((share, megabytes_in(node.directory)))
        if time.monotonic() - last_fault >= fault_seconds:
            depose_leader(cluster, next(tags).encode(), victim, workload.done)
            last_fault = time.monotonic()
    return samples


def _compared_quarters(series: list) -> tuple[list, list]:
    return (
        [value for share, value in series if 0.25 <= share < 0.5],
        [value for share, value in series if share >= 0.75],
    )


def judge(samples: Samples) -> tuple[list[str], bool]:
    """Return a table of the processes and directories, and whether all of them are flat."""
    lines = ["| | MB before | MB after | files before | files after | |"]
    lines.append("|---|--:|--:|--:|--:|---|")
    all_flat = True
    for name, series in sorted(samples.processes.items()):
        before, after = _compared_quarters(series)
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
    for name, series in samples.directories.items():
        before, after = map(max, _compared_quarters(series))
        is_flat = after <= DISK_GROWTH_MAX * before
        all_flat = all_flat and is_flat
        verdict = "flat" if is_flat else "GROWS"
        lines.append(f"| {name} disk, peak | {before:.1f} | {after:.1f} | | | {verdict} |")
    return lines, all_flat


def main() -> int:
    """Print the table; return 1 unless everything is flat."""
    parser = argparse.ArgumentParser(prog="python -m tests soak")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--cluster", action="store_true", help="instead of replicated mode")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    arguments = parser.parse_args()
    workload = Workload(arguments.seed)
    options = ("--snapshot-log-bytes", "48mb", "--cache-memory", "4mb")
    kind = LocalCluster if arguments.cluster else LocalReplicated
    with (
        tempfile.TemporaryDirectory(prefix="respkv-soak-") as directory,
        kind(Path(directory), *options, default_timeout=True) as cluster,
    ):
        samples = soak(cluster, arguments.minutes * 60, workload)
    lines, all_flat = judge(samples)
    has_worked = workload.done["writes"] > 0 and workload.done["scripts"] > 0
    lines += ["", ", ".join(f"{count:,} {what}" for what, count in workload.done.items())]
    print("\n".join(lines))
    if arguments.report is not None:
        write_report(arguments.report, parser.prog, "Soak", lines)
    return 0 if all_flat and has_worked else 1
