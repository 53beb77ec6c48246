"""Unmodified node-redis and ioredis, against a standalone server and a cluster."""

import subprocess
from pathlib import Path

import pytest

from tests.harness.certificates import Authority
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.node_client.scripts import HERE, run_script
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.ecosystem


@pytest.mark.parametrize("resp", [2, 3])
def test_typical_commands_through_node_redis(server: ServerProcess, resp: int) -> None:
    run_client("client.mjs", server.port, resp)


@pytest.mark.parametrize("resp", [2, 3])
def test_typical_commands_through_node_redis_cluster(tmp_path: Path, resp: int) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        run_client("cluster.mjs", local_cluster.nodes[0].port, resp)
        assert local_cluster.errors_logged() == []


def test_typical_commands_through_ioredis_cluster(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        run_client("ioredis_cluster.mjs", local_cluster.nodes[0].port)
        assert local_cluster.errors_logged() == []


def test_ioredis_connects_over_tls_as_an_acl_user(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    own, user = authority.issue("server"), ("--user", "app on >pw ~app:* +@all")
    with TlsServer(tmp_path / "data", *user, authority=authority, own=own) as server:
        run_client("ioredis_tls.mjs", server.tls_port, authority.cert, *server.client)


def test_messages_through_ioredis(server: ServerProcess) -> None:
    run_client("ioredis_pubsub.mjs", "server", server.port)


def test_messages_through_ioredis_cluster(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        run_client("ioredis_pubsub.mjs", "cluster", local_cluster.nodes[0].port)
        assert local_cluster.errors_logged() == []


@pytest.mark.parametrize("client", ["ioredis", "node-redis"])
def test_cluster_clients_follow_leadership_transfers_and_survive_a_failover(
    tmp_path: Path, client: str
) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        doomed, *others = local_cluster.nodes
        command = ["node", str(HERE / "failover.mjs"), client, str(others[0].port)]
        with subprocess.Popen(
            [*command, str(doomed.process.pid)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        ) as run:  # fmt: skip
            try:
                assert run.stdout is not None
                assert run.stdout.readline() == b"written\n", run.communicate()
                for node in others:
                    wait_until(lambda node=node: node.call("CLUSTER", "FAILOVER") == b"OK")
                local_cluster.wait_ready()
                output = run.communicate(b"moved\n", timeout=60)
            finally:
                run.kill()
        assert run.returncode == 0, output
        assert doomed.process.wait(WAIT_TIMEOUT_SECONDS) != 0
        assert local_cluster.errors_logged() == []


def run_client(name: str, *arguments: int | str) -> None:
    run_script(HERE / name, *arguments)
