"""A cluster with TLS on its peer links and its client connections."""

import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.membership.test_bootstrap import wait_for_log
from tests.cluster.tls import TlsTrio, tls_options
from tests.harness.certificates import Authority
from tests.harness.local_cluster import LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def trio(authority: Authority, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsTrio]:
    with TlsTrio(tmp_path_factory.mktemp("tls") / "trio", authority) as running:
        yield running
        assert running.errors_logged() == []


def accepts_plain_links(node: LocalNode) -> bool:
    """Send a plaintext frame to the peer port; return False if the node demands TLS."""
    with socket.create_connection(("127.0.0.1", node.bus_port), 30) as connection:
        connection.sendall(b"rK" + bytes(20))
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(4096):
            pass
    return "it speaks without TLS" not in node.log_text()


@pytest.mark.system
def test_a_cluster_client_reaches_every_node_over_tls(trio: TlsTrio) -> None:
    with trio.connect(trio.nodes[0]) as client:
        for number in range(100):
            assert client.set(f"key:{number}", number)
        assert [client.get(f"key:{number}") for number in range(100)] == list(map(str, range(100)))
        assert {node.port for node in client.get_nodes()} == set(trio.tls_ports.values())


@pytest.mark.reference
def test_plain_and_tls_clients_are_given_matching_ports(trio: TlsTrio) -> None:
    node = trio.nodes[0]
    for port, options, ports in (
        (node.port, (), list(trio.tls_ports)),
        (trio.tls_ports[node.port], trio.files, list(trio.tls_ports.values())),
    ):

        def ask(*words: str, target_port: int = port, tls: tuple[str, ...] = options) -> str:
            command = ["redis-cli", "-p", str(target_port), *tls, *words]
            return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout

        elsewhere = trio.key_led_by(trio.nodes[1])
        assert ask("GET", elsewhere.decode()).strip().endswith(f"127.0.0.1:{ports[1]}")
        announced = re.findall(r"127\.0\.0\.1\n(\d+)", ask("CLUSTER", "SLOTS"))
        assert set(map(int, announced)) == set(ports)
        nodes = ask("CLUSTER", "NODES")
        assert all(f"127.0.0.1:{port}@" in nodes for port in ports)
        shards = ask("CLUSTER", "SHARDS").split()
        assert shards[shards.index("port") + 1] in map(str, trio.tls_ports)
        assert shards[shards.index("tls-port") + 1] in map(str, trio.tls_ports.values())


@pytest.mark.system
def test_a_link_without_tls_is_refused(trio: TlsTrio) -> None:
    assert not accepts_plain_links(trio.nodes[0])


@pytest.mark.system
def test_a_node_with_a_certificate_from_another_ca_is_refused(
    trio: TlsTrio, tmp_path: Path
) -> None:
    node = trio.nodes[2]
    original_options = node.options
    node.stop()
    stranger = Authority(tmp_path, "stranger")
    node.options = (*original_options, *tls_options(stranger, stranger.issue("node")))
    node.launch()
    wait_until(lambda: "TLS: certificate verify failed" in trio.nodes[0].log_text())
    assert trio.at_leader(b"SET", b"still", b"written") == b"OK"
    node.stop()
    node.options = original_options
    trio.start(node)


@pytest.mark.system
def test_a_killed_leader_is_replaced(trio: TlsTrio) -> None:
    leader = trio.nodes[1]
    key = trio.key_led_by(leader)
    assert trio.at_leader(b"SET", key, b"1") == b"OK"
    leader.kill()
    assert trio.at_leader(b"INCR", key) == 2
    trio.start(leader)


@pytest.mark.system
def test_a_node_joins_and_another_one_leaves(authority: Authority, tmp_path: Path) -> None:
    with TlsTrio(tmp_path / "trio", authority) as trio:
        first, second, _ = trio.nodes
        new_node = LocalNode(
            tmp_path / "new", "--cluster-join", f"127.0.0.1:{trio.tls_ports[first.port]}"
        )
        trio.enable_tls(new_node)
        trio.nodes.append(new_node)
        new_node.launch()
        wait_for_log(new_node, "respkv cluster add")

        def cluster_cli(*words: str) -> str:
            port = ("--port", str(trio.tls_ports[second.port]))
            done = subprocess.run(
                [sys.executable, "-m", "respkv", "cluster", *words, *port, *trio.files],
                capture_output=True,
                text=True,
                timeout=120,
            )
            assert done.returncode == 0, done.stderr
            return done.stdout

        assert trio.at_leader(b"SET", b"kept", b"yes") == b"OK"
        cluster_cli("add", f"127.0.0.1:{trio.tls_ports[new_node.port]}")
        assert cluster_cli("check").startswith("nothing is wrong: 4 nodes")
        cluster_cli("remove", f"127.0.0.1:{trio.tls_ports[first.port]}")
        assert first.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        trio.nodes.remove(first)
        trio.wait_ready()
        assert trio.at_leader(b"GET", b"kept") == b"yes"
        assert trio.errors_logged() == []


@pytest.mark.system
def test_nodes_without_certificates_are_named_when_one_wants_tls(
    authority: Authority, tmp_path: Path
) -> None:
    trio = TlsTrio(tmp_path / "trio", authority, wanted="no", default_timeout=True)
    strict, other, third = trio.nodes
    other.options = third.options = ()
    with trio:
        assert strict.call("CONFIG", "SET", "tls-cluster", "yes") == b"OK"
        wait_until(lambda: "it has no certificates: give it some" in strict.log_text())
        wait_until(lambda: "it wants TLS: give this node certificates" in other.log_text())
        wait_until(lambda: trio.leader_of(b"written", other) is not strict)
        assert trio.at_leader(b"SET", b"written", b"by two", asked=other) == b"OK"
        assert strict.call("CONFIG", "SET", "tls-cluster", "no") == b"OK"
        trio.wait_ready()


@pytest.mark.system
def test_tls_can_be_switched_on_node_by_node(authority: Authority, tmp_path: Path) -> None:
    with TlsTrio(tmp_path / "trio", authority, wanted="no") as trio:
        for count, node in enumerate(trio.nodes, 1):
            assert accepts_plain_links(node)
            assert node.call("CONFIG", "SET", "tls-cluster", "yes") == b"OK"
            for number, other in enumerate(trio.nodes):
                key = trio.key_led_by(other)
                assert trio.at_leader(b"SET", key, b"%d:%d" % (count, number)) == b"OK"
        trio.wait_ready()
        assert not any([accepts_plain_links(node) for node in trio.nodes])
        assert trio.errors_logged() == []
