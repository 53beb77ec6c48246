"""The scenario `http`: the throughput of `respkv http` under a closed-loop load."""

import asyncio

import uvloop

from bench.harness.bench import Bench
from bench.http_api.process import HttpConnection, requests_of, serving_http
from bench.report import Figure

CONNECTIONS = 32


class ClosedLoopClient(HttpConnection):
    """A connection that sends the next request as soon as the previous response arrives."""

    def __init__(self, requests: list[bytes], first: int) -> None:
        super().__init__()
        self._requests = requests
        self._next = first
        self.answered = 0
        self.refused = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the first request."""
        super().connection_made(transport)
        self._send_next()

    def _send_next(self) -> None:
        self._next = (self._next + 1) % len(self._requests)
        self.transport.write(self._requests[self._next])

    def on_response(self, succeeded: bool) -> None:
        """Record the response and send the next request."""
        self.refused += not succeeded
        self.answered += 1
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
        client.answered = 0
    await asyncio.sleep(seconds)
    for transport, _ in opened:
        transport.abort()
    return clients


def request_rate(bench: Bench) -> list[Figure]:
    """Measure PUT and GET of 64-byte values, with `appendfsync always`."""
    rates = {
        each: Figure(f"HTTP {each}, {CONNECTIONS} connections", "/s") for each in ("PUT", "GET")
    }
    refused = Figure("refused HTTP requests", "", counts_failures=True)
    for build in bench.respkv_builds():
        with serving_http(build) as (_, http):
            for method, rate in list(rates.items()) * bench.rounds:
                load = run_load(http.port, requests_of(method), CONNECTIONS, bench.seconds)
                clients = uvloop.run(load)
                rate.add(build.name, sum([client.answered for client in clients]) / bench.seconds)
                refused.add(build.name, sum([client.refused for client in clients]))
    return [*rates.values(), refused]
