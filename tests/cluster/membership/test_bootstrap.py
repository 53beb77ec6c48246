"""Bootstrap with real processes: a mismatched node is refused, with a reason and no effect."""

import contextlib
import shutil
import socket
from pathlib import Path

import pytest

from tests.harness.local_cluster import LocalNode, Trio
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system


def wait_for_log(node: LocalNode, text: str) -> None:
    """Wait until the node's log contains `text`."""
    wait_until(lambda: text in node.log_text(), lambda: f"{text!r} is not in:\n{node.log_text()}")


def launch(trio: Trio) -> None:
    for node in trio.nodes:
        node.launch()


def identities(trio: Trio) -> list[bytes]:
    return [node.call("CLUSTER", "MYID") for node in trio.nodes]


def is_loading(node: LocalNode) -> bool:
    return str(node.call("GET", "key")).startswith("LOADING ")


def served_by(trio: Trio, node: LocalNode) -> bool:
    """Return whether writes succeed when they follow this node's slot map."""
    keys = [b"%d" % number for number in range(50)]
    return all(trio.at_leader(b"SET", key, b"v", asked=node) == b"OK" for key in keys)


def test_conflicting_peer_lists_prevent_bootstrap_and_both_sides_log_it(tmp_path: Path) -> None:
    trio = Trio(tmp_path)
    one, two, three = trio.nodes
    three.peers = f"127.0.0.1:{one.port} 127.0.0.1:{three.port}"
    try:
        launch(trio)
        wait_for_log(one, f"127.0.0.1:{three.port} refuses: ERR its cluster-peers are ")
        wait_for_log(two, f"127.0.0.1:{three.port} refuses: ERR its cluster-peers are ")
        wait_for_log(three, f"127.0.0.1:{one.port} refuses: ERR its cluster-peers are ")
        assert all(is_loading(node) for node in trio.nodes)
        three.kill()
        three.peers = one.peers
        trio.start(three)
    finally:
        trio.__exit__()
    assert trio.errors_logged() == []


def test_every_peer_with_a_different_list_is_logged(tmp_path: Path) -> None:
    trio = Trio(tmp_path)
    one, two, three = trio.nodes
    two.peers = f"127.0.0.1:{one.port} 127.0.0.1:{two.port}"
    three.peers = f"127.0.0.1:{one.port} 127.0.0.1:{three.port}"
    try:
        launch(trio)
        for node in (two, three):
            wait_for_log(one, f"127.0.0.1:{node.port} refuses: ERR its cluster-peers are ")
            wait_for_log(node, f"127.0.0.1:{one.port} refuses: ERR its cluster-peers are ")
        assert all(is_loading(node) for node in trio.nodes)
    finally:
        trio.__exit__()
    assert trio.errors_logged() == []


def test_a_node_missing_from_its_own_peer_list_logs_it(tmp_path: Path) -> None:
    trio = Trio(tmp_path)
    one, two, three = trio.nodes
    three.peers = f"127.0.0.1:{one.port} 127.0.0.1:{two.port}"
    for node in (one, two):
        node.peers = three.peers
    try:
        three.launch()
        one.launch()  # the other two cannot bootstrap before they are launched
        two.launch()
        wait_for_log(three, "the cluster does not form: ")
        assert is_loading(three)
        for node in (one, two):
            node.wait_ready()
            assert not is_loading(node)
    finally:
        trio.__exit__()
    assert trio.errors_logged() == []


def test_a_duplicate_peer_is_logged(tmp_path: Path) -> None:
    trio = Trio(tmp_path)
    one = min(trio.nodes, key=lambda node: node.port)
    for node in trio.nodes:
        node.peers += f" localhost:{one.port}"
    try:
        launch(trio)
        twice = f"names one node twice: 127.0.0.1 and localhost, port {one.port}"
        wait_for_log(one, twice)
        assert all(is_loading(node) for node in trio.nodes)
    finally:
        trio.__exit__()
    assert trio.errors_logged() == []


