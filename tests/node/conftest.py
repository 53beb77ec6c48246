"""The pair of servers on which the node's commands are compared."""

from collections.abc import Iterator

import pytest

from tests.commands.reference import Reference
from tests.harness.client import BytesClient
from tests.harness.process import ServerProcess
from tests.node.sessions import Sockets


@pytest.fixture(scope="module")
def sockets(tmp_path_factory: pytest.TempPathFactory, redis_programs: None) -> Iterator[Sockets]:
    """The Unix sockets of redis-server and respkv."""
    directory = tmp_path_factory.mktemp("pair")
    reference = Reference(directory)
    with ServerProcess(directory / "data", "--unixsocket", str(directory / "ours.sock")):
        paths = directory / "redis.sock", directory / "ours.sock"
        # Raise the client ids, so that they differ from other numbers in replies
        for path in 20 * paths:
            BytesClient(path).close()
        yield paths
    reference.close()
