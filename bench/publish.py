"""`python -m bench.publish`: measures every figure of the README and the manual, and writes them.

It takes over two hours, on a machine that does nothing else. Name runs to repeat only those.
"""

import argparse
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.harness.installation import install
from tests.harness.releases import ROOT

WORKLOADS = ("cache", "lock", "job queue", "BullMQ", "Celery")
BACKLOG_JOBS = 1_000_000
PLAIN_BUILD = "plain-build"  # the run whose baseline is the build of `pip install .`
_ALONE = "--builds 'respkv compiled' --rounds 3"
_PEERS = "--builds 'redis-server,valkey-server,respkv compiled' --rounds 3"
_WORKLOADS = f"--workloads '{','.join(WORKLOADS)}'"
_APPLICATIONS = f"{_PEERS} {_WORKLOADS} --log-share 0.25 --minutes 3"
# What follows `python -m bench --only`, by folder of bench/results
RUNS = {
    "lost-writes": "lost-writes --builds 'valkey-server,respkv compiled' --rounds 5",
    "zones": f"latency --rtt-ms 1 --sync-ms 1.5 {_PEERS}",
    "backlog": f"backlog {_PEERS} --keys {BACKLOG_JOBS}",
    "applications": f"applications {_APPLICATIONS}",
    "applications-replicated": f"applications-replicated {_APPLICATIONS}",
    "applications-cluster": f"applications-cluster {_APPLICATIONS}",
    PLAIN_BUILD: f"applications {_ALONE} {_WORKLOADS} --seconds 1",
    "throughput": f"throughput {_PEERS} --seconds 1.5",
    "cluster": f"cluster {_PEERS.replace(',respkv', ',etcd,respkv')} --seconds 2",
    "write-scaling": f"write-scaling {_ALONE}",
    "many-keys": f"many-keys {_PEERS} --keys 10000000",
    "misses": f"misses {_PEERS} --seconds 1",
    "elements": f"elements {_PEERS}",
    "overload": "overload --builds 'valkey-server,respkv compiled' --rounds 3",
    "large": f"huge-commands {_PEERS}",
    "search": f"json,search,search-vectors,search-restart {_ALONE} --keys 100000",
    "features": f"retries,feed,http,fixtures {_ALONE}",
    # Eight of its rounds make one over TLS.
    "production": "production --builds 'respkv compiled' --rounds 17 --seconds 2.5",
    "tools": f"backup,migration {_ALONE} --seconds 3",
}


def main() -> int:
    """Run the benchmarks, and rewrite the tables and plots; return 1 if anything failed."""
    parser = argparse.ArgumentParser(prog="python -m bench.publish", description=__doc__)
    parser.add_argument("runs", nargs="*", metavar="RUN", help=f"default: {', '.join(RUNS)}")
    parser.add_argument(
        "--compiled",
        type=Path,
        help="the `respkv` program of this tree, built with RESPKV_COMPILE=pgo",
    )
    parser.add_argument("--plain", type=Path, help="the same, built with RESPKV_COMPILE=1")
    arguments = parser.parse_args()
    if unknown := set(arguments.runs) - RUNS.keys():
        parser.error(f"unknown: {', '.join(unknown)}; choose from {', '.join(RUNS)}")
    failed = []
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch:
        program = arguments.compiled or Path(install(Path(scratch) / "release", "pgo"))
        for run in arguments.runs or RUNS:
            places = ["--compiled", str(program.absolute()), "--out", f"bench/results/{run}"]
            if run == PLAIN_BUILD:
                plain = arguments.plain or Path(install(Path(scratch) / "plain", "1"))
                places += ["--baseline", str(plain.absolute())]
            if _module("bench", "--only", *shlex.split(RUNS[run]), *places):
                failed.append(run)
    if failed:
        raise SystemExit(f"no page was changed; repeat python -m bench.publish {' '.join(failed)}")
    return _module("tests.manual.figures_table", "--write")


def _module(*arguments: str) -> int:
    return subprocess.call([sys.executable, "-m", *arguments], cwd=ROOT)


if __name__ == "__main__":
    sys.exit(main())
