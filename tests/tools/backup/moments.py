"""Records a history under faults while a backup follows it, and restores each of its moments.

python -m tests backup-moments --moments 200 [--mode cluster|replicated] [--seed N] [--report FILE]

Between bursts of writes, the run notes the time and reads the whole state as a client. Meanwhile
leaders are killed with writes in flight, replicas move, snapshots replace the log, and
`respkv backup follow` is killed. At the end, a restore to each noted time must give that state.
"""

import argparse
import itertools
import random
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from respkv.replication.cluster.info_parser import parse_partitions
from respkv.tools.backup.times import format_time, now_ms
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.reports import write_report
from tests.tools.backup.deployment import Deployment, State
from tests.tools.backup.tools import MARGIN_MS, Follow, run, succeed, wait_past
from tests.tools.backup.workload import Workload

MODES = ("cluster", "replicated")
PARTITIONS = 4
FOLLOW_KILLS, LEADER_KILLS, MOVES, SNAPSHOTS = "kills of follow", "leader kills", "moves", "SAVEs"


@dataclass
class Moment:
    """The state that was read between `time_ms` and `read_ms`, with no write in flight."""

    time_ms: int
    read_ms: int
    state: State


@dataclass
class Outcome:
    """What a run has done, and each difference that it found."""

    counts: Counter = field(default_factory=Counter)
    errors: list[str] = field(default_factory=list)


class Recording:
    """Drives writes and faults on a running cluster."""

    def __init__(self, nodes: LocalCluster, follow: Follow, seed: int, counts: Counter) -> None:
        self._nodes = nodes
        self._follow = follow
        self._rng = random.Random(seed)
        self._counts = counts
        self._is_cluster_mode = not isinstance(nodes, LocalReplicated)
        self._source = Deployment(*nodes.nodes)
        self._workload = Workload(self._source, self._rng, 1 if self._is_cluster_mode else 3)

    def record(self, count: int) -> list[Moment]:
        """Return `count` moments, with a step of the cycle of faults before each."""
        moments = []
        for step in itertools.islice(self._steps(), count):
            self._workload.change_shared_state()
            self._workload.serve_blocked_call()
            step()
            moments.append(self._moment())
        if self._follow.process.poll() is not None:
            self._start_follow()
        self._follow.wait_current()
        self._follow.stop()
        self._counts["commands"] += self._workload.commands
        return moments

    def _steps(self):
        """Yield the steps of each cycle. Follow is down during one fault and a snapshot."""
        burst = self._workload.burst
        while True:
            faults = [[self._kill_leader, burst, self._restart_nodes]]
            faults.append([self._move] if self._is_cluster_mode else [burst])
            self._rng.shuffle(faults)
            yield from (burst, *faults[0], burst, self._kill_follow, *faults[1])
            yield from (self._save, burst, self._start_follow, burst, self._save, burst)

    def _moment(self) -> Moment:
        time_ms = now_ms() + MARGIN_MS
        wait_past(time_ms + MARGIN_MS)
        state = self._source.state()
        return Moment(time_ms, now_ms(), state)

    def _kill_leader(self) -> None:
        nodes, key = self._nodes, b"%d" % self._rng.randrange(100)
        leader = nodes.leader_of(key) if self._is_cluster_mode else nodes.leader()
        self._workload.burst(leader.kill)
        self._nodes.wait_ready()
        self._counts[LEADER_KILLS] += 1

    def _restart_nodes(self) -> None:
        self._nodes.start(*[node for node in self._nodes.nodes if not node.is_running])
        self._workload.burst()

    def _move(self) -> None:
        absent = []
        for node in self._nodes.nodes:
            held = parse_partitions(node.call("INFO", "partitions").decode())
            numbers = set(range(PARTITIONS)) - {each["partition"] for each in held}
            absent += [(number, f"127.0.0.1:{node.port}") for number in sorted(numbers)]
        partition, address = self._rng.choice(absent)
        words = ("cluster", "move", partition, "--to", address, "--port", self._source.port)
        self._workload.burst(lambda: succeed(*words))
        self._nodes.wait_settled()
        self._counts[MOVES] += 1

    def _save(self) -> None:
        self._workload.burst(lambda: [node.call("SAVE") for node in self._nodes.running()])
        self._counts[SNAPSHOTS] += 1

    def _kill_follow(self) -> None:
        self._workload.burst(self._follow.kill)
        self._counts[FOLLOW_KILLS] += 1

    def _start_follow(self) -> None:
        self._follow.port = self._source.port
        self._workload.burst(self._follow.start)


