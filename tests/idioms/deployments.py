"""The servers that the idioms run on."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.data.commands.reference import VALKEY, Reference
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess

UNSHARDED = ("valkey", "standalone", "replicated")
SHARDED = ("cluster", "cluster-with-leases")
DEPLOYMENTS = UNSHARDED + SHARDED


@dataclass
class Build:
    """The respkv to test: an unpacked release, an installed program, or else this checkout."""

    source: Path | None = None
    executable: str | None = None

    def has_memory_limit(self) -> bool:
        """Return whether it knows `--memory-limit`, which came with 0.6.0."""
        program = [self.executable] if self.executable else [sys.executable, "-m", "respkv"]
        environment = {**os.environ, "PYTHONPATH": ""}
        words = [*program, "server", "--help"]
        return b"--memory-limit" in subprocess.check_output(words, cwd=self.source, env=environment)


@contextmanager
def deployed(name: str, directory: Path, build: Build | None = None) -> Iterator[list[int]]:
    """Start one of `DEPLOYMENTS`, and yield the ports of its nodes."""
    build = build or Build()
    if name == "valkey":
        options = ("--bind", "127.0.0.1")
        with closing(Reference(directory, *options, port=listening_port(), kind=VALKEY)) as valkey:
            yield [valkey.port]
    elif name == "standalone":
        server = ServerProcess(directory / "data")
        server.source, server.executable = build.source, build.executable
        with server:
            yield [server.port]
    else:
        options = ("--read-consistency", "lease") if name.endswith("leases") else ()
        kind = LocalReplicated if name == "replicated" else LocalCluster
        cluster = kind(directory, *options, source=build.source)
        for node in cluster.nodes:
            node.executable = build.executable
        with cluster:
            yield [node.port for node in cluster.nodes]
            assert cluster.errors_logged() == []
