"""Job queues that rely on WATCH, beside a client that keeps writing other keys."""

import contextlib
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
import redis
import rq
from rq.job import JobStatus

from tests.harness.process import ServerProcess

pytestmark = pytest.mark.ecosystem

JOBS = 1_000
DEPENDENCIES = 400
UNFINISHED = 20  # of them
SECONDS_MAX = 120  # for one program
OTHER_KEYS = 10_000
KEYS_PER_WRITE = 100


@contextlib.contextmanager
def busy_writer(server: ServerProcess) -> Iterator[None]:
    """Write other keys without a pause, until the end of the block."""
    is_done = threading.Event()

    def write() -> None:
        with redis.Redis(port=server.port) as writer:
            for first in count(0, KEYS_PER_WRITE):
                numbers = range(first, first + KEYS_PER_WRITE)
                writer.mset({f"page:{number % OTHER_KEYS}": number for number in numbers})
                if is_done.is_set():
                    return

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            is_done.set()
        writing.result()


def run_module(*arguments: str, **environment: str) -> None:
    command = [sys.executable, "-m", *arguments]
    subprocess.run(command, env=os.environ | environment, check=True, timeout=SECONDS_MAX)


def test_arq_queues_every_job_of_ten_producers(arq_path: str, server: ServerProcess) -> None:
    """ARQ takes an aborted transaction for a duplicate, and drops the job without an error."""
    url = f"redis://127.0.0.1:{server.port}/0"
    with busy_writer(server):
        program, texts = "tests.applications.programs.arq_jobs", map(str, range(JOBS))
        run_module(program, url, *texts, PYTHONPATH=arq_path, PRODUCERS="10")
    assert server.ask(b"ZCARD arq:queue") == b":%d\r\n" % JOBS


def test_rq_runs_a_job_after_its_many_dependencies(server: ServerProcess) -> None:
    """RQ watches all dependencies whenever one of them ends, and retries until EXEC succeeds.

    That is quadratic, so most of them are marked as finished before the dependent job is enqueued.
    """
    url = f"redis://127.0.0.1:{server.port}/0"
    worker = "rq.cli", "worker", "--url", url, "--burst", "--quiet", "-w", "rq.SimpleWorker"
    with redis.Redis(port=server.port) as client:
        queue = rq.Queue(connection=client)
        parts = queue.enqueue_many([queue.prepare_data(abs, (at,)) for at in range(DEPENDENCIES)])
        with client.pipeline() as pipeline:
            for part in parts[UNFINISHED:]:
                queue.remove(part, pipeline)
                part.set_status(JobStatus.FINISHED, pipeline)
            pipeline.execute()
        with busy_writer(server):
            last = queue.enqueue(abs, 0, depends_on=parts)
            assert last.get_status() == "deferred"
            run_module(*worker)
        assert last.get_status() == "finished"
        assert queue.finished_job_registry.count == UNFINISHED + 1
