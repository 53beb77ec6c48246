"""The users of an aclfile do not outlive it unnoticed."""

from collections.abc import Iterator

import pytest

from respkv.server.node.acl.files import UsersFile
from respkv.testing.simulation.machine import DIRECTORY
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.replication.cluster.settings.nodes import call, restart


@pytest.fixture(params=[SimulatedServer, SimulatedReplicatedCluster])
def cluster(request, tmp_path) -> Iterator[SimulatedCluster]:
    file = tmp_path / "acl"
    file.write_text("user contractor on >old ~* +@all\nuser default on >admin ~* &* +@all\n")
    with request.param("--cluster-secret", "s") as cluster:
        restart(*cluster.nodes, aclfile=str(file))
        cluster.advance(3)
        yield cluster


def users(cluster: SimulatedCluster, password: str = "admin") -> list[bytes]:
    cluster.advance(3)
    return call(cluster.nodes[-1], "ACL USERS", password)


def refusal_without_file(node) -> str:
    node.kill()
    node.machine.options.pop("aclfile", None)
    return node.launch_until_exit()


def test_the_start_is_refused_until_the_users_are_kept(cluster) -> None:
    node = cluster.nodes[0]
    for _ in range(2):
        assert "could log in: contractor, default. Restore it" in refusal_without_file(node)
    for choice in "keep", None:
        restart(node, users_without_aclfile=choice)
        assert users(cluster) == [b"contractor", b"default"]
    assert "can log in" not in node.log_text()


def test_dropping_removes_the_users_once_and_never_opens_the_server(cluster) -> None:
    cluster.nodes[0].machine.options |= {"users-without-aclfile": "drop"}
    assert "would allow access without a password" in refusal_without_file(cluster.nodes[0])
    restart(*cluster.nodes, aclfile=None, users_without_aclfile="drop", requirepass="new")
    assert users(cluster, "new") == [b"default"]
    assert call(cluster.nodes[0], "ACL SETUSER shop on", "new") == b"OK"
    for choice in "drop", None:
        restart(*cluster.nodes, users_without_aclfile=choice)
        assert users(cluster, "new") == [b"default", b"shop"]
    assert "still stored" not in cluster.nodes[0].log_text()


def test_a_removal_under_an_older_release_only_warns(cluster) -> None:
    node = cluster.nodes[0]
    node.kill()
    file = UsersFile(node.machine.disk, DIRECTORY)
    stored = file.read()
    file.write(stored | {b"": stored[b""].replace(b"aclfile", b"")})  # as 0.9.0 writes it
    restart(node, aclfile=None)
    assert users(cluster) == [b"contractor", b"default"]
    assert "still stored, and can log in: contractor" in node.log_text()