@pytest.mark.parametrize(
    "response",
    [b"HTTP/1.1 400 Bad Request\r\n", b"*2\r\n$x\r\n", b"$-1\r\n", b"*7\r\n" + b":1\r\n" * 7,
     b"*1000000000\r\n", b"+" + b"x" * 1_200_000],
    ids=["HTTP", "no length", "nothing", "numbers", "huge", "endless"],
)  # fmt: skip
def test_a_peer_address_with_another_protocol_is_logged(tmp_path: Path, response: bytes) -> None:
    trio = Trio(tmp_path)
    one, two, three = trio.nodes

    def answer(connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError):
            connection.recv(65536)
            connection.sendall(response)

    with socket.create_server(("127.0.0.1", three.port)) as server:
        server.settimeout(0.1)
        try:
            one.launch()
            two.launch()
            named = f"what answers at 127.0.0.1:{three.port} is no respkv"

            def is_named() -> bool:
                with contextlib.suppress(TimeoutError):
                    answer(server.accept()[0])
                return all(named in node.log_text() for node in (one, two))

            wait_until(is_named)
            assert is_loading(one)
        finally:
            trio.__exit__()
    assert not any("Traceback" in node.log_text() for node in (one, two))


def test_a_wrong_secret_is_refused(tmp_path: Path) -> None:
    trio = Trio(tmp_path, "--cluster-secret", "right")
    three = trio.nodes[2]
    three.options = ("--cluster-secret", "wrong")
    try:
        launch(trio)
        for node in trio.nodes[:2]:
            wait_for_log(node, f"127.0.0.1:{three.port} refuses: ERR its cluster-secret is another")
        assert all(is_loading(node) for node in trio.nodes)
        assert "wrong" not in three.log_text()
    finally:
        trio.__exit__()
    assert trio.errors_logged() == []


def test_a_secret_that_is_changed_later_is_refused_by_the_peers(tmp_path: Path) -> None:
    with Trio(tmp_path, "--cluster-secret", "right") as trio:
        three = trio.nodes[2]
        three.kill()
        three.options = ("--cluster-secret", "wrong")
        three.launch()
        trio.nodes[0].call("PING")
        wait_for_log(trio.nodes[0], "wrong cluster secret")
        key = trio.key_led_by(trio.nodes[0])
        assert trio.at_leader(b"SET", key, b"v") == b"OK"
        assert trio.errors_logged() == []


@pytest.mark.parametrize("number", [0, 1])
def test_a_wiped_node_is_refused_and_logs_how_to_replace_it(tmp_path: Path, number: int) -> None:
    """The node's lost votes may have elected leaders that its empty log would contradict."""
    with Trio(tmp_path) as trio:
        # The first node in the sorted peer list has a special role in bootstrap, so test both.
        node = sorted(trio.nodes, key=lambda node: node.port)[number]
        others = [other for other in trio.nodes if other is not node]
        node.kill()
        shutil.rmtree(node.directory)
        node.launch()
        wait_for_log(node, "respkv cluster replace")
        assert is_loading(node)
        assert served_by(trio, others[0])
        assert trio.errors_logged() == []


def test_a_directory_of_another_cluster_is_refused(tmp_path: Path) -> None:
    for name in ("first", "second"):
        (tmp_path / name).mkdir()
    with Trio(tmp_path / "first") as first:
        directory, old_peers = first.nodes[0].directory, first.nodes[0].peers
    with Trio(tmp_path / "second") as second:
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
            wait_for_log(other, "is not reached")
            wait_for_log(other, "by the other side: wrong cluster id")
        wait_for_log(node, "refused: wrong cluster id")
        assert node.log_text().count("wrong cluster id") == 1
        other = second.nodes[1]
        assert served_by(second, other)
        assert second.errors_logged() == []


def test_nodes_restarted_at_once_are_the_same_cluster(tmp_path: Path) -> None:
    with Trio(tmp_path) as trio:
        before = identities(trio)
        keys = [trio.key_led_by(node) for node in trio.nodes]
        for node, key in zip(trio.nodes, keys, strict=True):
            assert node.call("SET", key, b"kept by " + key) == b"OK"
        for node in trio.nodes:
            node.process.kill()
        for node in trio.nodes:
            node.process.wait()
        trio.start(*trio.nodes)
        assert identities(trio) == before
        for key in keys:
            assert trio.at_leader(b"GET", key) == b"kept by " + key


def test_a_lone_node_logs_the_missing_peers_and_stops_at_once(tmp_path: Path) -> None:
    trio = Trio(tmp_path)
    node, *others = trio.nodes
    try:
        node.launch()
        wait_until(lambda: node.ask(b"GET key").startswith(b"-LOADING "))
        missing = ", ".join(sorted(f"127.0.0.1:{other.port}" for other in others))
        wait_for_log(node, f"the cluster does not form: it waits for {missing}: no answer yet")
        assert node.stop() == 0
    finally:
        trio.__exit__()
