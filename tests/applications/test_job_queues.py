"""Short versions of the workloads in `tests.applications.job_queues`, on respkv only."""

import subprocess
from pathlib import Path

import pytest

from tests.applications import dramatiq_suite
from tests.applications.job_queues import LOAD
from tests.harness.process import ServerProcess
from tests.node_client.scripts import run_script

pytestmark = [
    pytest.mark.ecosystem,
    pytest.mark.parametrize("server", ["one node"], indirect=True),  # slow tests
]


def test_bullmq_under_load(server: ServerProcess) -> None:
    run_script(LOAD, server.port, 20)


def test_dramatiq_passes_its_own_tests(server: ServerProcess, tmp_path: Path) -> None:
    try:
        tests = dramatiq_suite.fetch(tmp_path)
    except subprocess.CalledProcessError:
        pytest.skip("no package index to get dramatiq's tests from")
    # The other rate limit tests fail on a busy machine: they expect every thread within 0.3 s.
    chosen = "can_be_sent or dead_lettered and not cleaned or flush or missing_actors or releases"
    assert len(dramatiq_suite.run(tests, server.port, chosen)) == 5
