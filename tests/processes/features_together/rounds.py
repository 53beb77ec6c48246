"""Kills and freezes nodes with all features on; the data, a mirror and a restore must be equal.

python -m tests features-together [--cluster] [--rounds 30] [--seed N]

Retries, the feed, `backup follow`, JSON, paged collections, a tiny cache, maxmemory, TLS and a
restricted user are on. Replicated mode adds searches and aggregations; cluster mode adds splits,
random moves and a repair. Each increment must count once, and have one event. The run also fails if
it was too short to exercise a feature.

A seed fixes the commands and the faults, but not how the processes are scheduled.
"""

import argparse
import random
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from respkv.data.keyspace.types.memory_estimate import KEYSPACE_BYTES
from tests.harness.certificates import Authority
from tests.harness.cluster import ReplicatedCluster
from tests.harness.local_cluster import LocalNode
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import wait_until
from tests.processes.features_together.moves import Operator
from tests.processes.features_together.paged import COLLECTIONS
from tests.processes.features_together.writer import CREATE_INDEX, CREATE_USER, Writer
from tests.processes.leader_kills.loop import ROUND_SECONDS_MAX, begin_bursts
from tests.replication.cluster.membership.admin import address, kill_and_await_repair
from tests.replication.cluster.tls import TlsCluster
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import Follow, events_in, restore_into, run, succeed

WRITERS = len(COLLECTIONS)
FIRST_PARTITIONS, PARTITIONS_MAX = 2, 8
OPTIONS = "--cache-memory 16kb --snapshot-log-bytes 256kb --maxmemory-policy volatile-lru".split()
# Fields of INFO that must be above zero on some node at some time.
EXERCISED = ("once_repeats", "cache_misses", "evicted_keys")


class TlsReplicated(TlsCluster, ReplicatedCluster[LocalNode]):
    """The same nodes in replicated mode."""


def new_cluster(directory: Path, is_cluster: bool) -> TlsCluster:
    kind, count = (TlsCluster, 4) if is_cluster else (TlsReplicated, 3)
    cluster = kind(directory / "nodes", Authority(directory), count=count, default_timeout=True)
    mode = f"--cluster-partitions {FIRST_PARTITIONS}" if is_cluster else "--cluster-enabled no"
    for node in cluster.nodes:
        node.options += (*OPTIONS, *mode.split())
    return cluster


