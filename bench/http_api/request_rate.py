"""How many requests a second `respkv http` answers, each client waiting for its answer.

`python -m bench.http_api.request_rate` starts a server and an HTTP process of its own, and asks over 32
connections. The load generator shares the machine with them.
"""

import argparse
import asyncio
import statistics
import time

import uvloop

from bench.http_api.process import HttpConnection, requests_of, serving_http


class Asker(HttpConnection):
    """Sends the next request once it has the answer to the last."""

    def __init__(self, requests: list[bytes], first: int) -> None:
        super().__init__()
        self._requests = requests
        self._next = first
        self._sent = 0.0
        self.seconds: list[float] = []
        self.refused = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin."""
        super().connection_made(transport)
        self._ask()

    def _ask(self) -> None:
        self._next = (self._next + 1) % len(self._requests)
        self._sent = time.perf_counter()
        self.transport.write(self._requests[self._next])

    def answered(self, is_done: bool) -> None:
        """Count it, and go on."""
        self.refused += not is_done
        self.seconds.append(time.perf_counter() - self._sent)
        self._ask()


async def ask(port: int, requests: list[bytes], connections: int, seconds: float) -> list[Asker]:
    """Ask for some seconds and return what each connection has seen."""
    loop = asyncio.get_running_loop()
    askers = [
        Asker(requests, number * len(requests) // connections) for number in range(connections)
    ]
    made = [await loop.create_connection(lambda a=a: a, "127.0.0.1", port) for a in askers]  # type: ignore[misc]
    for asker in askers:
        asker.seconds.clear()
    await asyncio.sleep(seconds)
    for transport, _ in made:
        transport.abort()
    return askers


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
                askers = uvloop.run(
                    ask(http.port, requests_of(method), options.connections, options.seconds)
                )
                seconds = [each for asker in askers for each in asker.seconds]
                rates.append(len(seconds) / options.seconds)
                spent = http.cpu_seconds() - before[0], server.cpu_seconds() - before[1]
                print(
                    f"{method} {rates[-1]:,.0f}/s, median {statistics.median(seconds) * 1e3:.1f} ms"
                    f", refused {sum(asker.refused for asker in askers)}, CPU of a request: "
                    f"{spent[0] / len(seconds) * 1e6:.0f} us http, "
                    f"{spent[1] / len(seconds) * 1e6:.0f} us server",
                    flush=True,
                )
            print(f"{method} median of {options.trials}: {statistics.median(rates):,.0f}/s")


if __name__ == "__main__":
    main()
