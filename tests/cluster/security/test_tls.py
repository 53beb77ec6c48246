"""A cluster with TLS between its nodes, and clients that come by TLS."""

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
from tests.harness.local_cluster import TrioProcess
from tests.harness.wait import PATIENCE_SECONDS, wait_until


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def trio(authority: Authority, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsTrio]:
    with TlsTrio(tmp_path_factory.mktemp("tls") / "trio", authority) as running:
        yield running
        assert running.faults_logged() == []


def takes_plain_links(node: TrioProcess) -> bool:
    """Return whether a peer without TLS would get an answer: ours refuse what is no handshake."""
    with socket.create_connection(("127.0.0.1", node.bus_port), 30) as connection:
        connection.sendall(b"rK" + bytes(20))
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(4096):
            pass
    return "it speaks without TLS" not in node.log_text()


@pytest.mark.system
def test_a_cluster_client_goes_from_node_to_node_by_tls(trio: TlsTrio) -> None:
    with trio.connect(trio.nodes[0]) as client:
        for number in range(100):
            assert client.set(f"key:{number}", number)
        assert [client.get(f"key:{number}") for number in range(100)] == list(map(str, range(100)))
        assert {node.port for node in client.get_nodes()} == set(trio.tls_ports.values())


@pytest.mark.reference
def test_each_client_is_told_the_ports_of_its_kind(trio: TlsTrio) -> None:
    node = trio.nodes[0]
    for port, options, ports in (
        (node.port, (), list(trio.tls_ports)),
        (trio.tls_ports[node.port], trio.files, list(trio.tls_ports.values())),
    ):

        def ask(*words: str, place: int = port, tls: tuple[str, ...] = options) -> str:
            command = ["redis-cli", "-p", str(place), *tls, *words]
            return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout

        elsewhere = trio.key_led_by(trio.nodes[1])
        assert ask("GET", elsewhere.decode()).strip().endswith(f"127.0.0.1:{ports[1]}")
        told = re.findall(r"127\.0\.0\.1\n(\d+)", ask("CLUSTER", "SLOTS"))
        assert set(map(int, told)) == set(ports)
        nodes = ask("CLUSTER", "NODES")
        assert all(f"127.0.0.1:{port}@" in nodes for port in ports)
        shards = ask("CLUSTER", "SHARDS").split()
        assert shards[shards.index("port") + 1] in map(str, trio.tls_ports)
        assert shards[shards.index("tls-port") + 1] in map(str, trio.tls_ports.values())


@pytest.mark.system
def test_a_link_without_tls_is_refused(trio: TlsTrio) -> None:
    assert not takes_plain_links(trio.nodes[0])


@pytest.mark.system
def test_a_node_with_a_certificate_of_somebody_else_stays_out(
    trio: TlsTrio, tmp_path: Path
) -> None:
    node = trio.nodes[2]
    kept = node.options
    node.stop()
    stranger = Authority(tmp_path, "stranger")
    node.options = (*kept, *tls_options(stranger, stranger.issue("node")))
    node.launch()
    wait_until(lambda: "TLS: certificate verify failed" in trio.nodes[0].log_text())
    assert trio.at_leader(b"SET", b"still", b"written") == b"OK"
    node.stop()
    node.options = kept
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
        newcomer = TrioProcess(
            tmp_path / "new", "--cluster-join", f"127.0.0.1:{trio.tls_ports[first.port]}"
        )
        trio.give_tls(newcomer)
        trio.nodes.append(newcomer)
        newcomer.launch()
        wait_for_log(newcomer, "respkv cluster add")

        def order(*words: str) -> str:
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
        order("add", f"127.0.0.1:{trio.tls_ports[newcomer.port]}")
        assert order("check").startswith("nothing is wrong: 4 nodes")
        order("remove", f"127.0.0.1:{trio.tls_ports[first.port]}")
        assert first.process.wait(PATIENCE_SECONDS) == 0
        trio.nodes.remove(first)
        trio.wait_ready()
        assert trio.at_leader(b"GET", b"kept") == b"yes"
        assert trio.faults_logged() == []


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
            assert takes_plain_links(node)
            assert node.call("CONFIG", "SET", "tls-cluster", "yes") == b"OK"
            for number, other in enumerate(trio.nodes):
                key = trio.key_led_by(other)
                assert trio.at_leader(b"SET", key, b"%d:%d" % (count, number)) == b"OK"
        trio.wait_ready()
        assert not any([takes_plain_links(node) for node in trio.nodes])
        assert trio.faults_logged() == []
