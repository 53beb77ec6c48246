"""The libraries that need JSON and search, on a standalone server, on a follower and in a cluster."""

from pathlib import Path

import pytest

from tests.applications.conftest import empty_server
from tests.applications.search.packages import run_program
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.node_client.scripts import run_script

pytestmark = pytest.mark.ecosystem


@pytest.mark.parametrize(
    "library",
    ["langgraph", "redisvl", "langchain", "llama_index", "mem0", "haystack", "agent_framework"],
)
def test_a_library_finds_what_it_stored(request, tmp_path, library):
    """One process checks both servers, because importing the library takes most of the time."""
    servers = [empty_server(request, kind) for kind in ("one node", "a follower")]
    if library == "haystack":  # GLIDE connects only to a master
        assert servers[1].ask(b"CONFIG SET report-role master") == b"+OK\r\n"
        request.addfinalizer(lambda: servers[1].ask(b"CONFIG SET report-role actual"))
    urls = [f"redis://127.0.0.1:{server.port}" for server in servers]
    assert run_program(f"use_{library}", *urls, MEM0_DIR=str(tmp_path)).returncode == 0


@pytest.mark.parametrize("library", ["langgraph", "redisvl"])
@pytest.mark.parametrize("victim", ["default", "other"])
def test_a_cluster_client_searches_through_the_kill_of_a_leader(tmp_path, library, victim):
    with LocalCluster(tmp_path, default_timeout=True) as cluster:
        nodes = [f"{node.port}:{node.process.pid}" for node in cluster.nodes]
        assert run_program(f"use_{library}_cluster", victim, *nodes).returncode == 0
        assert len(cluster.running()) == 2
        assert cluster.errors_logged() == []


def test_redis_om_finds_what_it_stored(server: ServerProcess) -> None:
    """Redis OM reads its URL on import, so each server needs a process."""
    url = f"redis://127.0.0.1:{server.port}"
    assert run_program("use_redis_om", REDIS_OM_URL=url).returncode == 0


@pytest.mark.parametrize("library", ["redis_om", "langchain"])
def test_a_library_for_node_finds_what_it_stored(server, library):
    script = Path(__file__).with_name("node") / f"{library}.mjs"
    run_script(script, f"redis://127.0.0.1:{server.port}")
