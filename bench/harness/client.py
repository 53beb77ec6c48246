"""Probes a server's latency and reads INFO."""

import socket
import time
from collections.abc import Callable

from respkv.data.wire.run import encode_command
from tests.harness.client import Client as BaseClient

REPLY_TIMEOUT_SECONDS = 120
FILL_COMMANDS = 200  # in one pipeline


class Client(BaseClient):
    """Returns replies as bytes and raises on errors, so that no refused command is measured."""

    def __init__(self, port: int, timeout_seconds: float = REPLY_TIMEOUT_SECONDS) -> None:
        super().__init__(port, timeout_seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def call(self, *argv: bytes) -> bytes:
        """Send one command and return its reply."""
        self.send(*argv)
        return self.reply()

    def reply(self) -> bytes:
        """Read one reply. The items of an array are joined with spaces.

        Raises:
            RuntimeError: the reply is an error or of an unsupported type, or the server closed.
        """
        return _flattened(super().reply())

    def info(self, field: str) -> str:
        """Return one field of INFO."""
        for line in self.call(b"INFO").decode().splitlines():
            name, _, text = line.partition(":")
            if name == field:
                return text
        raise RuntimeError(f"INFO has no field {field}")


def _flattened(reply: object) -> bytes:
    if isinstance(reply, bytes):
        return reply
    if isinstance(reply, int):
        return b"%d" % reply
    if isinstance(reply, list):
        return b" ".join([_flattened(item) for item in reply])
    if reply is None:
        return b""
    sign = "-" if isinstance(reply, Exception) else ""
    raise RuntimeError(f"unexpected reply: {sign}{reply}")


def probe(
    port: int,
    seconds: float,
    until: Callable[[], bool] = lambda: False,
) -> list[float]:
    """Send SETs sequentially and return their sorted latencies in ms; stop early on `until`."""
    latencies: list[float] = []
    command = encode_command([b"SET", b"probe", b"x" * 64])
    with Client(port) as client:
        started = before = time.perf_counter()
        while not latencies or (before - started < seconds and not until()):
            client.send_bytes(command)
            client.reply()
            after = time.perf_counter()
            latencies.append((after - before) * 1e3)
            before = after
    return sorted(latencies)


def percentile(ordered: list[float], share: float) -> float:
    """Return the value that `share` (0 to 1) of the sorted values do not exceed."""
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]
