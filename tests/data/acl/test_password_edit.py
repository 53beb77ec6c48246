"""An edited requirepass wins at a restart, although `default` has ACL rules of its own."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from respkv.data.acl.user import DEFAULT
from respkv.server.node.acl.files import UsersFile
from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedServer
from tests.harness.wait import wait_until
from tests.replication.cluster.settings.nodes import KINDS, call, restart

PASSWORDS = ("", "old", "new", "other")


@pytest.fixture(params=[SimulatedServer, *KINDS])
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, requirepass="old")
        cluster.advance(5)
        yield cluster


def accepted(node: SimulatedNode) -> list[str]:
    """Return the passwords with which a client gets in."""
    return [each for each in PASSWORDS if call(node, "PING", each) == b"PONG"]


def change(node: SimulatedNode, rules: str, password: str) -> None:
    wait_until(lambda: call(node, f"ACL SETUSER default {rules}", password) == b"OK")


def settled(cluster: SimulatedCluster) -> list[str]:
    """Return the passwords that all nodes accept, once any edit has had time to commit."""
    cluster.advance(5)
    first, *others = map(accepted, cluster.running())
    assert others == [first] * len(others)
    return first


@pytest.mark.parametrize("rules", ["-flushall", "-flushall nopass", "-flushall >other"])
def test_an_edit_replaces_the_passwords_and_keeps_the_permissions(cluster, rules: str) -> None:
    change(cluster.nodes[0], rules, "old")
    for node in cluster.nodes:
        restart(node, requirepass="new")
        assert accepted(node) == ["new"]
        assert settled(cluster) == ["new"]
    assert "NOPERM" in call(node, "FLUSHALL", "new")
    restart(node, requirepass="old")
    assert settled(cluster) == ["old"]


def test_an_unedited_option_revives_no_password(cluster) -> None:
    node = cluster.nodes[0]
    change(node, "resetpass >other", "old")
    restart(*cluster.nodes)
    assert settled(cluster) == ["other"]
    assert "requirepass has no effect" in node.log_text()
    for password in None, "old":  # a start that forgets the option
        restart(node, requirepass=password)
        assert settled(cluster) == ["other"]
    change(node, "nopass", "other")
    restart(*cluster.nodes)
    assert "" in settled(cluster)
    for password in None, "old":
        restart(node, requirepass=password)
        cluster.advance(5)
    assert settled(cluster) == ["old"]


def test_a_rotation_keeps_both_passwords_and_a_replaced_one_stays_out(cluster) -> None:
    first, last = cluster.nodes[0], cluster.nodes[-1]
    change(first, ">new", "old")
    restart(first, requirepass="new")
    assert settled(cluster) == ["old", "new"]
    change(first, "resetpass >other", "new")
    restart(last, requirepass="new")  # edited during the rotation
    assert settled(cluster) == ["other"]


def test_a_change_right_after_the_restart_wins_over_the_edit(cluster) -> None:
    node = cluster.nodes[0]
    change(node, "-flushall", "old")
    restart(node, requirepass="new")
    change(node, "resetpass >other", "new")
    assert settled(cluster) == ["other"]
    restart(node)
    assert settled(cluster) == ["other"]


def test_a_disabled_default_user_stays_disabled(cluster) -> None:
    node = cluster.nodes[0]
    change(node, "off", "old")
    restart(node, requirepass="new")
    assert settled(cluster) == []


@pytest.mark.parametrize(("rules", "expected"), [("nopass", "old"), ("resetpass >other", "other")])
def test_a_directory_without_a_record_is_closed_only_if_it_is_open(cluster, rules, expected):
    change(cluster.nodes[0], rules, "old")
    for node in cluster.nodes:
        node.kill()
        file = UsersFile(node.machine.disk, DIRECTORY)
        file.write({DEFAULT: file.read()[DEFAULT], b"": b"-"})  # as 0.8.0 writes it
    restart(*cluster.nodes)
    assert settled(cluster) == [expected]


@pytest.mark.parametrize("kind", KINDS)
def test_an_edit_holds_without_a_quorum_and_after_a_missed_change(kind) -> None:
    with kind("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, requirepass="old")
        cluster.advance(5)
        first, second, last = cluster.nodes
        last.kill()
        change(first, "-flushall", "old")
        first.kill()
        second.kill()
        for _ in range(2):
            restart(last, requirepass="new")
            assert accepted(last) == ["new"]
        restart(first, second)
        assert settled(cluster) == ["new"]


@pytest.mark.parametrize("kind", KINDS)
def test_an_edit_wins_over_a_shared_password(kind) -> None:
    with kind("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, requirepass="old")
        node = cluster.nodes[0]
        wait_until(lambda: call(node, "CONFIG SET requirepass other", "old") == b"OK")
        change(node, "-flushall", "other")
        restart(node)
        assert settled(cluster) == ["other"]
        restart(node, requirepass="new")
        assert settled(cluster) == ["new"]


@pytest.mark.parametrize("login", [">other", "nopass"])
def test_an_edit_wins_over_an_aclfile_until_that_has_other_passwords(cluster, tmp_path, login):
    line = "user default on {} ~* &* +@all -flushall\n"
    (file := tmp_path / "acl").write_text(line.format(login))
    restart(*cluster.nodes, aclfile=str(file))
    assert "other" in settled(cluster)
    for node in cluster.nodes:
        restart(node, requirepass="new")
        assert settled(cluster) == ["new"]
    assert call(node, "ACL LOAD", "new") == b"OK"
    assert settled(cluster) == ["new"]
    file.write_text(line.format(login) + "user reports on >x +ping\n")
    restart(*cluster.nodes)
    assert settled(cluster) == ["new"]
    assert b"reports" in call(node, "ACL USERS", "new")
    file.write_text(line.format(">old"))
    assert call(node, "ACL LOAD", "new") == b"OK"
    assert settled(cluster) == ["old"]


@pytest.mark.system
@pytest.mark.parametrize(
    "line", ["requirepass {}", "user default on >{} ~* &* +@all", "requirepass {}\nuser app"]
)
def test_an_edited_file_wins_and_a_rewritten_one_does_not(tmp_path: Path, line: str) -> None:
    file = tmp_path / "redis.conf"
    file.write_text(line.format("old"))
    with ServerProcess(tmp_path / "data", str(file)) as server:
        client = redis.Redis(port=server.port, password="old")
        client.config_set("requirepass", "new")
        client.execute_command("ACL SETUSER default resetpass >other")
        client.config_rewrite()
    with ServerProcess(tmp_path / "data", str(file)) as server:
        assert b"WRONGPASS" in server.ask(b"AUTH new")
        assert server.ask(b"AUTH other") == b"+OK\r\n"
    file.write_text(file.read_text().replace("requirepass new", "requirepass edited"))
    with ServerProcess(tmp_path / "data", str(file)) as server:
        assert b"WRONGPASS" in server.ask(b"AUTH other")
        assert server.ask(b"AUTH edited") == b"+OK\r\n"
