"""Kills the leader repeatedly; retried INCRs must count once, and a feed's mirror must be equal.

python -m tests leader-kills [--count KILLS] [--cluster] [--only WORKLOAD]

The INCRs go through `respkv.connect`; the count of plain redis-py is printed too. The mirror is
kept from the change feed, under calls of every write command.
"""

import argparse
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.processes.leader_kills.counters import Counters
from tests.processes.leader_kills.loop import Workload, run
from tests.processes.leader_kills.mirror import Mirrored

WORKLOADS: dict[str, Callable[[LocalCluster], Workload]] = {
    "counters": Counters,
    "mirror": Mirrored,
}


def prove(directory: Path, names: list[str], kills: int, is_cluster: bool = False) -> list[str]:
    """Run the named workloads on three new nodes, and return their reports."""
    kind = LocalCluster if is_cluster else LocalReplicated
    with kind(directory, default_timeout=True) as cluster, ExitStack() as stack:
        workloads = [stack.enter_context(closing(WORKLOADS[name](cluster))) for name in names]
        return run(cluster, workloads, kills)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=500, help="leader kills")
    parser.add_argument("--cluster", action="store_true", help="cluster mode, not replicated mode")
    parser.add_argument("--only", action="append", choices=WORKLOADS)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        names = options.only or list(WORKLOADS)
        print(*prove(Path(directory), names, options.count, options.cluster), sep="\n")
