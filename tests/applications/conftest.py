"""Servers and redis-py clients for the standalone, replicated and cluster modes."""

import contextlib
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import redis
import redis.asyncio
from redis.asyncio.cluster import RedisCluster as AsyncRedisCluster

from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.replication.cluster.conftest import local_cluster, shared_local_cluster

__all__ = ["local_cluster", "shared_local_cluster"]


@pytest.fixture(scope="session")
def local_replicated(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalReplicated]:
    """Three nodes in replicated mode."""
    options = ("--cluster-hold-ms", "60000")  # a busy machine can cause an election at any time
    with LocalReplicated(tmp_path_factory.mktemp("replicated"), *options) as three:
        yield three
        assert three.errors_logged() == []


@pytest.fixture(scope="session")
def arq_path(tmp_path_factory: pytest.TempPathFactory) -> str:
    """A PYTHONPATH with ARQ, which requires an older redis-py than the other programs."""
    packages = str(tmp_path_factory.mktemp("arq"))
    install = [sys.executable, "-m", "pip", "install", "-q", "--target", packages, "arq==0.28.0"]
    if subprocess.run(install, timeout=WAIT_TIMEOUT_SECONDS, check=False).returncode:
        pytest.skip("no package index to get ARQ from")
    return os.pathsep.join([packages, str(Path.cwd())])


@pytest.fixture(params=["one node", "a follower"])
def server(request: pytest.FixtureRequest) -> ServerProcess:
    """An empty standalone server, or a follower of an empty replicated deployment."""
    return empty_server(request, request.param)


def empty_server(request: pytest.FixtureRequest, kind: str) -> ServerProcess:
    """Flush and return a follower or the standalone server, depending on `kind`."""
    if kind == "a follower":
        found: ServerProcess = request.getfixturevalue("local_replicated").followers()[0]
    else:
        found = request.getfixturevalue("shared_server")
    assert found.ask(b"FLUSHALL") == b"+OK\r\n"
    return found


@pytest.fixture(params=["one node, RESP2", "one node, RESP3", "a follower", "three nodes"])
def client(request: pytest.FixtureRequest) -> Iterator[redis.Redis | redis.RedisCluster]:
    """A redis-py client or cluster client, connected to an empty database."""
    client: redis.Redis | redis.RedisCluster
    if request.param == "three nodes":
        nodes = request.getfixturevalue("local_cluster").nodes
        client = redis.RedisCluster(port=nodes[0].port, host="127.0.0.1", decode_responses=True)
    else:
        server = empty_server(request, request.param)
        protocol = 3 if request.param.endswith("RESP3") else 2
        client = redis.Redis(port=server.port, protocol=protocol, decode_responses=True)
    with contextlib.closing(client):
        yield client


@pytest.fixture(params=["one node", "a follower", "three nodes"])
async def async_client(
    request: pytest.FixtureRequest,
) -> AsyncIterator[redis.asyncio.Redis | AsyncRedisCluster]:
    """An asyncio redis-py client or cluster client, connected to an empty database."""
    client: redis.asyncio.Redis | AsyncRedisCluster
    if request.param == "three nodes":
        nodes = request.getfixturevalue("local_cluster").nodes
        client = AsyncRedisCluster(host="127.0.0.1", port=nodes[0].port, decode_responses=True)
    else:
        port = empty_server(request, request.param).port
        client = redis.asyncio.Redis(port=port, decode_responses=True)
    async with client:
        yield client
