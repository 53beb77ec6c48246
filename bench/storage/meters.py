"""Collects figures, and samples peaks in the background."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from bench.harness.client import Client
from bench.harness.processes import Build
from bench.report import Figure

MB = 1e6
SAMPLE_SECONDS = 0.1
PROBE_SECONDS = 0.002


class Figures:
    """The figures of one scenario, in the order of their first values."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._by_name: dict[str, Figure] = {}

    def add(self, build: Build, name: str, value: float, unit: str) -> Figure:
        """Record a value. Elections count as failures."""
        new = Figure(f"{self._subject}: {name}", unit, counts_failures=unit == "elections")
        figure = self._by_name.setdefault(name, new)
        figure.add(build.name, value)
        return figure

    def all(self) -> list[Figure]:
        """Return the figures."""
        return list(self._by_name.values())


@dataclass
class Peak:
    """The highest sample so far."""

    value: float


@contextmanager
def peak_of(sample: Callable[[], float], seconds: float = SAMPLE_SECONDS) -> Iterator[Peak]:
    """Sample at this interval until the end of the block."""
    peak, ended = Peak(sample()), threading.Event()

    def work() -> None:
        while not ended.wait(seconds):
            peak.value = max(peak.value, sample())
        peak.value = max(peak.value, sample())

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work)
        try:
            yield peak
        finally:
            ended.set()
        worker.result()


@contextmanager
def longest_wait_ms(port: int, *argv: bytes) -> Iterator[Peak]:
    """Repeat a command on a connection of its own until the end of the block."""

    def wait_ms() -> float:
        began = time.perf_counter()
        client.call(*argv)
        return (time.perf_counter() - began) * 1e3

    with Client(port) as client, peak_of(wait_ms, PROBE_SECONDS) as peak:
        yield peak
