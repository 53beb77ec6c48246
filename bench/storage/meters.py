"""Collects figures, and samples peaks in the background."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from bench.harness.processes import Build
from bench.report import Figure

MB = 1e6
SAMPLE_SECONDS = 0.1


class Figures:
    """The figures of one scenario, in the order of their first values."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._by_name: dict[str, Figure] = {}

    def add(self, build: Build, name: str, value: float, unit: str) -> Figure:
        """Record a value."""
        new = Figure(f"{self._subject}: {name}", unit)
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
