"""Bootstrap with real processes: a mismatched node is refused, with a reason and no effect."""

import contextlib
import shutil
import socket
from pathlib import Path

import pytest

from respkv.cli.probe import probe
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import is_loading, wait_for_log

pytestmark = pytest.mark.system


def launch(local_cluster: LocalCluster) -> None:
    for node in local_cluster.nodes:
        node.launch()


def identities(local_cluster: LocalCluster) -> list[bytes]:
    return [node.call("CLUSTER", "MYID") for node in local_cluster.nodes]


def served_by(local_cluster: LocalCluster, node: LocalNode) -> bool:
    """Return whether writes succeed when they follow this node's slot map."""
    keys = [b"%d" % number for number in range(50)]
    return all(local_cluster.at_leader(b"SET", key, b"v", asked=node) == b"OK" for key in keys)


def test_conflicting_peer_lists_prevent_bootstrap_and_both_sides_log_it(tmp_path: Path) -> None:
    local_cluster = LocalCluster(tmp_path)
    one, two, three = local_cluster.nodes
    three.peers = f"127.0.0.1:{one.port} 127.0.0.1:{three.port}"
    try:
        launch(local_cluster)
        wait_for_log(one, f"127.0.0.1:{three.port} refuses: ERR cluster-peers does not match; ")
        wait_for_log(two, f"127.0.0.1:{three.port} refuses: ERR cluster-peers does not match; ")
        wait_for_log(three, f"127.0.0.1:{one.port} refuses: ERR cluster-peers does not match; ")
        assert all(is_loading(node) for node in local_cluster.nodes)
        three.kill()
        three.peers = one.peers
        local_cluster.start(three)
    finally:
        local_cluster.__exit__()
    assert local_cluster.errors_logged() == []


def test_every_peer_with_a_different_list_is_logged(tmp_path: Path) -> None:
    local_cluster = LocalCluster(tmp_path)
    one, two, three = local_cluster.nodes
    two.peers = f"127.0.0.1:{one.port} 127.0.0.1:{two.port}"
    three.peers = f"127.0.0.1:{one.port} 127.0.0.1:{three.port}"
    try:
        launch(local_cluster)
        for node in (two, three):
            wait_for_log(one, f"127.0.0.1:{node.port} refuses: ERR cluster-peers does not match; ")
            wait_for_log(node, f"127.0.0.1:{one.port} refuses: ERR cluster-peers does not match; ")
        assert all(is_loading(node) for node in local_cluster.nodes)
    finally:
        local_cluster.__exit__()
    assert local_cluster.errors_logged() == []


def test_a_node_missing_from_its_own_peer_list_logs_it(tmp_path: Path) -> None:
    local_cluster = LocalCluster(tmp_path)
    one, two, three = local_cluster.nodes
    three.peers = f"127.0.0.1:{one.port} 127.0.0.1:{two.port}"
    for node in (one, two):
        node.peers = three.peers
    try:
        three.launch()
        one.launch()  # the other two cannot bootstrap before they are launched
        two.launch()
        wait_for_log(three, "cluster bootstrap is blocked: ")
        assert is_loading(three)
        for node in (one, two):
            node.wait_ready()
            assert not is_loading(node)
    finally:
        local_cluster.__exit__()
    assert local_cluster.errors_logged() == []


def test_a_duplicate_peer_is_logged(tmp_path: Path) -> None:
    local_cluster = LocalCluster(tmp_path)
    one = min(local_cluster.nodes, key=lambda node: node.port)
    for node in local_cluster.nodes:
        node.peers += f" localhost:{one.port}"
    try:
        launch(local_cluster)
        twice = f"names one node twice: 127.0.0.1 and localhost, port {one.port}"
        wait_for_log(one, twice)
        assert all(is_loading(node) for node in local_cluster.nodes)
    finally:
        local_cluster.__exit__()
    assert local_cluster.errors_logged() == []