def differences(target: Deployment, url: Path, moment: Moment, shifts: bool) -> list[str]:
    """Restore a moment, and return how the result differs from what was read then."""
    target.clear()
    words = ["restore", url, "--at", format_time(moment.time_ms), "--port", target.port]
    try:
        shift_ms = succeed(*words, *["--shift-deadlines"] * shifts)["shift_ms"]
    except AssertionError as error:
        return [str(error)]
    found, expected = target.state(shift_ms), moment.state
    # A key that expired during either read may be absent on that side.
    horizon_ms = max(moment.read_ms, now_ms() - shift_ms) + MARGIN_MS
    errors = []
    for name in sorted(expected.keys.keys() | found.keys.keys()):
        pair = expected.keys.get(name), found.keys.get(name)
        deadline_ms = (pair[0] or pair[1])[2]
        may_be_absent = deadline_ms is not None and deadline_ms <= horizon_ms
        if pair[0] != pair[1] and not (None in pair and may_be_absent):
            errors.append(f"{name}: expected {pair[0]}, found {pair[1]}")
    if (found.functions, found.users) != (expected.functions, expected.users):
        shared = [{*each.functions, *each.users} for each in (expected, found)]
        errors.append(f"these functions or users differ: {shared[0] ^ shared[1]}")
    return errors


def run_mode(directory: Path, mode: str, count: int, seed: int, base_every: str) -> Outcome:
    """Record `count` moments in a new deployment, and restore them all."""
    outcome, url = Outcome(), directory / "backup"
    nodes = LocalReplicated(directory)
    if mode == "cluster":
        nodes = LocalCluster(directory, "--cluster-partitions", str(PARTITIONS), count=4)
    with nodes, Follow(url, nodes.nodes[0].port, "--base-every", base_every) as follow:
        moments = Recording(nodes, follow, seed, outcome.counts).record(count)
        outcome.errors += [*nodes.errors_logged(), *follow.events("gap")]
    listed, verified = succeed("backup", "list", url), run("backup", "verify", url)
    outcome.errors += [f"gap: {gap}" for gap in listed["gaps"]] + verified.err.splitlines()
    outcome.counts["generations"] = len(listed["generations"])
    with ServerProcess(directory / "target") as server:
        for number, moment in enumerate(moments):
            errors = differences(Deployment(server), url, moment, shifts=number % 2 == 1)
            outcome.errors += [f"moment {number}: {error[:1500]}" for error in errors[:3]]
            outcome.counts.update(
                {"moments": 1, "keys compared": len(moment.state.keys), "wrong": int(bool(errors))}
            )
    return outcome


def main() -> int:
    """Print the table; return 1 if a restore differs, or the backup has a gap."""
    parser = argparse.ArgumentParser(prog="python -m tests backup-moments", description=__doc__)
    parser.add_argument("--moments", type=int, default=30, help="in each mode")
    parser.add_argument("--mode", choices=MODES, action="append")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    options = parser.parse_args()
    columns = ["moments", "commands", LEADER_KILLS, MOVES, FOLLOW_KILLS, SNAPSHOTS, "generations"]
    columns += ["keys compared", "wrong"]
    lines = [f"| mode | {' | '.join(columns)} |", "|---|" + "--:|" * len(columns)]
    began, errors = time.monotonic(), []
    print(f"seed {options.seed}", flush=True)
    for mode in options.mode or MODES:
        with tempfile.TemporaryDirectory() as directory:
            outcome = run_mode(Path(directory), mode, options.moments, options.seed, "5s")
        lines.append(f"| {mode} | {' | '.join(f'{outcome.counts[at]:,}' for at in columns)} |")
        errors += outcome.errors
    lines += ["", f"{len(errors)} errors or gaps in {time.monotonic() - began:.0f} s"]
    print(*errors[:20], *lines, sep="\n")
    if options.report is not None:
        write_report(options.report, parser.prog, "Restores to moments of a faulty history", lines)
    return int(bool(errors))
