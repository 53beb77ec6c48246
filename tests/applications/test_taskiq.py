"""Unmodified taskiq with list and stream brokers, result backends and a worker process."""

import asyncio
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from taskiq import AsyncBroker, TaskiqError

from tests.applications.programs.taskiq_tasks import broker_of
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.ecosystem


@contextmanager
def worker(kind: str, url: str, tmp_path: Path) -> Iterator[None]:
    """Run a worker process; tasks stay queued until it has started."""
    command = [sys.executable, "-m", "taskiq", "worker", "--workers", "1"]
    command += ["--shutdown-timeout", "1", "tests.applications.programs.taskiq_tasks:broker"]
    variables = {**os.environ, "RESPKV_TEST_BROKER": kind, "RESPKV_TEST_URL": url}
    child = Process(tmp_path / f"{kind}.log").spawn(command, env=variables, start_new_session=True)
    try:
        yield
    finally:
        child.kill_group()


async def exercise(broker: AsyncBroker) -> None:
    """Run the tasks and check their results."""
    add, lucky, fails = (broker.find_task(n) for n in ("add", "third_time_lucky", "fails"))
    assert add
    assert lucky
    assert fails
    sent = [await add.kiq(n, 1) for n in range(20)]
    results = await asyncio.gather(*(task.wait_result(0.02, WAIT_TIMEOUT_SECONDS) for task in sent))
    assert [result.return_value for result in results] == list(range(1, 21))
    assert (await (await lucky.kiq()).wait_result(0.02, WAIT_TIMEOUT_SECONDS)).return_value == 3
    failed = await (await fails.kiq()).wait_result(0.02, WAIT_TIMEOUT_SECONDS)
    assert failed.is_err
    assert "this task fails" in str(failed.error)


@pytest.mark.parametrize("kind", ["list", "stream"])
async def test_tasks_results_and_retries_without_cluster_mode(
    server: ServerProcess, tmp_path: Path, kind: str
) -> None:
    url = f"redis://127.0.0.1:{server.port}"
    broker = broker_of(kind, url)
    with worker(kind, url, tmp_path):
        await broker.startup()
        try:
            await exercise(broker)
        finally:
            await broker.shutdown()


async def test_tasks_of_a_cluster_while_the_leader_of_the_queues_is_killed(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster, ExitStack() as workers:
        doomed = local_cluster.leader_of(b"{taskiq}")
        other = next(node for node in local_cluster.nodes if node is not doomed)
        url = f"redis://127.0.0.1:{other.port}"
        kinds = ["cluster list", "cluster stream"]
        brokers = [broker_of(kind, url) for kind in kinds]
        for kind, broker in zip(kinds, brokers, strict=True):
            await broker.startup()
            workers.enter_context(worker(kind, url, tmp_path))
        try:
            await asyncio.gather(*map(exercise, brokers))
            doomed.kill_nowait()
            numbers = range(20)
            await asyncio.gather(*(sum_of(b, n, 1000) for b in brokers for n in numbers))
        finally:
            for broker in brokers:
                await broker.shutdown()
        doomed.process.wait()
        assert local_cluster.errors_logged() == []


async def sum_of(broker: AsyncBroker, x: int, y: int) -> None:
    """Run an `add` task, and resend it if its outcome is unknown."""
    add = broker.find_task("add")
    assert add
    async with asyncio.timeout(2 * WAIT_TIMEOUT_SECONDS):
        while True:
            try:
                task = await add.kiq(x, y)
                result = await task.wait_result(0.02, 3)
            except TaskiqError:  # also wraps redis-py's exceptions
                continue
            assert result.return_value == x + y
            return
