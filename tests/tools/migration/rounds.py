"""Live imports under load, while the source, the tool and respkv's leader are killed in turn.

python -m tests migration-rounds --count 24

Each round takes the next pair of a source and a mode of respkv, and ends with a cut-over. Both
sides must then be equal. The data goes back by `respkv export`, and must be equal again.
"""

import argparse
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from random import Random

from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.reference_programs import unpack_reference
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import succeed
from tests.tools.migration.data import fill
from tests.tools.migration.sources import (
    KINDS,
    REDIS_6,
    REDIS_7,
    VALKEY,
    Source,
    source_cluster,
    wait_for_cluster,
)
from tests.tools.migration.tools import LiveImport, assert_equal
from tests.tools.migration.workload import writing

STANDALONE, REPLICATED, CLUSTER = MODES = ("standalone", "replicated", "cluster")
# The source is killed early: the new snapshot that follows would hide the errors of other faults.
FAULTS = ("source", "tool", "leader", "link", "tool", "leader")
_DURABLE = ("--appendonly", "yes", "--repl-backlog-size", "64mb")


class Round:
    """One import. `resources` stops all its processes."""

    def __init__(
        self, home: Path, resources: ExitStack, kind: str, is_sharded: bool, mode: str
    ) -> None:
        enter = resources.enter_context
        self.home, self.kind, self.is_sharded = home, kind, is_sharded
        self.has_databases = not is_sharded and mode != CLUSTER
        if is_sharded:
            self.masters = enter(source_cluster(kind, home, *_DURABLE))
        else:
            self.masters = [enter(Source(kind, home / "source", *_DURABLE))]
        self.nodes = None
        if mode == CLUSTER:
            self.nodes = enter(
                LocalCluster(home, "--cluster-partitions", "4", default_timeout=True)
            )
        elif mode == REPLICATED:
            self.nodes = enter(LocalReplicated(home, default_timeout=True))
        servers = self.nodes.nodes if self.nodes else [enter(ServerProcess(home / "target"))]
        self.source, self.target = Deployment(*self.masters), Deployment(*servers)
        fill(self.source, kind)
        self.tool = enter(LiveImport(home, self.masters[0].url, self.target))

    def run(self, seed: int, faults: tuple[str, ...]) -> str:
        """Inject the faults, cut over under load, and check both sides; return a summary."""
        rng = Random(seed)
        with writing(self.source, self.kind, seed, self.has_databases):
            for fault in faults:
                self.tool.wait_current(self.source)
                self._inject(fault, rng)
            self.tool.wait_current(self.source)
            result = succeed("import", "--finish", "--port", self.target.port)
        assert self.tool.status() == 0, self.tool.log_text()
        assert_equal(self.source, self.target, self.kind)
        snapshots = len(self.tool.events("snapshot"))
        assert snapshots == len(self.masters) + faults.count("source"), self.tool.log_text()
        back = Source(REDIS_7 if self.kind == REDIS_6 else self.kind, self.home / "back")
        dialect = "valkey" if self.kind == VALKEY else "redis"
        succeed("export", back.directory / "dump.rdb", "--for", dialect, "--port", self.target.port)
        with back:
            assert_equal(self.source, back.data, self.kind)
        if isinstance(self.nodes, LocalReplicated) and self.kind != VALKEY:
            path, port = back.directory / "dump.rdb", str(self.nodes.followers()[0].port)
            path.unlink()
            subprocess.run(
                ["redis-cli", "-p", port, "--rdb", path], check=True, capture_output=True
            )
            with back:
                assert_equal(self.source, back.data, self.kind)
        resumed = len(self.tool.events("resumed"))
        return f"{result['compared_keys']} keys are equal; {snapshots} snapshots, {resumed} resumed"

    def _inject(self, fault: str, rng: Random) -> None:
        master = rng.choice(self.masters)
        written = int(master.data.info("master_repl_offset")) + rng.randrange(5_000)
        wait_until(lambda: int(master.data.info("master_repl_offset")) > written)
        if fault == "tool":
            self.tool.kill()
            self.tool.launch()
        elif fault == "link":
            master.data.call("CLIENT", "KILL", "TYPE", "replica")
        elif fault == "source":
            master.kill()
            master.start()
            if self.is_sharded:
                wait_for_cluster(self.masters)
        elif self.nodes is None:
            self.target.servers[0].kill()
            self.target.servers[0].start()
        else:
            is_replicated = isinstance(self.nodes, LocalReplicated)
            leader = self.nodes.leader() if is_replicated else self.nodes.leader_of(b"{0}")
            leader.kill()
            self.nodes.start(leader)


def main() -> None:
    """Run the rounds; 24 of them cover all pairs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=24)
    parser.add_argument("--first", type=int, default=0, help="the number of the first round")
    options = parser.parse_args()
    unpack_reference()
    for number in range(options.first, options.first + options.count):
        kind, mode, is_sharded = KINDS[number % 4], MODES[number % 3], number % 24 >= 12
        print(f"{number}: {kind}{' cluster' * is_sharded} into {mode}: ", end="", flush=True)
        with tempfile.TemporaryDirectory() as home, ExitStack() as resources:
            print(Round(Path(home), resources, kind, is_sharded, mode).run(number, FAULTS))
