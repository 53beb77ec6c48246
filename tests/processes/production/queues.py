"""The producers and workers of a job queue, as processes."""

import re
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.harness.local_cluster import LocalNode
from tests.harness.process import Process

RATE = 8  # jobs a second, of each producer
JOB_BYTES = 10_000
PROGRAMS = {
    "BullMQ": ("node", str(Path(__file__).with_name("bullmq.mjs"))),
    "Celery": (sys.executable, "-m", "tests.processes.production.celery_jobs"),
}


class JobQueue:
    """Knows which jobs the producers were told are stored, and which of them have run."""

    def __init__(self, name: str, directory: Path, worker_nodes: Sequence[LocalNode]) -> None:
        self.name = name
        self._directory = directory
        self._worker_nodes = worker_nodes
        self._producers: list[Process] = []
        self._workers: list[Process] = []

    def start_producers(self, nodes: Sequence[LocalNode]) -> None:
        """Start one at each node."""
        for first, node in enumerate(nodes):
            words = (first, len(nodes), RATE, JOB_BYTES)
            self._producers.append(self._spawn(f"producer{first}", node, *words))

    def start_workers(self) -> None:
        for number, node in enumerate(self._worker_nodes):
            self._workers.append(self._spawn(f"worker{number}", node, "work"))

    def stop_producers(self) -> None:
        _stop(self._producers)

    def stop_workers(self) -> None:
        _stop(self._workers)
        self._workers.clear()

    def close(self) -> None:
        for process in self._producers + self._workers:
            process.close()

    def accepted(self) -> set[int]:
        logs = "".join([producer.log_text() for producer in self._producers])
        return set(map(int, re.findall(r"^accepted (\d+)\n", logs, re.MULTILINE)))

    def outstanding(self, node: LocalNode) -> set[int]:
        """Return the accepted jobs that have not run."""
        accepted = self.accepted()
        bits = node.call("GET", f"done:{self.name}") or b""
        assert isinstance(bits, bytes), bits
        bits = bits.ljust(max(accepted, default=0) // 8 + 1, b"\0")
        return {number for number in accepted if not bits[number // 8] & 0x80 >> number % 8}

    def _spawn(self, role: str, node: LocalNode, *words: object) -> Process:
        command = [*PROGRAMS[self.name], f"redis://127.0.0.1:{node.port}", *map(str, words)]
        return Process(self._directory / f"{self.name}-{role}.log").spawn(command)


def _stop(processes: list[Process]) -> None:
    for process in processes:
        assert process.is_running, f"{process.log.name}:\n{process.log_text()[-4000:]}"
        process.close()
