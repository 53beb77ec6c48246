"""Throughput of `respkv http` under a closed-loop load.

`python -m bench.http_api.request_rate` starts a server and an HTTP process, and sends requests over
32 connections. The load generator runs on the same machine.
"""

import argparse
import asyncio
import statistics
import time

import uvloop

from bench.http_api.process import HttpConnection, requests_of, serving_http


class ClosedLoopClient(HttpConnection):
    """A connection that sends the next request as soon as the previous response arrives."""

    def __init__(self, requests: list[bytes], first: int) -> None:
        super().__init__()
        self._requests = requests
        self._next = first
        self._sent = 0.0
        self.seconds: list[float] = []
        self.refused = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the first request."""
        super().connection_made(transport)
        self._send_next()

    def _send_next(self) -> None:
        self._next = (self._next + 1) % len(self._requests)
        self._sent = time.perf_counter()
        self.transport.write(self._requests[self._next])

    def on_response(self, succeeded: bool) -> None:
        """Record the response and send the next request."""
        self.refused += not succeeded
        self.seconds.append(time.perf_counter() - self._sent)
        self._send_next()


async def run_load(
    port: int, requests: list[bytes], connections: int, seconds: float
) -> list[ClosedLoopClient]:
    """Generate load for `seconds`, and return the clients with their measurements."""
    loop = asyncio.get_running_loop()
    clients = [
        ClosedLoopClient(requests, number * len(requests) // connections)
        for number in range(connections)
    ]
    opened = [await loop.create_connection(lambda a=a: a, "127.0.0.1", port) for a in clients]  # type: ignore[misc]
    for client in clients:
        client.seconds.clear()
    await asyncio.sleep(seconds)
    for transport, _ in opened:
        transport.abort()
    return clients


def main() -> None:
    """Print a line for each trial, and the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=32)
    parser.add_argument("--seconds", type=float, default=3.0)
    parser.add_argument("--trials", type=int, default=5)
    options = parser.parse_args()
    with serving_http() as (server, http):
        for method in ("PUT", "GET"):
            rates = []
            for _ in range(options.trials):
                before = http.cpu_seconds(), server.cpu_seconds()
                clients = uvloop.run(
                    run_load(http.port, requests_of(method), options.connections, options.seconds)
                )
                seconds = [each for client in clients for each in client.seconds]
                rates.append(len(seconds) / options.seconds)
                spent = http.cpu_seconds() - before[0], server.cpu_seconds() - before[1]
                print(
                    f"{method} {rates[-1]:,.0f}/s, median {statistics.median(seconds) * 1e3:.1f} ms"
                    f", refused {sum(client.refused for client in clients)}, CPU of a request: "
                    f"{spent[0] / len(seconds) * 1e6:.0f} us http, "
                    f"{spent[1] / len(seconds) * 1e6:.0f} us server",
                    flush=True,
                )
            print(f"{method} median of {options.trials}: {statistics.median(rates):,.0f}/s")


if __name__ == "__main__":
    main()
