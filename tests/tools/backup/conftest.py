"""Deployments that the backup tests share. Each test gets them empty."""

import shutil

import pytest

from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.tools.backup.deployment import Deployment


def _emptied(*servers):
    deployment = Deployment(*servers)
    deployment.clear()
    return deployment


@pytest.fixture(scope="package")
def target_server(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("target") / "data") as server:
        yield server


@pytest.fixture(scope="module")
def cluster_nodes(tmp_path_factory):
    with LocalCluster(tmp_path_factory.mktemp("cluster"), "--cluster-partitions", "4") as nodes:
        yield nodes


@pytest.fixture(scope="module")
def replicated_nodes(tmp_path_factory):
    with LocalReplicated(tmp_path_factory.mktemp("replicated"), default_timeout=True) as nodes:
        yield nodes


@pytest.fixture
def source(tmp_path_factory):
    """A new standalone server. A shared one would truncate its log to free other tests' data."""
    with ServerProcess(tmp_path_factory.mktemp("source") / "data") as server:
        deployment = _emptied(server)
        deployment.call("SAVE")
        yield deployment
    shutil.rmtree(server.directory)


@pytest.fixture
def target(target_server):
    """Another standalone server."""
    return _emptied(target_server)


@pytest.fixture
def cluster(cluster_nodes):
    """Three nodes in cluster mode, with four partitions."""
    return _emptied(*cluster_nodes.nodes)


@pytest.fixture
def replicated(replicated_nodes):
    """Three nodes in replicated mode."""
    return _emptied(*replicated_nodes.nodes)


@pytest.fixture
def url(tmp_path):
    """A directory for a backup, which does not exist yet."""
    return tmp_path / "backup"
