"""A password that CONFIG SET shares, and the rotation that docs/security.md describes."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from respkv.data.acl.user import hash_of
from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.client import InlineClient
from tests.harness.http_server import status_at
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.settings.nodes import KINDS, call, replace, restart, values


@pytest.fixture(params=KINDS)
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param() as cluster:
        yield cluster


def accepted(cluster: SimulatedCluster, password: str) -> list[bool]:
    return [call(node, "PING", password) == b"PONG" for node in cluster.running()]


def stored_bytes(node: SimulatedNode) -> bytes:
    disk = node.machine.disk
    files = [disk.open(f"{DIRECTORY}/{name}") for name in disk.names(DIRECTORY)]
    return b"".join(f.read_at(0, f.size()) for f in files)


@pytest.mark.slow
def test_the_password_protects_every_node_and_is_stored_as_a_hash(
    cluster: SimulatedCluster,
) -> None:
    first, second, last = cluster.nodes
    connected = [node.raw_client() for node in cluster.nodes]
    assert call(first, "CONFIG SET requirepass open-sesame") == b"OK"
    assert accepted(cluster, "") == [False] * 3
    assert values(cluster, "requirepass", "open-sesame") == ["open-sesame"] * 3
    assert [client.call("PING") for client in connected] == [b"PONG"] * 3
    for node in cluster.nodes:
        assert hash_of(b"open-sesame") in stored_bytes(node)
        assert b"open-sesame" not in stored_bytes(node) + node.log_text().encode()
    assert "without a password" in call(first, "RESPKV.CONFIG RESET requirepass", "open-sesame")
    replace(cluster, last, "open-sesame")  # the new node is configured without a password
    assert call(last, "CONFIG GET timeout") != [b"timeout", b"0"]
    wait_until(lambda: accepted(cluster, "open-sesame") == [True] * 3)
    first.kill()
    last.kill()
    restart(second)
    assert (accepted(cluster, ""), accepted(cluster, "open-sesame")) == ([False], [True])
    assert values(cluster, "requirepass", "open-sesame") == [""]  # no leader confirms the login
    restart(first)
    wait_until(lambda: values(cluster, "requirepass", "open-sesame") == ["open-sesame"] * 2)


def test_a_node_that_missed_the_password_closes_the_clients_that_it_let_in() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (node, _) = cluster.leader(), cluster.followers()
        cluster.cut(node)
        assert call(leader, "CONFIG SET requirepass new") == b"OK"
        late = node.raw_client()
        assert late.call("PING") == b"PONG"
        cluster.heal(settle=False)
        wait_until(lambda: accepted(cluster, "") == [False] * 3)
        assert late.reply() == "closed"


@pytest.mark.slow
def test_a_restart_changes_the_password_but_never_removes_it() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.nodes[0]
        restart(*cluster.nodes, requirepass="first")
        wait_until(lambda: call(node, "CONFIG SET requirepass second", "first") == b"OK")
        for configured, expected in ((None, "second"), ("first", "second"), ("third", "third")):
            restart(node, requirepass=configured)
            cluster.advance(3)
            assert accepted(cluster, expected) == [True] * 3
            assert accepted(cluster, "") == accepted(cluster, "first") == [False] * 3
        assert node.pipeline("AUTH third", ("CONFIG", "SET", "requirepass", ""))[1] == b"OK"
        restart(node, requirepass=None)
        assert accepted(cluster, "") == [True] * 3


@pytest.mark.slow
def test_a_reset_leaves_no_node_without_a_password() -> None:
    def configure_and_reset(node: SimulatedNode) -> object:
        restart(node, requirepass="own")
        cluster.advance(4)
        member = node.machine.member  # simulated links have no handshake
        introduction = json.loads(member.gossip._introduction())
        first.machine.discovery.membership.persist_peer(member.membership.node_id, introduction)
        return call(first, "RESPKV.CONFIG RESET requirepass", "own")

    with SimulatedReplicatedCluster() as cluster:
        first, second, last = cluster.nodes
        assert call(first, "CONFIG SET requirepass shared") == b"OK"
        restart(first, requirepass="own")
        refusal = f"{last.machine.discovery.membership.node_id} is configured without a password"
        assert refusal in str(configure_and_reset(second))
        assert accepted(cluster, "") == [False] * 3
        assert configure_and_reset(last) == b"OK"
        assert accepted(cluster, "own") == [True] * 3


@pytest.mark.slow
def test_a_transaction_changes_the_password_only_if_that_commits() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (node, _) = cluster.leader(), cluster.followers()
        assert call(node, "RESPKV.CONFIG LOCAL requirepass old") == b"OK"
        with node.raw_client() as client:
            client.pipeline("AUTH old", "READONLY", "MULTI", "CONFIG SET requirepass new")
            cluster.cut(node)
            assert client.call("EXEC") == "closed"
        assert [call(node, "PING", each) == b"PONG" for each in ("", "old")] == [False, True]
        cluster.heal(settle=False)
        cluster.advance(1)
        assert leader.pipeline("MULTI", "CONFIG SET requirepass new", "EXEC")[-1] == [b"OK"]
        assert (accepted(cluster, ""), accepted(cluster, "new")) == ([False] * 3, [True] * 3)


@pytest.mark.slow
def test_the_password_survives_a_log_that_has_lost_it() -> None:
    with SimulatedReplicatedCluster() as cluster:
        assert call(cluster.nodes[0], "CONFIG SET requirepass new") == b"OK"
        stored = cluster.nodes[0].machine.life_cycle.stored_settings()
    with SimulatedReplicatedCluster() as cluster:  # as after a power cut with appendfsync no
        for node in cluster.nodes:
            node.machine.life_cycle.persist_settings(stored)
            node.kill()
        restart(*cluster.nodes)
        wait_until(lambda: call(cluster.nodes[0], "CONFIG SET timeout 70", "new") == b"OK")
        restart(*cluster.nodes)
        assert (accepted(cluster, ""), accepted(cluster, "new")) == ([False] * 3, [True] * 3)


def test_only_a_members_token_turns_a_hash_into_a_login() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.nodes[0]
        node.machine.node.users.hash_logins.use_token("token")
        assert call(node, "CONFIG SET requirepass new") == b"OK"
        cluster.advance(0.5)
        hashed = hash_of(b"new").decode()
        assert accepted(cluster, f"respkv-node:token:{hashed}") == [True] * 3
        outdated = f"respkv-node:token:{hash_of(b'old').decode()}"
        for password in (hashed, f"respkv-node::{hashed}", f"respkv-node:x:{hashed}", outdated):
            assert accepted(cluster, password) == [False] * 3


@pytest.mark.slow
def test_rotation_locks_no_client_out_and_keeps_the_quorum(cluster: SimulatedCluster) -> None:
    def writes(password: str) -> bool:
        return b"OK" in [call(node, "SET key 1", password) for node in cluster.running()]

    restart(*cluster.nodes, requirepass="old")
    wait_until(lambda: call(cluster.nodes[0], "ACL SETUSER default >new", "old") == b"OK")
    for node in cluster.nodes:
        assert accepted(cluster, "old") == accepted(cluster, "new") == [True] * 3
        node.kill()
        wait_until(lambda: writes("old") and writes("new"))
        restart(node, requirepass="new")
        wait_until(lambda: accepted(cluster, "old") == [True] * 3)
    wait_until(lambda: call(cluster.nodes[1], "ACL SETUSER default <old", "new") == b"OK")
    assert (accepted(cluster, "old"), accepted(cluster, "new")) == ([False] * 3, [True] * 3)


@pytest.mark.system
def test_http_and_config_rewrite_follow_a_shared_password(tmp_path: Path) -> None:
    port, path = listening_port(), tmp_path / "respkv.conf"
    path.write_text("timeout 100\n")
    server = ServerProcess(tmp_path / "data", program=("respkv", "server", str(path)))
    server.options += ("--cluster-peers", f"127.0.0.1:{server.port}", "--http-port", str(port))

    def run(password: str, *lines: str) -> list[object]:
        with InlineClient(server, f"default {password}") as talk:
            return talk.pipeline(*lines)

    def http_accepts(password: str) -> None:
        wait_until(lambda: status_at(port, password=password) == 200, server.log.read_text)

    with server:
        http_accepts("any")
        server.wait_ready()
        lines = "CONFIG SET timeout 200", "CONFIG REWRITE", "CONFIG SET timeout 300"
        assert run("any", *lines, "CONFIG SET requirepass open-sesame") == [b"OK"] * 4
        wait_until(lambda: status_at(port) == 401)
        http_accepts("open-sesame")
        assert server.log.read_text().count(" serves ") == 1  # readiness was not interrupted
        server.stop()
        server.start()
        http_accepts("open-sesame")  # the node knows only the hash now
        assert status_at(port) == 401
        assert server.log.read_text().count("WARNING cluster-secret is empty") == 1  # at the start
        assert run("open-sesame", "CONFIG GET timeout") == [[b"timeout", b"300"]]
        assert (
            run("open-sesame", "RESPKV.CONFIG RESET timeout", "CONFIG GET timeout")[1][1] == b"200"
        )
        assert run("open-sesame", "ACL SETUSER default >next") == [b"OK"]
        http_accepts("next")
        assert status_at(port, password="open-sesame") == 200
        assert run("next", "ACL SETUSER default <open-sesame") == [b"OK"]
        wait_until(lambda: status_at(port, password="open-sesame") == 401)
        http_accepts("next")
    for file in server.directory.iterdir():
        assert b"open-sesame" not in file.read_bytes(), file
