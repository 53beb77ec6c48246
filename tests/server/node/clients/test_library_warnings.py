"""The log and `respkv cluster check` name the option that a client library needs."""

import json

import pytest
from redis import Redis

from respkv.server.node.clients import library_warnings
from respkv.tools.admin.health import client_warnings
from tests.harness.dev_cluster import respkv
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until


def connect(node, library: str, name: str = "") -> Redis:
    client = node.redis(single_connection_client=True)
    client.client_setname(name)
    client.execute_command("CLIENT", "SETINFO", "LIB-NAME", library)
    return client


def warnings_of(cluster) -> list[dict[str, str]]:
    cluster.advance(5)
    return client_warnings([node.info("respkv") for node in cluster.nodes])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("library", "question", "value"), [("rueidis", "SLOTS", "no"), ("valkey", "SHARDS", "slots")]
)
def test_a_go_client_with_a_slot_map_is_reported_after_it_has_crashed(library, question, value):
    with SimulatedReplicatedCluster("--report-cluster", "auto") as cluster:
        node = cluster.nodes[0]
        single, other = connect(node, library), connect(node, "valkey-py")
        other.execute_command("CLUSTER", question)
        assert warnings_of(cluster) == []
        for number in range(2):
            client = connect(node, library, f"{number},a=%s" + "x" * 5000)
            client.execute_command("CLUSTER", question)
            client.connection.disconnect()
            (warning,) = warnings_of(cluster)
        assert f"{library} client named 1%2Ca%3D%25sx" in warning["what"]
        assert len(warning["what"]) < 400
        assert "client_warning_cluster" in single.info("respkv")
        advice = f"CONFIG SET report-cluster {value}"
        assert advice in warning["do"]
        assert node.log_text().count(advice) == 1
        node.call(*advice.split())
        assert warnings_of(cluster) == []


@pytest.mark.slow
def test_dotnet_is_reported_only_if_it_lacks_a_node(monkeypatch) -> None:
    monkeypatch.setattr(library_warnings, "KEEP_MS", 8_000)
    with SimulatedReplicatedCluster("--report-role", "actual") as cluster:
        leader, advice = cluster.leader(), "CONFIG SET report-role master"
        clients = [connect(node, "SE.Redis", "all") for node in cluster.nodes]
        assert warnings_of(cluster) == []
        assert advice not in leader.log_text()
        clients.append(connect(leader, "SE.Redis-DC", "one"))
        (warning,) = warnings_of(cluster)
        assert "named one" in warning["what"]
        assert advice in warning["do"]
        assert advice in leader.log_text()
        leader.call(*advice.split())
        assert warnings_of(cluster) == []
        leader.call("CONFIG", "SET", "report-role", "actual")
        assert warnings_of(cluster) == [warning]
        clients += [connect(node, "SE.Redis-DC", "one") for node in cluster.followers()]
        assert warnings_of(cluster) == []
        connect(cluster.followers()[0], "SE.Redis", "crashed").connection.disconnect()
        assert len(warnings_of(cluster)) == 1
        cluster.advance(2)
        assert warnings_of(cluster) == []


def test_cluster_mode_suits_these_libraries() -> None:
    with SimulatedCluster() as cluster:
        for library in ("rueidis", "SE.Redis"):
            connect(cluster.nodes[0], library).execute_command("CLUSTER", "SLOTS")
        assert warnings_of(cluster) == []


@pytest.mark.system
def test_check_warns_of_sentinel_with_hidden_roles_and_succeeds(tmp_path) -> None:
    sentinel_port = listening_port()
    options = "--sentinel-port", str(sentinel_port), "--initial-report-role", "master"
    server = ServerProcess(tmp_path / "data", *options, "--cluster-replication-factor", "1")
    port = server.port
    server.variables = {"RESPKV_CLUSTER_PEERS": f"127.0.0.1:{port}"}
    check, advice = ("cluster", "check", "--port", str(port)), "CONFIG SET report-role actual"
    with (
        server,
        Redis("127.0.0.1", sentinel_port) as sentinel,
        Redis("127.0.0.1", port) as client,
    ):
        sentinel.sentinel_masters()
        client.execute_command("CLIENT", "SETINFO", "lib-name", "SE.Redis")
        wait_until(lambda: advice in server.log_text())
        done = respkv(*check)
        assert done.returncode == 0
        assert "warning: the SE.Redis client at 127.0.0.1" in done.stdout
        report = json.loads(respkv(*check, "--json").stdout)
        assert (report["ok"], report["problems"]) == (True, [])
        assert advice in report["warnings"][0]["do"]
        client.execute_command(*advice.split())
        assert json.loads(respkv(*check, "--json").stdout)["warnings"] == []
