"""An HTTP process for one node, and one for three."""

from collections.abc import Iterator

import httpx
import pytest

from tests.conftest import ServerProcess
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import Trio
from tests.harness.wait import wait_until


@pytest.fixture(scope="session")
def http_of_one(shared_server: ServerProcess) -> Iterator[HttpServer]:
    with HttpServer(shared_server.port) as process:
        yield process


@pytest.fixture(scope="session")
def http_of_three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HttpServer]:
    directory = tmp_path_factory.mktemp("http-trio")
    with Trio(directory) as trio, HttpServer(trio.nodes[0].port) as process:
        yield process
        assert trio.faults_logged() == []


@pytest.fixture(params=["http_of_one", "http_of_three"])
def served(request: pytest.FixtureRequest) -> HttpServer:
    """One node, then three nodes, without keys."""
    process: HttpServer = request.getfixturevalue(request.param)

    def is_empty() -> bool:
        results = [
            httpx.post(f"{process.address}/command", json=[name], timeout=30).json().get("result")
            for name in ("FLUSHALL", "DBSIZE")
        ]
        return results == ["OK", 0]

    wait_until(is_empty)
    return process


@pytest.fixture
def http(served: HttpServer) -> Iterator[httpx.Client]:
    """A client of either."""
    with served.client() as client:
        yield client
