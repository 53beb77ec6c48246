"""Three real nodes that look like one Redis server, for tests."""

from pathlib import Path
from typing import Any

import redis

from respkv.cluster.told import fields_told
from tests.patience import wait_until
from tests.processes.trio import Trio, TrioProcess, first_leaders


class OneServer(Trio):
    """Use it as a context manager; `clients` has a client of each node."""

    def __init__(self, directory: Path, *options: str, **others: Any) -> None:
        super().__init__(directory, "--cluster-enabled", "no", *options, **others)

    def __exit__(self, *error: object) -> None:
        for client in getattr(self, "clients", []):
            client.close()
        super().__exit__(*error)

    def wait_ready(self) -> None:
        """Wait until every running node has loaded, and has the same leader."""
        self.leader()
        self.clients = [redis.Redis(port=node.port, socket_timeout=60) for node in self.nodes]

    def wait_balanced(self) -> None:
        """Wait until the ring's choice leads, and the followers reach each other as well."""
        ((_, wanted),) = first_leaders(self.nodes[0].directory)
        wait_until(lambda: self.leader().port == wanted.port, self._logs)
        links = b"cluster_connections:%d\r" % (2 * len(self.running()) - 2)
        wait_until(lambda: all(links in node.call("INFO") for node in self.running()), self._logs)

    def _leader_port(self) -> int:
        seen = set()
        for node in self.running():
            try:
                told = fields_told(
                    node.call("INFO", "replication", "persistence", seconds=1).decode()
                )
            except (OSError, AttributeError):
                return 0
            if told["loading"] == "1":
                return 0
            if told["role"] == "master":
                seen.add(node.port)
            else:
                seen.add(int(told["master_port"]) * (told["master_link_status"] == "up"))
        return seen.pop() if len(seen) == 1 else 0

    def leader(self) -> TrioProcess:
        """Return the node that leads, once all running ones agree."""
        found: list[TrioProcess] = []

        def is_agreed() -> bool:
            port = self._leader_port()
            found.extend(node for node in self.running() if node.port == port)
            return bool(found)

        wait_until(is_agreed, self._logs)
        return found[0]

    def followers(self) -> list[TrioProcess]:
        """Return the running nodes that do not lead."""
        leader = self.leader()
        return [node for node in self.running() if node is not leader]
