"""Whether replicated mode answers as a cluster changes only on request."""

import asyncio
import json

import pytest
from redis.exceptions import RedisClusterException

from respkv import Cluster, connect, connect_async
from respkv.base.semantics import SEMANTICS
from respkv.data.log.files import replace_file
from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.client import InlineClient
from tests.harness.dev_cluster import respkv
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until

QUESTIONS = "CLUSTER INFO", "CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER MYID", "CLUSTER KEYSLOT a"


def is_taken_for_a_cluster(server) -> bool:
    with InlineClient(server) as client:
        (is_refused,) = {"support disabled" in str(each) for each in client.pipeline(*QUESTIONS)}
    return not is_refused


def restart_at(cluster, began_with: int, semantics: int) -> None:
    """Restart the nodes with the cluster files of an earlier release."""
    for node in cluster.nodes:
        node.kill()
        fields = json.loads(node.membership_file())
        initial = json.loads(fields["genesis"]) | {"semantics": began_with}
        del initial["defaults"]
        fields |= {"genesis": json.dumps(initial), "semantics": semantics}
        del fields["used_6"]
        replace_file(node.machine.disk, DIRECTORY, "cluster", json.dumps(fields).encode())
    cluster.start(*cluster.nodes)


@pytest.mark.slow
@pytest.mark.parametrize(("began_with", "semantics"), [(5, 5), (5, 6), (6, 6)])
def test_an_upgrade_keeps_the_answers(began_with: int, semantics: int) -> None:
    with SimulatedReplicatedCluster() as cluster:
        restart_at(cluster, began_with, semantics)
        expected = {semantics == 6}
        assert set(map(is_taken_for_a_cluster, cluster.nodes)) == expected
        machine = cluster.nodes[0].machine
        machine.handle(lambda: machine.member.gossip.version_gate.learn(SEMANTICS))
        cluster.advance(1)
        for node in cluster.nodes:
            node.kill()
        cluster.start(*cluster.nodes)
        add_node(cluster)
        assert {node.machine.member.view.semantics > 6 for node in cluster.nodes} == {True}
        assert set(map(is_taken_for_a_cluster, cluster.nodes)) == expected


def reported(cluster) -> set[tuple[bool, bytes]]:
    return {(is_taken_for_a_cluster(node), node.call("ROLE")[0]) for node in cluster.nodes}


def restart_with(cluster, options: dict[str, str]) -> None:
    for node in cluster.nodes:
        node.kill()
        node.machine.options = node.machine.options | options
    cluster.start(*cluster.nodes)


def add_node(cluster) -> None:
    joined = cluster.start_joining_node()
    cluster.advance(2)
    cluster.nodes[0].call("RESPKV.MEMBERS", "ADD", joined)
    wait_until(lambda: cluster.nodes[-1].machine.booted)
    cluster.advance(2)


@pytest.mark.slow
def test_a_new_deployment_looks_standalone_and_names_the_option_for_cluster_clients() -> None:
    with SimulatedReplicatedCluster() as cluster:
        add_node(cluster)
        assert reported(cluster) == {(False, b"master")}
        node = cluster.followers()[0]
        assert str(node.call("CLUSTER", "INFO")) == "ERR This instance has cluster support disabled"
        for question, value in ("SLOTS", "slots"), ("NODES", "nodes"):
            advice = f"CONFIG SET report-cluster {value}"
            assert str(node.call("CLUSTER", question)).endswith(advice)
            assert node.call(*advice.split()) == b"OK"
            assert not isinstance(node.call("CLUSTER", question), Exception)


@pytest.mark.system
def test_a_later_sentinel_port_shows_the_actual_roles_unless_the_role_was_set(tmp_path) -> None:
    def roles() -> list[bytes]:
        return sorted(node.call("ROLE")[0] for node in cluster.nodes)

    with LocalReplicated(tmp_path) as cluster:
        assert roles() == [b"master"] * 3
        node = cluster.followers()[0]
        node.stop()
        node.options += ("--sentinel-port", str(listening_port()))
        cluster.start(node)
        assert roles() == [b"master", b"slave", b"slave"]
        node.call("CONFIG", "SET", "report-role", "master")
        assert roles() == [b"master"] * 3


@pytest.mark.slow
def test_initial_options_change_neither_an_existing_deployment_nor_its_new_node() -> None:
    options = "--initial-report-cluster", "auto", "--initial-report-role", "actual"
    with SimulatedReplicatedCluster(*options) as cluster:
        restart_with(cluster, {"initial-report-cluster": "no", "initial-report-role": "auto"})
        add_node(cluster)
        assert reported(cluster) == {(True, b"master"), (True, b"slave")}
        assert cluster.nodes[-1].call("ROLE")[0] == b"slave"


@pytest.mark.system
def test_a_grown_server_answers_as_a_plain_one_until_the_option_is_set(tmp_path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        port = "--port", str(server.port)
        assert respkv("cluster", "grow", *port).returncode == 0
        assert not is_taken_for_a_cluster(server)
        server.stop()
        server.start()
        assert not is_taken_for_a_cluster(server)
        advice = "CONFIG SET report-cluster slots"
        assert server.ask(b"CONFIG GET report-role").endswith(b"auto\r\n")
        assert advice in respkv("cluster", "shard", "--dry-run", *port).stdout
        assert server.ask(advice.encode()) == b"+OK\r\n"
        assert is_taken_for_a_cluster(server)


@pytest.mark.system
def test_our_cluster_client_names_the_option_that_it_needs():
    with Cluster(replicated=True) as cluster:
        with pytest.raises(RedisClusterException, match="CONFIG SET report-cluster slots"):
            connect(cluster.url, cluster=True)
        with pytest.raises(RedisClusterException, match="CONFIG SET report-cluster slots"):
            asyncio.run(connect_async(cluster.url, cluster=True))
