"""A server whose `default` user is disabled, with its own HTTP process."""

from collections.abc import Iterator

import httpx
import pytest

from tests.harness.http_server import status_at
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

ADMIN = ("admin", "secret")


def run(http: httpx.Client, *argv: object) -> object:
    """Run a command as the administrator."""
    return http.post("/command", json=argv, auth=ADMIN).json()["result"]


@pytest.fixture(scope="package")
def locked_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    directory, port = tmp_path_factory.mktemp("locked"), listening_port()
    users = directory / "users.acl"
    users.write_text("user default off -@all\nuser admin on >secret ~* &* +@all\n")
    with ServerProcess(
        directory / "data", "--http-port", str(port), "--aclfile", str(users)
    ) as node:
        wait_until(lambda: status_at(port, "/health/ready") == 200, node.log.read_text)
        yield port
        assert "Traceback" not in node.log.read_text()


@pytest.fixture
def locked(locked_port: int) -> Iterator[httpx.Client]:
    """An HTTP client of that server, without credentials."""
    address = f"http://127.0.0.1:{locked_port}"
    with httpx.Client(base_url=address, timeout=WAIT_TIMEOUT_SECONDS, verify=False) as client:
        yield client
