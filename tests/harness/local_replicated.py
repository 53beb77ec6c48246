"""Three real node processes in replicated mode, for tests."""

from pathlib import Path
from typing import Any, Self

import redis

from tests.harness.cluster import ReplicatedCluster
from tests.harness.local_cluster import LocalCluster, LocalNode


class LocalReplicated(LocalCluster, ReplicatedCluster[LocalNode]):
    """Nodes in replicated mode; a context manager. `clients` has a redis-py client for each."""

    def __init__(self, directory: Path, *options: str, **others: Any) -> None:
        super().__init__(directory, "--cluster-enabled", "no", *options, **others)
        self.clients: list[redis.Redis] = []

    def __enter__(self) -> Self:
        super().__enter__()
        self.clients = [redis.Redis(port=node.port, socket_timeout=60) for node in self.nodes]
        return self

    def __exit__(self, *error: object) -> None:
        for client in self.clients:
            client.close()
        super().__exit__(*error)
