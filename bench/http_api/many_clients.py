"""HTTP latency under an open-loop load over many connections.

`python -m bench.http_api.many_clients` starts a server and an HTTP process, opens 1,000
connections, and sends 500 requests a second, alternating GET and PUT. Latency counts from a
request's scheduled time, even if it had to wait for the previous one on its connection.
"""

import argparse
import asyncio
import statistics
import time
from collections import deque

import uvloop

from bench.harness.client import percentile
from bench.http_api.process import HttpConnection, requests_of, serving_http

METHODS = ("GET", "PUT")
RESPONSE_TIMEOUT_SECONDS = 10.0  # timeout, from the last request's scheduled time


class Client(HttpConnection):
    """A connection that queues scheduled requests and sends them one at a time."""

    def __init__(self, seconds: dict[str, list[float]]) -> None:
        super().__init__()
        self._seconds = seconds
        self._due: deque[tuple[float, str, bytes]] = deque()

    def submit(self, due: float, method: str, request: bytes) -> None:
        """Send or queue a request whose latency counts from `due`."""
        self._due.append((due, method, request))
        if len(self._due) == 1:
            self.transport.write(request)

    def on_response(self, succeeded: bool) -> None:
        """Record the latency of a successful request, and send the next one."""
        due, method, _ = self._due.popleft()
        if succeeded:
            self._seconds[method].append(time.perf_counter() - due)
        if self._due:
            self.transport.write(self._due[0][2])


async def offer(port: int, connections: int, rate: float, requests: int) -> dict[str, list[float]]:
    """Send requests at a fixed rate; return the latencies of successful ones, by method."""
    loop = asyncio.get_running_loop()
    seconds: dict[str, list[float]] = {method: [] for method in METHODS}
    clients = [Client(seconds) for _ in range(connections)]
    for client in clients:
        await loop.create_connection(lambda c=client: c, "127.0.0.1", port)  # type: ignore[misc]
    encoded = {method: requests_of(method) for method in METHODS}
    start, start_of_loop = time.perf_counter(), loop.time()
    for number in range(requests):
        method = METHODS[number % len(METHODS)]
        request = encoded[method][number % len(encoded[method])]
        client, after = clients[number % connections], number / rate
        loop.call_at(start_of_loop + after, client.submit, start + after, method, request)
    end = start + requests / rate + RESPONSE_TIMEOUT_SECONDS
    while sum(map(len, seconds.values())) < requests and time.perf_counter() < end:
        await asyncio.sleep(0.1)
    for client in clients:
        client.transport.abort()
    return seconds


def main() -> None:
    """Print the latencies of each method and the error count, for each trial."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=1_000)
    parser.add_argument("--rate", type=float, default=500, help="requests a second, over all")
    parser.add_argument("--seconds", type=float, default=10.0)
    parser.add_argument("--trials", type=int, default=3)
    options = parser.parse_args()
    with serving_http() as (_, http):
        for _ in range(options.trials):
            requests = int(options.rate * options.seconds)
            seconds = uvloop.run(offer(http.port, options.connections, options.rate, requests))
            for method, found in seconds.items():
                found.sort()
                print(
                    f"{method}: median {statistics.median(found) * 1e3:.1f} ms, "
                    f"p99 {percentile(found, 0.99) * 1e3:.1f} ms",
                    flush=True,
                )
            print(f"errors: {requests - sum(map(len, seconds.values()))} of {requests}")


if __name__ == "__main__":
    main()
