"""The effect of open dashboard tabs on a node's throughput.

`python -m bench.http_api.tabs` alternates redis-benchmark runs with and without ten tabs, and
prints the ratio of their throughput. A tab is a client that subscribes to `/events`, as the page
does.
"""

import argparse
import contextlib
import socket
import statistics
import threading
import time
from collections.abc import Iterator

from bench.harness.driver import drive, driver_command_line
from bench.http_api.process import serving_http
from tests.harness.reference_programs import prefer_unpacked

OPTIONS = ["-c", "50", "-d", "64", "-r", "1000", "-t", "set"]
EVENTS_REQUEST = b"GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n"


@contextlib.contextmanager
def open_tabs(port: int, number: int) -> Iterator[None]:
    """Keep `number` subscriptions to `/events` open until the end of the block."""
    with contextlib.ExitStack() as stack:
        for _ in range(number):
            tab = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            tab.sendall(EVENTS_REQUEST)
            assert tab.recv(1 << 16).startswith(b"HTTP/1.1 200")
            listener = threading.Thread(target=_listen, args=(tab,))
            listener.start()
            stack.callback(listener.join)
            stack.callback(tab.shutdown, socket.SHUT_RDWR)
        yield


def _listen(tab: socket.socket) -> None:
    while tab.recv(1 << 16):
        pass


def main() -> None:
    """Print a line for each round, and the median."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tabs", type=int, default=10)
    parser.add_argument("--requests", type=int, default=40_000, help="in each run")
    parser.add_argument("--rounds", type=int, default=20)
    options = parser.parse_args()
    prefer_unpacked()
    shares, cpu = [], []
    with serving_http("everysec") as (server, http):
        print(driver_command_line([*OPTIONS, "-n", str(options.requests)]))
        for number in range(options.rounds):
            rates = {}
            for tabs in (0, options.tabs) if number % 2 else (options.tabs, 0):
                with open_tabs(http.port, tabs):
                    began = time.perf_counter(), http.cpu_seconds()
                    rates[tabs] = drive(server, OPTIONS, options.requests).rps
                    spent = http.cpu_seconds() - began[1]
                    if tabs:
                        cpu.append(spent / (time.perf_counter() - began[0]))
            shares.append(rates[options.tabs] / rates[0])
            print(
                f"{rates[0]:,.0f}/s without, {rates[options.tabs]:,.0f}/s with {options.tabs} tabs:"
                f" {shares[-1]:.1%}",
                flush=True,
            )
    print(
        f"median of {options.rounds}: {statistics.median(shares):.1%}; "
        f"the HTTP process took {statistics.median(cpu):.1%} of a core"
    )


if __name__ == "__main__":
    main()
