"""A standalone server with the interface of a cluster, for scenarios that run on both."""

import contextlib
from pathlib import Path

from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import SLOTS, RespNodes

POLICY = "everysec"


class OneNode(RespNodes):
    """A standalone server of any build, with the further options in `more`."""

    def __init__(self, build: Build, home: Path, *more: str) -> None:
        super().__init__(home, 1)
        self.build = build
        self._more = more
        [node] = self.nodes
        self.port = node.port
        node.argv = build.command(str(node.port), str(node.directory), POLICY, *more)

    def start(self) -> None:
        """Start, and record the size of the cache."""
        super().start()
        self.build.record_cache_size(self.port)

    def command_line(self) -> str:
        """Return the command line as printed in reports."""
        return self.build.command_line(POLICY, *self._more)

    def is_ready(self) -> bool:
        """Return whether the server accepts writes."""
        with contextlib.suppress(OSError, RuntimeError), Client(self.port) as client:
            return client.call(b"DEL", b"started") == b"0"
        return False

    def slot_leaders(self) -> list[int]:
        """Return the server's port for each slot."""
        return [self.port] * SLOTS
