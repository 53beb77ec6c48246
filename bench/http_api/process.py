"""Runs `respkv http` and a server for the HTTP benchmarks."""

import asyncio
import contextlib
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path

from bench.harness.client import Client
from bench.harness.processes import Build, MeasuredProcess, Server, running
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until

KEYS = 1_000
VALUE = b'{"value":"%b"}' % (b"x" * 64)


class HttpProcess(MeasuredProcess):
    """A `respkv http` process on a free port."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.port = listening_port()


class HttpConnection(asyncio.Protocol):
    """An HTTP connection with one request in flight."""

    def __init__(self) -> None:
        self._data = b""
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport."""
        self.transport = transport  # type: ignore[assignment]  # always a stream transport

    def data_received(self, data: bytes) -> None:
        """Call `on_response` once the response is complete."""
        self._data += data
        head, end, body = self._data.partition(b"\r\n\r\n")
        if not end or len(body) < int(head.lower().partition(b"content-length: ")[2].split()[0]):
            return
        self._data = b""
        self.on_response(head.startswith(b"HTTP/1.1 2"))

    def on_response(self, succeeded: bool) -> None:
        """Handle a response; `succeeded` means a 2xx status."""


@contextlib.contextmanager
def serving_http(build: Build) -> Iterator[tuple[Server, HttpProcess]]:
    """Run a server with some keys, and `respkv http`, until the end of the block."""
    with (
        tempfile.TemporaryDirectory() as scratch,
        running(build, Path(scratch), "always") as server,
    ):
        http = HttpProcess(Path(scratch) / "http")
        node = f"127.0.0.1:{server.port}"
        http.launch([build.program, "http", "--port", str(http.port), "--node", node])
        try:
            wait_until(lambda: _listens(http.port), http.log_end)
            with Client(server.port) as client:
                for key in range(KEYS):
                    client.call(b"SET", b"key:%d" % key, b"x" * 64)
            yield server, http
        finally:
            http.close()


def _listens(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def requests_of(method: str) -> list[bytes]:
    """Return a request for each key."""
    body = VALUE if method == "PUT" else b""
    kind = b"Content-Type: application/json\r\nContent-Length: %d\r\n" % len(body) if body else b""
    return [
        b"%b /kv/key:%d HTTP/1.1\r\nHost: localhost\r\n%b\r\n%b"
        % (method.encode(), key, kind, body)
        for key in range(KEYS)
    ]
