"""Ages three nodes with TLS, HTTP and a backup; fails if memory, files or descriptors keep rising.

    python -m tests ageing [--minutes 5] [--only scripts ...] [--released 0.6.0]

The live data keeps its size, and leaders change without a restart, which would hide a leak. The nodes'
collector is off for the same reason, except in a release. The first quarter of the run is for caches to fill. A figure
keeps rising if its lowest value grows from each later quarter to the next, and by more than its noise.
"""

import argparse
import contextlib
import http.client
import itertools
import os
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from tests.ageing import workloads
from tests.ageing.site import Site
from tests.harness.local_cluster import LONG_ELECTION_TIMEOUT, LocalNode
from tests.harness.process import Process
from tests.harness.releases import unpack
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.load.usage import SNAPSHOT_PROCESS, usages

NOISE = {"MB": 4, "descriptors": 8, "files": 12, "objects": 40}
QUARTERS = 4
ROUNDS_PER_FAILOVER = 3

_pools: dict[LocalNode, contextlib.ExitStack] = defaultdict(contextlib.ExitStack)


def writes(site: Site, node: LocalNode) -> None:
    values = [["SET", f"{{k}}value:{number}", os.urandom(4_000)] for number in range(300)]
    expiring = [["SET", b"{k}" + os.urandom(8), "1", "PX", "100"] for _ in range(300)]
    assert set(node.pipeline(*values, *expiring)) == {b"OK"}


def pools(site: Site, node: LocalNode, size: int = 100) -> None:
    """Replace a pool of TLS connections, which have lived for a round."""
    with _pools[node].pop_all():
        for _ in range(size):
            assert _pools[node].enter_context(site.tls_client(node)).call("PING") == b"PONG"


def rest(site: Site, node: LocalNode) -> None:
    for page in ("/metrics", "/overview", "/status", "/health/ready", "/missing") * 2:
        key, port = f"/kv/{os.urandom(8).hex()}", site.ports[node]["http"]
        web = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT_SECONDS)
        with contextlib.closing(web):
            for method, path in (("PUT", key), ("GET", key), ("DELETE", key), ("GET", page)):
                web.request(method, path, "value" if method == "PUT" else None)
                response = web.getresponse()
                body = response.read()
                assert path == page or response.status < 300, body


WORKLOADS = {
    each.__name__: each
    for each in (
        workloads.connections,
        workloads.scripts,
        workloads.errors,
        writes,
        workloads.other_ports,
        pools,
        rest,
    )
}


def fail_over(site: Site) -> None:
    leader = site.leader()
    with workloads.busy_clients(site):
        wait_until(lambda: leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK")
        wait_until(lambda: site.leader() is not leader)


def measure(site: Site, backup: Process) -> dict[tuple[str, str], float]:
    """Return the figures by their owner and unit."""
    figures = {("backup", "objects"): _count_files(site.directory / "backup")}
    processes = {"backup": backup}
    for node in site.cluster.nodes:
        node.call("SAVE")  # empties the log's cache
        processes[node.directory.name] = node
        figures[node.directory.name, "files"] = _count_files(node.directory)
    for name, process in processes.items():
        assert process.is_running, process.log_text()
        for usage in usages(process.process.pid):
            if usage.role != SNAPSHOT_PROCESS:
                owner = f"{name} {usage.role}".removesuffix(" server")
                figures[owner, "MB"] = usage.megabytes
                figures[owner, "descriptors"] = usage.descriptors
    return figures


def _count_files(directory: Path) -> float:
    return sum(len(files) for _, _, files in os.walk(directory))


def age(site: Site, backup: Process, names: list[str], seconds: float) -> bool:
    """Run the workloads, and print the figures; return whether all are level."""
    lowest = defaultdict(lambda: [float("inf")] * QUARTERS)
    rounds, began = 0, time.monotonic()
    for quarter in range(QUARTERS):
        is_over = False
        while not is_over:
            for node, name in itertools.product(site.cluster.nodes, names):
                WORKLOADS[name](site, node)
            rounds += 1
            if rounds % ROUNDS_PER_FAILOVER == 0 and len(names) == len(WORKLOADS):
                fail_over(site)
            for figure, value in measure(site, backup).items():
                lowest[figure][quarter] = min(lowest[figure][quarter], value)
            is_over = time.monotonic() - began > seconds * (quarter + 1) / QUARTERS
    print(f"the lowest values in each quarter of {rounds} rounds:")
    return are_level(lowest)


def are_level(lowest: dict[tuple[str, str], list[float]]) -> bool:
    """Print each figure's lowest value in each period; judge the last three periods."""
    is_level = True
    for (owner, unit), values in sorted(lowest.items()):
        *_, second, third, last = values
        rises = min(third - second, last - third) > NOISE[unit] / 4 and last - second > NOISE[unit]
        is_level &= not rises
        print(f"{owner:22}{unit:12}", *[f"{value:7.1f}" for value in values], "RISES" * rises)
    return is_level


def main() -> int:
    """Return 1 if a figure keeps rising, or a node has logged a bug."""
    parser = argparse.ArgumentParser(prog="python -m tests ageing")
    parser.add_argument("--minutes", type=float, default=5)
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    parser.add_argument("--released", help="a release or commit, instead of this checkout")
    arguments = parser.parse_args()
    seconds = arguments.minutes * 60
    with tempfile.TemporaryDirectory(prefix="respkv-ageing-") as name:
        directory = Path(name)
        options = ("--cache-memory", "1mb", "--disable-thp", "yes", *LONG_ELECTION_TIMEOUT)
        program = ("tests.processes.injection.leak_server",)
        source = None
        if arguments.released:
            program, source = ("respkv", "server"), unpack(arguments.released, directory / "source")
        site = Site(
            directory, *options, is_sharded=False, has_http=True, program=program, source=source
        )
        period = f"{max(int(seconds) // 20, 1)}s"
        follow = [sys.executable, "-m", "respkv", "backup", "follow", directory / "backup"]
        follow += [
            "--port",
            str(site.cluster.nodes[0].port),
            "--base-every",
            period,
            "--keep",
            period,
        ]
        # Otherwise malloc keeps the largest buffers of each thread, which takes minutes to level off.
        os.environ.update(MALLOC_ARENA_MAX="1", MALLOC_MMAP_THRESHOLD_="65536")
        with site.cluster, Process(directory / "backup.log").spawn(follow, cwd=source) as backup:
            is_level = age(site, backup, arguments.only, seconds)
            errors = site.cluster.errors_logged()
    print(*errors, sep="\n")
    return 0 if is_level and not errors else 1