class Run:
    """The nodes, the tools that follow them over TLS, and the writers."""

    def __init__(self, directory: Path, options: argparse.Namespace, stack: ExitStack) -> None:
        self._directory, self._stack, self._is_cluster = directory, stack, options.cluster
        self._rng = random.Random(options.seed)
        self._highest: Counter[str] = Counter()
        self._partitions = FIRST_PARTITIONS
        enter = stack.enter_context
        self._cluster = cluster = enter(new_cluster(directory, options.cluster))
        first = cluster.nodes[0]
        for line in [CREATE_USER] if options.cluster else [CREATE_USER, CREATE_INDEX]:
            assert first.call(*line.split()) == b"OK"
        succeed("feed", "on", "--keep", 1_000_000, "--port", first.port)
        self._mirror = enter(ServerProcess(directory / "mirror", "--appendfsync", "no"))
        self._export = self._tool("export", "--follow", f"redis://{address(self._mirror)}")
        self._tail = self._tool("feed", "tail", "--json", "--from", "oldest")
        port = cluster.tls_ports[first.port]
        self._follow = enter(Follow(directory / "backup", port, *cluster.files))
        self._writers = [
            enter(closing(Writer(cluster, number, options.seed, options.cluster)))
            for number in range(WRITERS)
        ]
        self._pool = enter(ThreadPoolExecutor(WRITERS))
        self._operator = Operator(cluster, PARTITIONS_MAX, self._rng)
        self._limit = self._fill(options.rounds)
        self._configure("maxmemory", self._limit)
        self._writers[0].burst(lambda: None)
        self._tail.wait(lambda: events_in(self._tail))
        self._export.wait(lambda: Deployment(self._mirror).call("DBSIZE"))

    def _fill(self, rounds: int) -> str:
        """Create the collections, and return a `maxmemory` with room for all that is not evicted."""
        partitions = PARTITIONS_MAX if self._is_cluster else 1
        limit = KEYSPACE_BYTES * partitions + 100_000 * (rounds + 3)  # for the events of the feed
        for writer in self._writers:
            key = writer.create_collection().encode()
            limit += self._cluster.at_leader(b"MEMORY", b"USAGE", key, b"SAMPLES", b"0", key_at=2)
        return str(limit)

    def _tool(self, *words: str) -> Process:
        tool = self._stack.enter_context(Process(self._directory / f"{words[0]}.log"))
        port = str(self._cluster.tls_ports[self._cluster.nodes[0].port])
        return tool.spawn(
            [sys.executable, "-m", "respkv", *words, "--port", port, *self._cluster.files]
        )

    def play(self, fault: str) -> None:
        """Inject a fault during a burst of writes, and in cluster mode during a split or a move."""
        cluster, rng = self._cluster, self._rng
        victim = rng.choice(cluster.running())
        if rng.random() < 0.7:
            key = b"%d" % rng.getrandbits(16)
            victim = cluster.leader_of(key) if self._is_cluster else cluster.leader()
        witness = rng.choice([node for node in cluster.running() if node is not victim])
        may_split = self._is_cluster and self._partitions < PARTITIONS_MAX
        may_move = self._is_cluster and not may_split and cluster.running() == cluster.nodes
        is_moving = may_move and fault != "repair" and rng.random() < 0.5
        if is_moving or fault == "repair":  # a move waits for room below maxmemory
            self._configure("maxmemory", "1gb")
        bursts = begin_bursts(self._pool, self._writers)
        if is_moving:
            self._operator.begin(witness)
        elif may_split:
            self._partitions *= 2
            reply = witness.call("RESPKV.MEMBERS", "PARTITIONS", str(self._partitions))
            assert not isinstance(reply, Exception), reply
        time.sleep(rng.uniform(0, 0.1))
        if fault == "kill":
            victim.kill()
            victim.start()
        elif fault == "freeze":
            victim.pause()
            time.sleep(rng.uniform(1.5, 4))
            victim.resume()
        else:
            self._configure("cluster-repair-after", "1")
            kill_and_await_repair(victim, witness)
            self._configure("cluster-repair-after", "0")
        for burst in bursts:
            burst.result(ROUND_SECONDS_MAX)
        if is_moving:
            self._operator.end(witness)
        if self._is_cluster:
            status = ("cluster", "partitions", "--port", witness.port)
            wait_until(lambda: succeed(*status)["partitions"] == self._partitions, witness.log_text)
        cluster.wait_settled()
        self._configure("maxmemory", self._limit)
        for fields in [node.info("everything") for node in cluster.running()]:
            self._highest |= Counter({name: int(fields[name]) for name in EXERCISED})

    def _configure(self, *settings: str) -> None:
        """Set an option of all nodes. Just after a fault, that can fail with TRYAGAIN."""
        node = self._cluster.running()[0]
        wait_until(lambda: node.call("CONFIG", "SET", *settings) == b"OK", node.log_text)

    def verify(self) -> list[str]:
        """Assert the final state, and return the lines of the report."""
        self._configure("maxmemory", "0")  # nothing may change during the comparison
        lines = [writer.verify() for writer in self._writers]
        counts = sum([writer.acknowledged for writer in self._writers], Counter())
        self._tail.wait(lambda: events_in(self._tail) >= counts)
        assert counts.items() <= events_in(self._tail).items(), "an increment has two events"
        assert self._export.stop() == 0, self._export.log_text()
        assert "Copying all keys again" not in self._export.log_text(), self._export.log_text()
        self._follow.stop()
        assert succeed("backup", "list", self._follow.url)["gaps"] == [], self._follow.log_text()
        restored = self._stack.enter_context(ServerProcess(self._directory / "restored"))
        restore_into(restored, self._follow.url)
        source = self._cluster.running()[0]
        for copy in (self._mirror, restored):
            compared = run("compare", address(source), address(copy))
            assert compared.status == 0, (copy.directory.name, compared)
            lines.append(f"{copy.directory.name}: {compared.out.strip()}")
            if not self._is_cluster:
                search = "FT.SEARCH counts * LIMIT 0 1000".split()
                assert Deployment(copy).call(*search) == source.call(*search)
        assert Deployment(restored).call("ACL", "LIST") == source.call("ACL", "LIST")
        assert self._cluster.errors_logged() == []
        assert set(self._highest) == set(EXERCISED), f"add rounds: only {self._highest} occurred"
        if self._is_cluster:
            assert self._operator.new_replicas, "add rounds: the operator has moved no replica"
            lines.append(f"accepted commands of the operator: {dict(self._operator.accepted)}")
            lines.append(f"replicas that they built: {self._operator.new_replicas}")
        return [*lines, f"highest on one node: {dict(self._highest)}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cluster", action="store_true", help="cluster mode, not replicated mode")
    parser.add_argument("--rounds", type=int, default=30, help="kills and freezes")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    options = parser.parse_args()
    faults = [("kill", "freeze")[number % 2] for number in range(options.rounds)]
    random.Random(options.seed).shuffle(faults)
    if options.cluster:  # late, because the three nodes that remain allow no other moves
        faults.insert(len(faults) * 4 // 5, "repair")
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        together = Run(Path(directory), options, stack)
        for number, fault in enumerate(faults, 1):
            print(f"seed {options.seed}, round {number}: {fault}", flush=True)
            together.play(fault)
        print(*together.verify(), sep="\n")
