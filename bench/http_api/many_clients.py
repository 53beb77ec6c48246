"""How long requests take over many open connections that ask at fixed times, however fast answers come.

`python -m bench.http_api.many_clients` starts a server and an HTTP process of its own, opens 1,000
connections, and sends 500 requests a second: GETs and PUTs in turn. A request that has to wait for the
one before on its connection counts from the moment when it was due.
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
ANSWER_SECONDS = 10.0  # after the last request was due


class Client(HttpConnection):
    """Sends what is due, one after another."""

    def __init__(self, seconds: dict[str, list[float]]) -> None:
        super().__init__()
        self._seconds = seconds
        self._due: deque[tuple[float, str, bytes]] = deque()

    def ask(self, due: float, method: str, request: bytes) -> None:
        """Send a request; its time counts from when it was due."""
        self._due.append((due, method, request))
        if len(self._due) == 1:
            self.transport.write(request)

    def answered(self, is_done: bool) -> None:
        """Note how long it took; what was refused, or has no answer, is missing there."""
        due, method, _ = self._due.popleft()
        if is_done:
            self._seconds[method].append(time.perf_counter() - due)
        if self._due:
            self.transport.write(self._due[0][2])


async def offer(port: int, connections: int, rate: float, requests: int) -> dict[str, list[float]]:
    """Send requests at a rate, and return how long those of each method took."""
    loop = asyncio.get_running_loop()
    seconds: dict[str, list[float]] = {method: [] for method in METHODS}
    clients = [Client(seconds) for _ in range(connections)]
    for client in clients:
        await loop.create_connection(lambda c=client: c, "127.0.0.1", port)  # type: ignore[misc]
    texts = {method: requests_of(method) for method in METHODS}
    start, start_of_loop = time.perf_counter(), loop.time()
    for number in range(requests):
        method = METHODS[number % len(METHODS)]
        request = texts[method][number % len(texts[method])]
        client, after = clients[number % connections], number / rate
        loop.call_at(start_of_loop + after, client.ask, start + after, method, request)
    end = start + requests / rate + ANSWER_SECONDS
    while sum(map(len, seconds.values())) < requests and time.perf_counter() < end:
        await asyncio.sleep(0.1)
    for client in clients:
        client.transport.abort()
    return seconds


def main() -> None:
    """Print a line for each method and trial, and what was not answered well."""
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
