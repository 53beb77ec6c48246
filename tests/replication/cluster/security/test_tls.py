"""A cluster with TLS on its peer links and its client connections."""

import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.certificates import Authority
from tests.harness.local_cluster import LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import wait_for_log
from tests.replication.cluster.tls import TlsCluster, tls_options


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def local_cluster(
    authority: Authority, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[TlsCluster]:
    with TlsCluster(tmp_path_factory.mktemp("tls") / "local_cluster", authority) as running:
        yield running
        assert running.errors_logged() == []


def accepts_plain_links(node: LocalNode) -> bool:
    """Send a plaintext frame to the peer port; return False if the node demands TLS."""
    with socket.create_connection(("127.0.0.1", node.bus_port), 30) as connection:
        connection.sendall(b"rK" + bytes(20))
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(4096):
            pass
    return "the peer connected without TLS" not in node.log_text()


@pytest.mark.system
def test_a_cluster_client_reaches_every_node_over_tls(local_cluster: TlsCluster) -> None:
    with local_cluster.connect(local_cluster.nodes[0]) as client:
        for number in range(100):
            assert client.set(f"key:{number}", number)
        assert [client.get(f"key:{number}") for number in range(100)] == list(map(str, range(100)))
        assert {node.port for node in client.get_nodes()} == set(local_cluster.tls_ports.values())


@pytest.mark.reference
def test_plain_and_tls_clients_are_given_matching_ports(local_cluster: TlsCluster) -> None:
    node = local_cluster.nodes[0]
    for port, options, ports in (
        (node.port, (), list(local_cluster.tls_ports)),
        (
            local_cluster.tls_ports[node.port],
            local_cluster.files,
            list(local_cluster.tls_ports.values()),
        ),
    ):

        def ask(*words: str, target_port: int = port, tls: tuple[str, ...] = options) -> str:
            command = ["redis-cli", "-p", str(target_port), *tls, *words]
            return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout

        elsewhere = local_cluster.key_led_by(local_cluster.nodes[1])
        assert ask("GET", elsewhere.decode()).strip().endswith(f"127.0.0.1:{ports[1]}")
        announced = re.findall(r"127\.0\.0\.1\n(\d+)", ask("CLUSTER", "SLOTS"))
        assert set(map(int, announced)) == set(ports)
        nodes = ask("CLUSTER", "NODES")
        assert all(f"127.0.0.1:{port}@" in nodes for port in ports)
        shards = ask("CLUSTER", "SHARDS").split()
        assert shards[shards.index("port") + 1] in map(str, local_cluster.tls_ports)
        assert shards[shards.index("tls-port") + 1] in map(str, local_cluster.tls_ports.values())


@pytest.mark.system
def test_a_link_without_tls_is_refused(local_cluster: TlsCluster) -> None:
    assert not accepts_plain_links(local_cluster.nodes[0])


@pytest.mark.system
def test_a_node_with_a_certificate_from_another_ca_is_refused(
    local_cluster: TlsCluster, tmp_path: Path
) -> None:
    node = local_cluster.nodes[2]
    original_options = node.options
    node.stop()
    stranger = Authority(tmp_path, "stranger")
    node.options = (*original_options, *tls_options(stranger, stranger.issue("node")))
    node.launch()
    wait_until(lambda: "TLS: certificate verify failed" in local_cluster.nodes[0].log_text())
    assert local_cluster.at_leader(b"SET", b"still", b"written") == b"OK"
    node.stop()
    node.options = original_options
    local_cluster.start(node)


@pytest.mark.system
def test_a_killed_leader_is_replaced(local_cluster: TlsCluster) -> None:
    leader = local_cluster.nodes[1]
    key = local_cluster.key_led_by(leader)
    assert local_cluster.at_leader(b"SET", key, b"1") == b"OK"
    leader.kill()
    assert local_cluster.at_leader(b"INCR", key) == 2
    local_cluster.start(leader)


@pytest.mark.system
def test_a_node_joins_and_another_one_leaves(authority: Authority, tmp_path: Path) -> None:
    with TlsCluster(tmp_path / "local_cluster", authority) as local_cluster:
        first, second, _ = local_cluster.nodes
        new_node = LocalNode(
            tmp_path / "new", "--cluster-join", f"127.0.0.1:{local_cluster.tls_ports[first.port]}"
        )
        local_cluster.enable_tls(new_node)
        local_cluster.nodes.append(new_node)
        new_node.launch()
        wait_for_log(new_node, "respkv cluster add")

        def cluster_cli(*words: str) -> str:
            port = ("--port", str(local_cluster.tls_ports[second.port]))
            done = subprocess.run(
                [sys.executable, "-m", "respkv", "cluster", *words, *port, *local_cluster.files],
                capture_output=True,
                text=True,
                timeout=120,
            )
            assert done.returncode == 0, done.stderr
            return done.stdout

        assert local_cluster.at_leader(b"SET", b"kept", b"yes") == b"OK"
        cluster_cli("add", f"127.0.0.1:{local_cluster.tls_ports[new_node.port]}")
        assert cluster_cli("check").startswith("no problems found: 4 nodes")
        cluster_cli("remove", f"127.0.0.1:{local_cluster.tls_ports[first.port]}")
        assert first.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        local_cluster.nodes.remove(first)
        local_cluster.wait_ready()
        assert local_cluster.at_leader(b"GET", b"kept") == b"yes"
        assert local_cluster.errors_logged() == []


@pytest.mark.system
def test_nodes_without_certificates_are_named_when_one_wants_tls(
    authority: Authority, tmp_path: Path
) -> None:
    local_cluster = TlsCluster(
        tmp_path / "local_cluster", authority, wanted="no", default_timeout=True
    )
    strict, other, third = local_cluster.nodes
    other.options = third.options = ()
    with local_cluster:
        assert strict.call("CONFIG", "SET", "tls-cluster", "yes") == b"OK"
        wait_until(lambda: "it has no certificate: set tls-cert-file there" in strict.log_text())
        wait_until(lambda: "requires TLS: give this node a certificate" in other.log_text())
        wait_until(lambda: local_cluster.leader_of(b"written", other) is not strict)
        assert local_cluster.at_leader(b"SET", b"written", b"by two", asked=other) == b"OK"
        assert strict.call("CONFIG", "SET", "tls-cluster", "no") == b"OK"
        local_cluster.wait_ready()


@pytest.mark.system
def test_tls_can_be_switched_on_node_by_node(authority: Authority, tmp_path: Path) -> None:
    with TlsCluster(tmp_path / "local_cluster", authority, wanted="no") as local_cluster:
        for count, node in enumerate(local_cluster.nodes, 1):
            assert accepts_plain_links(node)
            assert node.call("CONFIG", "SET", "tls-cluster", "yes") == b"OK"
            for number, other in enumerate(local_cluster.nodes):
                key = local_cluster.key_led_by(other)
                assert local_cluster.at_leader(b"SET", key, b"%d:%d" % (count, number)) == b"OK"
        local_cluster.wait_ready()
        assert not any([accepts_plain_links(node) for node in local_cluster.nodes])
        assert local_cluster.errors_logged() == []
