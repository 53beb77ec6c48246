"""Nodes are called where they listen, and a cluster can move without calling its old addresses."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest

from respkv.base.config import read_config
from respkv.cli.cluster import cluster as cluster_command
from respkv.data.log.filesystem import RealFileSystem
from respkv.replication.cluster.bootstrap import AUTHENTICATION, Bootstrapper
from respkv.replication.cluster.initial_cluster import InitialCluster, Member
from respkv.replication.cluster.join import Answer
from respkv.replication.cluster.locator import MOVED, Locator, hosts_to_dial
from respkv.server.member.membership.bootstrap import unreachable_self
from respkv.server.member.multiraft.cluster_file import Membership
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import wait_for_log

MEMBERS = [Member(name, "old", 1, 2, "", "old") for name in "abc"]
CLUSTER = InitialCluster("cluster", 1, 3, MEMBERS)


def status(node_id: str) -> Answer:
    """Return a node's answer to STATUS: `-` stands for silence, and `?` for another cluster."""
    initial_cluster = b"" if node_id == "?" else CLUSTER.encode()
    fields = [node_id.encode(), b"", b"0", b"9", b"", initial_cluster, b"1", b"10", b"0"]
    return None if node_id == "-" else fields


@pytest.mark.parametrize(
    ("answers", "can_move", "addresses"),
    [
        ("cab", True, {"a": ("y", 9), "b": ("z", 9), "c": ("x", 9)}),
        ("-ab", True, {"a": ("y", 9), "b": ("z", 9), "c": ("x", 0)}),
        ("b?a", True, {"a": ("z", 9), "b": ("x", 9), "c": ("y", 0)}),
        ("a--", True, {}),  # a single copy
        ("-bc", True, {}),  # the list does not lead to this node
        ("?bc", False, {}),
        ("a??", False, {}),
        ("aaa", False, {}),  # three copies of one directory
    ],
)
def test_a_move_needs_this_node_and_a_majority_of_the_members(
    answers: str, can_move: bool, addresses: dict[str, tuple[str, int]]
) -> None:
    locator = Locator(read_config(None, [["cluster-peers", "x:1 y:1 z:1"]]), CLUSTER)
    locator.handle_answers(list(map(status, answers)))
    moved = locator.new_addresses(MEMBERS, "a")
    assert {each.node_id: (each.peer_host, each.bus_port) for each in moved} == addresses
    assert locator.can_move(MEMBERS, "a") == can_move


@pytest.mark.parametrize(
    ("introduction", "has_moved", "hosts"),
    [
        ({}, False, ("listed", "")),
        ({"host": "announced"}, True, ("listed", "announced")),
        ({"host": "announced", MOVED: {"peer_host": "listed"}}, False, ("listed", "")),
        ({}, True, ("", "")),  # a member that joined while this node was down, before the move
    ],
)
def test_no_host_is_dialed_that_may_be_the_originals(
    introduction: dict[str, object], has_moved: bool, hosts: tuple[str, str]
) -> None:
    member = Member("d", "announced", 1, 2, "", "listed")
    assert hosts_to_dial(member, introduction, has_moved) == hosts


@pytest.mark.parametrize(
    ("options", "source", "host"),
    [
        ({"bind": "10.0.0.4"}, "10.0.0.4", ""),  # the members' view of it also works behind NAT
        ({"bind": "*"}, "10.0.0.4", ""),
        ({"bind": "127.0.0.1 10.0.1.4"}, "10.0.0.4", "10.0.1.4"),
        ({"cluster-announce-ip": "proxy"}, "10.0.0.4", "proxy"),
        ({}, "10.0.0.4", None),
    ],
)
def test_a_joining_node_names_a_host_on_which_it_listens(
    tmp_path: Path, options: dict[str, str], source: str, host: str | None
) -> None:
    config = read_config(None, [["cluster-join", "10.0.0.1:6379"], *options.items()])
    bootstrapper = Bootstrapper(Membership(RealFileSystem(), str(tmp_path)), config)
    requests = bootstrapper.round()
    assert next(requests)[0] == AUTHENTICATION
    bootstrapper.sources.add(source)
    if host is None:
        with pytest.raises(StopIteration, match=r"listens only on 127\.0\.0\.1\. Set bind"):
            requests.send([[b"open"]])
    else:
        assert json.loads(requests.send([[b"open"]])[1])["peer_host"] == host


