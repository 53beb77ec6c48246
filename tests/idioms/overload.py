"""Keeps servers overloaded, so that the idioms' writes wait for admission."""

import itertools
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from bench.overload.retry_storm import SCRIPT
from respkv.replication.cluster.info_parser import parse_info
from tests.harness.client import Client

CLIENTS = 12  # for each node
PIPELINE = 5
HASTY_SECONDS = 0.06  # a client that gives up makes its node admit the newest writers first
POLL_SECONDS = 1


@dataclass
class Overload:
    """What the overload has caused. The numbers are set when it ends."""

    scripts: int = 0
    timeouts: int = 0
    admissions_waited: int = 0

    def __str__(self) -> str:
        return (
            f"overload: {self.scripts:,} costly scripts were answered, impatient clients gave up "
            f"{self.timeouts:,} times, and {self.admissions_waited:,} commands waited for admission"
        )


@contextmanager
def overloaded(ports: Sequence[int]) -> Iterator[Overload]:
    """Send costly scripts to every node until the block ends. Every sixth client is impatient."""
    ended, overload = threading.Event(), Overload()
    with ThreadPoolExecutor((CLIENTS + 1) * len(ports)) as pool:
        counters = [pool.submit(_count_waits, port, ended) for port in ports]
        senders = [
            pool.submit(_send, port, number % 6 == 0, ended)
            for port, number in itertools.product(ports, range(CLIENTS))
        ]
        try:
            yield overload
        finally:
            ended.set()
    overload.admissions_waited = sum([counter.result() for counter in counters])
    for scripts, timeouts in [sender.result() for sender in senders]:
        overload.scripts += scripts
        overload.timeouts += timeouts


def _send(port: int, is_hasty: bool, ended: threading.Event) -> tuple[int, int]:
    """Return the numbers of answered scripts and of timeouts."""
    scripts = timeouts = 0
    # In cluster mode some of the keys are redirected.
    keys = itertools.cycle([f"{{idiom-load{number}}}" for number in range(12)])
    while not ended.wait(HASTY_SECONDS):
        try:
            with Client(port) as client:
                if is_hasty:
                    client.socket.settimeout(HASTY_SECONDS)
                while not ended.is_set():
                    key = next(keys)
                    replies = client.pipeline(
                        *[["EVAL", SCRIPT, "1", key]] * PIPELINE, ["DEL", key]
                    )
                    scripts += sum([isinstance(reply, int) for reply in replies[:PIPELINE]])
        except OSError as error:
            timeouts += isinstance(error, TimeoutError)
    return scripts, timeouts


def _count_waits(port: int, ended: threading.Event) -> int:
    """Return how many commands have waited for admission. A restart resets the node's counter."""
    counts = []
    while not ended.is_set():
        with suppress(OSError), Client(port) as client:
            if isinstance(info := client.call("INFO"), bytes):
                counts.append(int(parse_info(info.decode()).get("admissions_waited", 0)))
        ended.wait(POLL_SECONDS)
    return sum([max(0, later - earlier) for earlier, later in itertools.pairwise(counts)])
