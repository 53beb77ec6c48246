"""The pair of servers on which the node's commands are compared."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.data.commands.reference import REDIS_8, Reference
from tests.harness.client import BytesClient
from tests.harness.process import ServerProcess
from tests.server.node.sessions import Sockets
from tests.tiers.through_proxy import proxied


@pytest.fixture(scope="module")
def sockets(
    tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config, redis_programs: None
) -> Iterator[Sockets]:
    """The Unix sockets of valkey-server and respkv, or for respkv the port of its proxy."""
    directory = tmp_path_factory.mktemp("pair")
    reference = Reference(directory)
    with (
        ServerProcess(directory / "data", "--unixsocket", str(directory / "ours.sock")) as server,
        proxied(pytestconfig, directory, [server.port]) as port,
    ):
        # Raise the client ids, so that they differ from other numbers in replies
        for name in 20 * ("redis.sock", "ours.sock"):
            BytesClient(directory / name).close()
        yield directory / "redis.sock", port or directory / "ours.sock"
    reference.close()


@pytest.fixture(scope="module")
def redis_socket(tmp_path_factory: pytest.TempPathFactory, redis_programs: None) -> Iterator[Path]:
    """The Unix socket of redis-server, the second reference."""
    directory = tmp_path_factory.mktemp("redis")
    with closing(Reference(directory, kind=REDIS_8)):
        for _ in range(20):
            BytesClient(directory / "redis.sock").close()
        yield directory / "redis.sock"
