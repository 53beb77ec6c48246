"""Runs `respkv proxy`, for the tests, the benchmarks and the training."""

import sys
import urllib.request
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.harness.ports import listening_port
from tests.harness.process import Process
from tests.harness.wait import WAIT_TIMEOUT_SECONDS


class ProxyProcess(Process):
    """A proxy for the nodes at these local ports. It has started once a node serves."""

    program: Sequence[str] = (sys.executable, "-m", "respkv")
    spawn_options: Mapping[str, Any] = {}

    def __init__(self, directory: Path, ports: Sequence[int], *options: str) -> None:
        super().__init__(directory / "proxy.log")
        self.port, self.http_port = listening_port(), listening_port()
        self.options = "--nodes", *[f"127.0.0.1:{port}" for port in ports], *options

    def start(self) -> None:
        """Start the proxy, and wait until it is healthy."""
        ports = "--port", str(self.port), "--http-port", str(self.http_port)
        self.spawn([*self.program, "proxy", *ports, *self.options], **self.spawn_options)
        self.wait(lambda: self.get("/health"))

    def get(self, path: str) -> str:
        """Return the body of an HTTP response; nothing if the request fails."""
        url = f"http://127.0.0.1:{self.http_port}{path}"
        with suppress(OSError), urllib.request.urlopen(url, None, WAIT_TIMEOUT_SECONDS) as response:
            return str(response.read().decode())
        return ""

    def metric(self, name: str) -> float:
        """Return a metric, named without its prefix."""
        lines = self.get("/metrics").splitlines()
        values = dict(line.split() for line in lines if not line.startswith("#"))
        return float(values[f"respkv_proxy_{name}"])