@pytest.mark.system
def test_a_node_that_does_not_listen_at_its_listed_address_names_bind(tmp_path: Path) -> None:
    node = LocalNode(tmp_path / "node")
    node.peers = f"127.0.0.2:{node.port} 127.0.0.3:{node.port}"
    node.launch()
    try:
        wait_for_log(node, "it listens only on 127.0.0.1. Set bind")
        assert "Set bind" in str(node.call("PING"))
    finally:
        node.kill()


@pytest.mark.system
def test_a_grown_server_and_a_joining_node_are_known_by_their_bind_addresses(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    closed = ("--requirepass", "word", "--cluster-secret", "secret")
    first = ServerProcess(tmp_path / "first", "--bind", "127.0.0.2", *closed)
    joining = ("--cluster-join", f"127.0.0.2:{first.port}", *closed)
    second = ServerProcess(tmp_path / "second", "--bind", "127.0.0.3", *joining)

    def succeeds(host: str, node: ServerProcess, *words: str) -> bool:
        capsys.readouterr()
        options = ["--host", host, "--port", str(node.port), "--password", "word"]
        return cluster_command([*words, *options]) == 0

    with contextlib.ExitStack() as stack:
        for node in (first, second):
            node.launch()
            stack.callback(node.kill)
        wait_until(lambda: "ready on" in first.log.read_text())
        assert succeeds("127.0.0.2", first, "grow")
        assert succeeds("127.0.0.2", first, "add", f"127.0.0.3:{second.port}", "--timeout", "60")
        wait_until(lambda: succeeds("127.0.0.3", second, "check"))
        assert succeeds("127.0.0.3", second, "nodes", "--json")
        listed = [(each["host"], each["port"]) for each in json.loads(capsys.readouterr().out)]
        assert listed == [("127.0.0.2", first.port), ("127.0.0.3", second.port)]


def stored_ports(node: LocalNode) -> set[int]:
    members = json.loads(json.loads(node.membership_file())["register"])["members"]
    return {member["port"] for member, _, _ in members.values()}


@pytest.mark.system
def test_directories_at_new_addresses_form_a_cluster_that_never_calls_the_old_ones(
    tmp_path: Path,
) -> None:
    (tmp_path / "moved").mkdir()
    moved = LocalReplicated(tmp_path / "moved", default_timeout=True)
    with LocalReplicated(tmp_path) as old, contextlib.ExitStack() as stack:
        stack.push(moved)
        assert old.leader().call("SET", "key", "kept") == b"OK"
        for source, target in zip(old.nodes, moved.nodes, strict=True):
            source.kill()
            shutil.copytree(source.directory, target.directory)
        left_behind = old.nodes[2]
        left_behind.launch()
        first, second, late = moved.nodes
        first.launch()
        wait_for_log(first, "If the directory is a copy, start with an empty --dir")
        assert "waits for its peers at their new addresses" in str(first.call("GET", "key"))
        second.launch()
        wait_until(lambda: first.ask(b"GET key") == b"$4\r\nkept\r\n", first.log_text)
        moved.start(late)
        ports = {node.port for node in moved.nodes}
        wait_until(lambda: all(stored_ports(node) == ports for node in moved.nodes))
        assert left_behind.open_links() == 0
        assert left_behind.call("RESPKV.CLUSTER", "INFO").count(b"messages_received:0\r") == 1
        assert moved.errors_logged() == []


@pytest.mark.system
def test_nodes_that_exchange_their_addresses_find_each_other(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", "4", default_timeout=True) as cluster:
        assert cluster.at_leader(b"SET", b"key", b"kept") == b"OK"
        addresses = [(node.port, node.bus_port) for node in cluster.nodes]
        for node, address in zip(cluster.nodes, addresses[1:] + addresses[:1], strict=True):
            node.kill()
            node.port, node.bus_port = address
        cluster.start(*cluster.nodes)
        assert cluster.at_leader(b"GET", b"key") == b"kept"
        assert cluster.errors_logged() == []


@pytest.mark.parametrize("option", ["tls-cluster", "tls-replication"])
@pytest.mark.parametrize(
    ("bind", "port", "advice"),
    [("127.0.0.1", 6379, "tls-port"), ("*", 6379, "tls-port"), ("127.0.0.1", 6380, "Set bind")],
)
def test_a_node_with_tls_links_asks_for_the_tls_ports_of_its_peers(
    option: str, bind: str, port: int, advice: str
) -> None:
    options = {option: "yes", "tls-port": "6380", "bind": bind, "cluster-peers": f"a:{port}"}
    [problem] = unreachable_self(read_config(None, list(options.items())))
    assert advice in problem
