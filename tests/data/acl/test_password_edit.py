"""An edited requirepass wins at a restart, although `default` has ACL rules of its own."""

import json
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
    assert settled(cluster) == ["new" if "nopass" in rules else "old"]  # that rule removed it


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


def rotate(node: SimulatedNode, way: str, old: str, new: str) -> None:
    line = {"acl": "ACL SETUSER default resetpass >", "config": "CONFIG SET requirepass "}[way]
    wait_until(lambda: call(node, line + new, old) == b"OK")


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("ways", ["acl acl", "config config", "config acl"])
@pytest.mark.parametrize("absence", ["none", "kill", "pause", "late file"])
def test_a_file_never_restores_a_password_that_a_command_has_removed(kind, ways, absence):
    with kind("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, requirepass="old")
        cluster.advance(5)
        first, _, last = cluster.nodes
        if absence in ("kill", "pause"):
            getattr(last, absence)()
            cluster.advance(5)
        rotate(first, ways.split()[0], "old", "new")
        rotate(first, ways.split()[1], "new", "other")
        if absence == "pause":
            last.resume()
        if absence == "late file":
            restart(*cluster.nodes)
        cluster.advance(5)
        for _ in range(2):
            restart(last, requirepass="new")
            assert call(last, "SET key 1", "new") != b"OK"
            assert settled(cluster) == ["other"]
        assert "no effect" in last.log_text()
        restart(last, requirepass="fresh")
        cluster.advance(5)
        assert call(first, "PING", "fresh") == b"PONG"


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("has_rules", [False, True])
def test_an_edit_does_not_override_a_change_that_its_node_has_missed(kind, has_rules) -> None:
    with kind("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, requirepass="old")
        first, _, last = cluster.nodes
        if has_rules:
            change(first, "-flushall", "old")
        cluster.advance(5)
        last.kill()
        change(first, "resetpass >other", "old")
        cluster.cut(last)
        restart(last, requirepass="new")
        early = last.raw_client()
        assert "TRYAGAIN" in str(early.pipeline("AUTH new", "PUBLISH channel 1")[1])
        cluster.heal(settle=False)
        assert settled(cluster) == ["other"]
        assert early.reply() == "closed"
        assert "requirepass has no effect: the passwords were changed while" in last.log_text()


def test_a_standalone_server_remembers_what_config_set_has_removed() -> None:
    with SimulatedServer() as cluster:
        (node,) = cluster.nodes
        restart(node, requirepass="old")
        rotate(node, "config", "old", "new")
        rotate(node, "config", "new", "other")
        change(node, "-flushall", "other")
        restart(node)
        restart(node, requirepass="new")
        assert settled(cluster) == ["other"]


@pytest.mark.slow
def test_an_edit_can_be_undone_after_a_command_has_restored_its_password(cluster) -> None:
    change(cluster.nodes[0], "resetpass >other", "old")
    change(cluster.nodes[0], "resetpass >old", "other")
    for password in "new", "old":
        restart(*cluster.nodes, requirepass=password)
        assert settled(cluster) == [password]


@pytest.mark.slow
@pytest.mark.parametrize("at_start", [False, True])
def test_a_file_without_the_default_user_restores_no_removed_password(cluster, tmp_path, at_start):
    (file := tmp_path / "acl").write_text("user reports on >x +ping\n")
    restart(*cluster.nodes, aclfile=str(file))
    first, last = cluster.nodes[0], cluster.nodes[-1]
    cluster.advance(5)
    if at_start and last is not first:
        last.kill()
    change(first, "resetpass >other", "old")
    file.write_text("user shop on >x +ping\n")
    if at_start:
        restart(last)
    else:
        assert call(last, "ACL LOAD", "other") == b"OK"
    assert settled(cluster) == ["other"]
    assert call(first, "ACL USERS", "other") == [b"default", b"shop"]


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "expected"), [(b"", "new"), (b" 0123456789abcdef", "old")])
def test_a_record_of_0_9_0_counts_only_if_no_password_has_changed(cluster, lost, expected):
    node = cluster.nodes[0]
    change(node, "-flushall", "old")
    node.kill()
    file = UsersFile(node.machine.disk, DIRECTORY)
    users = file.read()
    file.write(users | {b"": users[b""].replace(b" +", lost)})
    restart(node, requirepass="new")
    assert settled(cluster) == [expected]


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_the_first_start_after_0_9_0_keeps_a_shared_password(kind) -> None:
    with kind("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, requirepass="old")
        node = cluster.nodes[0]
        rotate(node, "config", "old", "other")
        stored = json.loads(node.machine.life_cycle.stored_settings())
        del stored["knows_removed"]
        node.machine.life_cycle.persist_settings(json.dumps(stored).encode())
        restart(node, requirepass="new")
        assert settled(cluster) == ["other"]
        assert "requirepass has no effect" in node.log_text()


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
