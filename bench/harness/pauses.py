"""Controls the process of `writers.py`, and collects its write count and slow writes."""

import contextlib
import json
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.harness.processes import die_with_parent

ROOT = Path(__file__).resolve().parents[2]


@dataclass
class SlowWrite:
    """A write that was slow or retried. Times are seconds on the monotonic clock."""

    tag: str
    began: float
    ended: float
    retries: int
    error: str | None

    @property
    def seconds(self) -> float:
        """How long the client waited for the write."""
        return self.ended - self.began


class Writers:
    """A running process of write clients, started by `writing`."""

    def __init__(self, ports: list[int], tags: list[str]) -> None:
        self.slow: list[SlowWrite] = []
        self.written = 0
        argv = [",".join(map(str, ports)), ",".join(tags)]
        self._process = subprocess.Popen(
            [sys.executable, "-m", "bench.harness.writers", *argv],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            preexec_fn=die_with_parent,
        )
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            record = json.loads(line)
            if isinstance(record, int):
                self.written = record
            else:
                self.slow.append(SlowWrite(*record))

    def wait_running(self) -> None:
        """Wait until the clients have completed a write."""
        deadline = time.monotonic() + 30
        while not self.written:
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError("the write clients did not complete any write")
            time.sleep(0.05)

    def stop(self) -> None:
        """Stop the clients after their writes in flight have finished."""
        self._process.terminate()
        self._process.wait()
        self._thread.join()

    def longest(self, first: float, last: float, tags: set[str]) -> SlowWrite | None:
        """Return the slowest write of these tags that overlapped the interval, if any was slow."""
        found = [
            write for write in self.slow
            if write.tag in tags and write.began < last and write.ended > first
        ]  # fmt: skip
        return max(found, key=lambda write: write.seconds, default=None)

    def longest_ms(self, first: float, last: float, tags: set[str]) -> float:
        """Return the duration of `longest` in ms; 0 if no write was slow."""
        write = self.longest(first, last, tags)
        return 0.0 if write is None else write.seconds * 1e3

    def longest_ended_ms(self, first: float, last: float) -> float:
        """Return the duration in ms of the slowest write that finished within the interval."""
        ended = [write.seconds * 1e3 for write in self.slow if first < write.ended < last]
        return max(ended, default=0.0)


@contextlib.contextmanager
def writing(ports: list[int], tags: list[str]) -> Iterator[Writers]:
    """Run write clients until the end of the block."""
    writers = Writers(ports, tags)
    try:
        writers.wait_running()
        yield writers
    finally:
        writers.stop()
