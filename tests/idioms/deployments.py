"""The servers that the idioms run on."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.commands.reference import VALKEY, Reference
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess

UNSHARDED = ("valkey", "standalone", "replicated")
SHARDED = ("cluster", "cluster-with-leases")
DEPLOYMENTS = UNSHARDED + SHARDED


@contextmanager
def deployed(name: str, directory: Path) -> Iterator[list[int]]:
    """Start one of `DEPLOYMENTS`, and yield the ports of its nodes."""
    if name == "valkey":
        options = ("--bind", "127.0.0.1")
        with closing(Reference(directory, *options, port=listening_port(), kind=VALKEY)) as valkey:
            yield [valkey.port]
    elif name == "standalone":
        with ServerProcess(directory / "data") as server:
            yield [server.port]
    else:
        options = ("--read-consistency", "lease") if name.endswith("leases") else ()
        kind = LocalReplicated if name == "replicated" else LocalCluster
        with kind(directory, *options) as cluster:
            yield [node.port for node in cluster.nodes]
            assert cluster.errors_logged() == []
