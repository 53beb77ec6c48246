"""Shared pytest setup, and the fixtures of a shared server."""

import gc
import os
import signal
import sys
from collections.abc import Iterator

import pytest
import redis
from hypothesis import HealthCheck, Phase, settings

from tests.harness.fork_server import ForkServers
from tests.harness.process import ServerProcess
from tests.harness.reference_programs import prefer_unpacked, reference_server
from tests.tiers.compiled import import_source

import_source()
pytest_plugins = [
    "pytester",
    "tests.tiers.plugin",
    "tests.tiers.shared_caches",
    "tests.tiers.through_proxy",
    "tests.data.accelerator.fixtures",
]
pytest.register_assert_rewrite("tests.data.commands.comparison")
prefer_unpacked()
# Every run tries the same examples. `--hypothesis-profile search` draws new ones.
settings.register_profile(
    "search", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=False
)
settings.register_profile("fixed", settings.get_profile("search"), derandomize=True, database=None)
settings.register_profile(
    "unshrunk", settings.get_profile("fixed"), phases=[Phase.explicit, Phase.generate]
)
settings.load_profile("fixed")
# Without bytecode a server takes four times as long to start, and tests start hundreds.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
# A shell's background jobs ignore SIGINT, and so would the programs that tests interrupt.
if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
# The same goes for SIGHUP under nohup. A handler also survives the hangup, and is not inherited.
if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)
gc.set_threshold(50_000)  # the default collects constantly while thousands of tests are imported


def pytest_collection_finish() -> None:
    """Exempt the modules and the collected tests from garbage collection."""
    gc.freeze()


def pytest_xdist_auto_num_workers() -> int:
    """Have `-n auto` start one worker for each core that this process may use."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


@pytest.fixture(scope="session", autouse=True)
def fork_servers() -> Iterator[None]:
    """Let `ServerProcess` skip the server's imports."""
    if sys.platform == "linux":
        ServerProcess.fork_servers = ForkServers()
    yield
    if ServerProcess.fork_servers is not None:
        ServerProcess.fork_servers.close()


@pytest.fixture(scope="session")
def redis_programs() -> None:
    """redis-server and its tools are on the PATH. Using this fixture makes a `reference` test."""
    reference_server()


@pytest.fixture(scope="session")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path_factory.mktemp("respkv") / "data") as server:
        yield server


@pytest.fixture
def server(shared_server: ServerProcess) -> Iterator[ServerProcess]:
    """A running server without keys, shared with other tests. Its options are restored."""
    with redis.Redis(port=shared_server.port) as client:
        client.flushall()
        before = client.config_get()
    yield shared_server
    with redis.Redis(port=shared_server.port) as client:
        for name, value in client.config_get().items():
            if value != before[name]:
                client.config_set(name, before[name])
