"""Keeps servers overloaded, so that the idioms' writes wait for admission."""

import itertools
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from bench.overload.retry_storm import SCRIPT
from respkv.cluster.info_parser import parse_info
from tests.harness.client import Client

CLIENTS = 12  # for each node
PIPELINE = 5
HASTY_SECONDS = 0.06  # a client that gives up makes its node admit the newest writers first


@contextmanager
def overloaded(ports: Sequence[int]) -> Iterator[None]:
    """Send costly scripts to every node until the block ends. Every sixth client is impatient."""
    ended, before = threading.Event(), _admissions_waited(ports)
    with ThreadPoolExecutor(CLIENTS * len(ports)) as pool:
        senders = [
            pool.submit(_send, port, number % 6 == 0, ended)
            for port, number in itertools.product(ports, range(CLIENTS))
        ]
        try:
            yield
        finally:
            ended.set()
    for sender in senders:
        sender.result()
    print(f"{_admissions_waited(ports) - before} commands have waited for admission")


def _send(port: int, is_hasty: bool, ended: threading.Event) -> None:
    # In cluster mode some of the keys are redirected.
    keys = itertools.cycle([f"{{idiom-load{number}}}" for number in range(12)])
    while not ended.wait(HASTY_SECONDS):
        with suppress(OSError), Client(port) as client:
            if is_hasty:
                client.socket.settimeout(HASTY_SECONDS)
            while not ended.is_set():
                key = next(keys)
                client.pipeline(*[["EVAL", SCRIPT, "1", key]] * PIPELINE, ["DEL", key])


def _admissions_waited(ports: Sequence[int]) -> int:
    total = 0
    for port in ports:
        with suppress(OSError), Client(port) as client:
            total += int(parse_info(client.call("INFO").decode()).get("admissions_waited", 0))
    return total
