"""HTTP processes in front of a standalone server and of a three-node cluster."""

from collections.abc import Iterator

import httpx
import pytest

from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until


@pytest.fixture(scope="package")
def http_standalone(shared_server: ServerProcess) -> Iterator[HttpServer]:
    with HttpServer(shared_server.port) as process:
        yield process


@pytest.fixture(scope="package")
def http_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HttpServer]:
    directory = tmp_path_factory.mktemp("http-local_cluster")
    with (
        LocalCluster(directory) as local_cluster,
        HttpServer(local_cluster.nodes[0].port) as process,
    ):
        yield process
        assert local_cluster.errors_logged() == []


@pytest.fixture(params=["http_standalone", "http_cluster"])
def served(request: pytest.FixtureRequest) -> HttpServer:
    """The HTTP process of an empty standalone server, then of an empty cluster."""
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
    """An HTTP client of `served`."""
    with served.client() as client:
        yield client
