"""The deployments that the tools work on, and how a tool is measured."""

import contextlib
import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, peak_resident_bytes
from bench.harness.three_nodes import RespkvNodes, cluster_directory, even_tags, running_nodes
from bench.storage.meters import MB, peak_of

KEYS = 1_000_000


class Standalone(RespkvNodes):
    """One standalone server, for the load generator of clusters."""

    def __init__(self, build: Build, home: Path, *more: str) -> None:
        super().__init__(build, home, *more, count=1)
        (node,) = self.nodes
        node.argv = build.command(str(node.port), str(node.directory), "always", *more)

    def command_line(self) -> str:
        """Return the command line as printed in reports."""
        return self._build.command_line("always", *self._more)

    def is_ready(self) -> bool:
        """Return whether the server has loaded."""
        with contextlib.suppress(OSError, RuntimeError), Client(self.nodes[0].port) as client:
            return client.call(b"PING") == b"PONG"
        return False

    def endpoints(self) -> list[str]:
        """Return PORT:TAG,... for `load`."""
        return [f"{self.nodes[0].port}:{','.join(even_tags())}"]


@contextlib.contextmanager
def deployment(bench: Bench, build: Build, *more: str) -> Iterator[RespkvNodes]:
    """Run a standalone server."""
    with cluster_directory(bench.scratch) as home:
        nodes = Standalone(build, home, *more)
        with running_nodes(nodes):
            yield nodes


class ToolRun(NamedTuple):
    """What a tool has used, and its JSON result."""

    seconds: float
    cpu_seconds: float
    megabytes: float  # at the peak
    result: dict[str, float]


def run_tool(build: Build, *words: str | Path) -> ToolRun:
    """Run `respkv WORDS`, which must succeed."""
    began = time.perf_counter()
    with subprocess.Popen([build.program, *words, "--json"], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        with peak_of(lambda: peak_resident_bytes(process.pid) / MB) as peak:
            output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise RuntimeError(f"respkv {words[0]} failed: {output.decode()}")
    seconds, result = time.perf_counter() - began, json.loads(output.splitlines()[-1])
    return ToolRun(seconds, usage.ru_utime + usage.ru_stime, peak.value, result)
