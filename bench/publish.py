"""`python -m bench.publish`: measures every figure of the README and the manual, and writes them.

It takes over an hour after the builds, on a machine that does nothing else. Name runs to repeat
only those. The others keep their results, and the captions name the release of each.
"""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.harness.installation import install, installed_program, output_of, uncommitted_changes
from respkv import __version__
from tests.harness.releases import ROOT

WORKLOADS = ("cache", "lock", "job queue", "BullMQ", "Celery")
BACKLOG_JOBS = 1_000_000
PLAIN_BUILD = "plain-build"  # the run whose baseline is the build of `pip install .`
DRAFT = "draft"  # a key of a run's metadata
ROUNDS_MIN = 3
_ALONE = "--builds 'respkv compiled' --rounds 3"
_VALKEY = "--builds 'valkey-server,respkv compiled' --rounds 3"
_PEERS = "--builds 'redis-server,valkey-server,respkv compiled' --rounds 3"
_WORKLOADS = f"--workloads '{','.join(WORKLOADS)}'"
_APPLICATIONS = f"{_PEERS} {_WORKLOADS} --log-share 0.25 --minutes 3"
# What follows `python -m bench --only`, by folder of bench/results
RUNS = {
    # The course of a failure varies widely, so these two need more rounds.
    "failover": "failover --builds 'valkey-server,respkv compiled' --rounds 9",
    "site-loss": "site-loss --builds 'respkv compiled' --rounds 9",
    "zones": f"latency --rtt-ms 1 --sync-ms 1.5 {_PEERS}",
    "reads": f"reads --rows mix --rtt-ms 1 --sync-ms 1.5 {_PEERS}",
    "backlog": f"backlog {_PEERS} --keys {BACKLOG_JOBS}",
    "zadd": f"zadd {_PEERS} --keys {BACKLOG_JOBS}",
    "applications": f"applications {_APPLICATIONS}",
    "applications-replicated": f"applications-replicated {_APPLICATIONS}",
    PLAIN_BUILD: f"cpu {_ALONE} {_WORKLOADS} --clients 20",
    "throughput": f"throughput {_PEERS}",
    "cluster": f"cluster {_PEERS.replace(',respkv', ',etcd,respkv')} --seconds 2",
    "write-scaling": f"write-scaling {_ALONE}",
    "many-keys": f"many-keys {_VALKEY} --keys 10000000",
    "misses": f"misses {_PEERS} --seconds 1",
    "elements": f"elements {_VALKEY}",
    # Storms vary widely from round to round.
    "overload": "overload --builds 'valkey-server,respkv compiled' --rounds 5 "
    "--modes replicated --sizes large --seconds 3",
    "proxy": f"proxy {_ALONE}",
    "large": f"huge-commands {_PEERS}",
    "search": f"json,search,search-vectors,search-restart {_ALONE} --keys 100000",
    "search-scaling": f"search-scaling {_ALONE}",
    "features": f"retries,feed,http,fixtures {_ALONE}",
    "production": f"tls {_VALKEY} --seconds 2.5",
    "tools": f"backup,migration {_ALONE} --seconds 3",
}


def main() -> int:
    """Run the benchmarks, and rewrite the tables, phrases and plots; return 1 if anything failed."""
    parser = argparse.ArgumentParser(prog="python -m bench.publish", description=__doc__)
    parser.add_argument("runs", nargs="*", metavar="RUN", help=f"default: {', '.join(RUNS)}")
    parser.add_argument(
        "--compiled",
        type=installed_program,
        help="the `respkv` program of this tree, built with RESPKV_COMPILE=pgo",
    )
    parser.add_argument(
        "--plain", type=installed_program, help="the same, built with RESPKV_COMPILE=1"
    )
    parser.add_argument(
        "--draft",
        action="store_true",
        help=f"--compiled is any compiled build: run {ROUNDS_MIN} rounds, and caption the figures "
        "as those of a development build",
    )
    arguments = parser.parse_args()
    if unknown := set(arguments.runs) - RUNS.keys():
        parser.error(f"unknown: {', '.join(unknown)}; choose from {', '.join(RUNS)}")
    runs = arguments.runs or list(RUNS)
    if arguments.draft and PLAIN_BUILD in runs:
        parser.error(f"{PLAIN_BUILD} needs the release build; name other runs, or omit --draft")
    _refuse_changes()
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as name:
        scratch, failed = Path(name), []
        release = _checked(arguments.compiled or install(scratch / "release", "pgo"))
        for run in runs:
            options = [*shlex.split(RUNS[run]), "--compiled", release, "--out", str(scratch / run)]
            if arguments.draft:
                options[options.index("--rounds") + 1] = str(ROUNDS_MIN)
            if run == PLAIN_BUILD:
                options += [
                    "--baseline",
                    _checked(arguments.plain or install(scratch / "plain", "1")),
                ]
            if _module("bench", "--only", *options):
                failed.append(run)
                continue
            _refuse_changes()
            if arguments.draft:
                mark_as_draft(scratch / run)
            shutil.copytree(scratch / run, ROOT / "bench" / "results" / run, dirs_exist_ok=True)
    status = _module("tests.manual.figures_table", "--write")
    if failed:
        raise SystemExit(
            f"failed runs keep their earlier results; repeat python -m bench.publish {' '.join(failed)}"
        )
    return status


def mark_as_draft(folder: Path) -> None:
    """Note in the results of a run that they are not those of the release build."""
    note = "a development build, which need not be of this commit"
    results, report = folder / "results.json", folder / "report.md"
    stored = json.loads(results.read_text())
    stored["about"][DRAFT] = note
    results.write_text(json.dumps(stored, indent=1, ensure_ascii=False) + "\n")
    report.write_text(f"{DRAFT}: {note}\n{report.read_text()}")


def _refuse_changes() -> None:
    if changes := uncommitted_changes():
        raise SystemExit(f"published figures name their commit, so commit these first:\n{changes}")


def _checked(program: str) -> str:
    """Refuse a program of which the captions would be false."""
    expected = f"respkv {__version__} (compiled)"
    if (found := output_of(program, "--version")) != expected:
        raise SystemExit(f"{program} reports {found!r}; the figures need {expected!r}")
    return program


def _module(*arguments: str) -> int:
    return subprocess.call([sys.executable, "-m", *arguments], cwd=ROOT)


if __name__ == "__main__":
    sys.exit(main())
