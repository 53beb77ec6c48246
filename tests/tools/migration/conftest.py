"""Servers for the migration tests. Each test gets them empty."""

from contextlib import ExitStack
from itertools import count

import pytest

from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.tools.backup.deployment import Deployment
from tests.tools.migration.sources import REDIS_7, Source


@pytest.fixture(scope="package")
def target_server(tmp_path_factory):
    directory = tmp_path_factory.mktemp("target") / "data"
    with ServerProcess(directory, "--enable-debug-command", "yes") as server:
        yield server


@pytest.fixture(scope="package")
def cluster_nodes(tmp_path_factory):
    with LocalCluster(tmp_path_factory.mktemp("cluster"), "--cluster-partitions", "4") as nodes:
        yield nodes


@pytest.fixture
def target(target_server):
    """A standalone respkv."""
    deployment = Deployment(target_server)
    deployment.call("CONFIG", "SET", "maxmemory", "0", "maxmemory-policy", "noeviction")
    deployment.clear()
    return deployment


@pytest.fixture
def cluster(cluster_nodes):
    """Three nodes in cluster mode, with four partitions."""
    deployment = Deployment(*cluster_nodes.nodes)
    deployment.clear()
    return deployment


@pytest.fixture
def start(redis_programs, tmp_path):
    """A function that starts Redis or Valkey: `start(kind, *options)`."""
    numbers = count()
    with ExitStack() as servers:
        yield lambda kind, *options: servers.enter_context(
            Source(kind, tmp_path / f"source-{next(numbers)}", *map(str, options))
        )


@pytest.fixture
def source(start):
    """A redis-server 7.0."""
    return start(REDIS_7)