@pytest.mark.parametrize(
    "response",
    [b"HTTP/1.1 400 Bad Request\r\n", b"*2\r\n$x\r\n", b"$-1\r\n", b"*7\r\n" + b":1\r\n" * 7,
     b"*1000000000\r\n", b"+" + b"x" * 1_200_000],
    ids=["HTTP", "no length", "nothing", "numbers", "huge", "endless"],
)  # fmt: skip
def test_a_peer_address_with_another_protocol_is_logged(tmp_path: Path, response: bytes) -> None:
    local_cluster = LocalCluster(tmp_path)
    one, two, three = local_cluster.nodes

    def answer(connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            connection.recv(65536)
            connection.sendall(response)

    with socket.create_server(("127.0.0.1", three.port)) as server:
        server.settimeout(0.1)
        try:
            one.launch()
            two.launch()
            named = f"the server at 127.0.0.1:{three.port} is not respkv"

            def is_named() -> bool:
                with contextlib.suppress(TimeoutError):
                    answer(server.accept()[0])
                return all(named in node.log_text() for node in (one, two))

            wait_until(is_named)
            assert is_loading(one)
        finally:
            local_cluster.__exit__()
    assert not any("Traceback" in node.log_text() for node in (one, two))


def test_a_wrong_secret_is_refused(tmp_path: Path) -> None:
    local_cluster = LocalCluster(tmp_path, "--cluster-secret", "right")
    three = local_cluster.nodes[2]
    three.options = ("--cluster-secret", "wrong")
    try:
        launch(local_cluster)
        for node in local_cluster.nodes[:2]:
            wait_for_log(node, f"127.0.0.1:{three.port} refuses: ERR cluster-secret does not match")
        assert all(is_loading(node) for node in local_cluster.nodes)
        assert "wrong" not in three.log_text()
    finally:
        local_cluster.__exit__()
    assert local_cluster.errors_logged() == []


def test_a_secret_that_is_changed_later_is_refused_by_the_peers(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-secret", "right") as local_cluster:
        three = local_cluster.nodes[2]
        three.kill()
        three.options = ("--cluster-secret", "wrong")
        three.launch()
        local_cluster.nodes[0].call("PING")
        wait_for_log(local_cluster.nodes[0], "wrong cluster secret")
        key = local_cluster.key_led_by(local_cluster.nodes[0])
        assert local_cluster.at_leader(b"SET", key, b"v") == b"OK"
        assert local_cluster.errors_logged() == []


@pytest.mark.parametrize("number", [0, 1])
def test_a_wiped_node_is_refused_and_logs_how_to_replace_it(tmp_path: Path, number: int) -> None:
    """The node's lost votes may have elected leaders that its empty log would contradict."""
    with LocalCluster(tmp_path) as local_cluster:
        # The first node in the sorted peer list has a special role in bootstrap, so test both.
        node = sorted(local_cluster.nodes, key=lambda node: node.port)[number]
        others = [other for other in local_cluster.nodes if other is not node]
        node.kill()
        shutil.rmtree(node.directory)
        node.launch()
        wait_for_log(node, "respkv cluster replace")
        assert is_loading(node)
        assert served_by(local_cluster, others[0])
        assert local_cluster.errors_logged() == []


def test_a_directory_of_another_cluster_is_refused(tmp_path: Path) -> None:
    for name in ("first", "second"):
        (tmp_path / name).mkdir()
    with LocalCluster(tmp_path / "first") as first:
        directory, old_peers = first.nodes[0].directory, first.nodes[0].peers
    with LocalCluster(tmp_path / "second") as second:
        node = second.nodes[0]
        node.kill()
        shutil.rmtree(node.directory)
        shutil.copytree(directory, node.directory)
        node.launch()
        assert node.process.wait(WAIT_TIMEOUT_SECONDS) == 1
        assert "the options name only" in node.log_text()
        node.peers = old_peers
        node.launch()
        for other in second.nodes[1:]:
            wait_for_log(other, "is unreachable")
            wait_for_log(other, "the peer replied 'wrong cluster id")
        wait_for_log(node, "refused: wrong cluster id")
        assert node.log_text().count("wrong cluster id") == 1
        other = second.nodes[1]
        assert served_by(second, other)
        assert second.errors_logged() == []


def test_nodes_restarted_at_once_are_the_same_cluster(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        before = identities(local_cluster)
        keys = [local_cluster.key_led_by(node) for node in local_cluster.nodes]
        for node, key in zip(local_cluster.nodes, keys, strict=True):
            assert node.call("SET", key, b"kept by " + key) == b"OK"
        for node in local_cluster.nodes:
            node.process.kill()
        for node in local_cluster.nodes:
            node.process.wait()
        local_cluster.start(*local_cluster.nodes)
        assert identities(local_cluster) == before
        for key in keys:
            assert local_cluster.at_leader(b"GET", key) == b"kept by " + key


def test_a_lone_node_logs_the_missing_peers_and_stops_at_once(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    local_cluster = LocalCluster(tmp_path)
    node, *others = local_cluster.nodes
    try:
        node.launch()
        wait_until(lambda: node.ask(b"GET key").startswith(b"-LOADING "))
        missing = ", ".join(sorted(f"127.0.0.1:{other.port}" for other in others))
        reason = f"this node waits for its peers: no answer yet from {missing}"
        wait_for_log(node, f"cluster bootstrap is blocked: {reason}")
        assert str(node.call("GET", "key")) == f"LOADING {reason}"
        fields = node.info("respkv")
        assert (fields["not_ready"], fields["not_ready_detail"]) == ("waiting_for_peers", reason)
        assert probe("wait-ready", ["--port", str(node.port), "--timeout", "0.5"]) == 1
        assert capsys.readouterr().err == f"respkv wait-ready: LOADING {reason}\n"
        assert "bind" not in node.log_text()
        assert node.stop() == 0
    finally:
        local_cluster.__exit__()
