"""SENTINEL FAILOVER, on the client ports of simulated nodes."""

from collections.abc import Iterator

import pytest

from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

FAILOVER = "SENTINEL FAILOVER mymaster"


@pytest.fixture
def cluster() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster() as cluster:
        yield cluster


def term_of(cluster: SimulatedReplicatedCluster) -> int:
    fields = cluster.leader().call("SENTINEL", "MASTER", "mymaster")
    return int(fields[fields.index(b"config-epoch") + 1])


def test_any_node_moves_the_leadership_once_and_for_good(cluster) -> None:
    for number in range(1, 4):
        before, term = cluster.leader(), term_of(cluster)
        with InlineClient(cluster.followers()[0] if number % 2 else before) as client:
            replies = client.pipeline(FAILOVER, FAILOVER, "INCR count")
        assert replies == [b"OK", "INPROG Failover already in progress", number]
        cluster.advance(3)  # time enough for the preferred leader to take over again
        assert cluster.leader() is not before
        assert term_of(cluster) == term + 1


def test_requests_at_several_nodes_cause_one_failover(cluster) -> None:
    term = term_of(cluster)
    clients = [InlineClient(node) for node in cluster.nodes]
    for client in clients:
        client.send_all(FAILOVER)
    assert b"OK" in [client.reply() for client in clients]
    cluster.advance(3)
    assert term_of(cluster) == term + 1


def test_a_follower_that_is_down_is_not_chosen(cluster) -> None:
    leader, (down, successor) = cluster.leader(), cluster.followers()
    down.kill()
    with InlineClient(leader) as client:
        assert client(FAILOVER) == b"OK"
        cluster.advance(3)
        assert cluster.leader() is successor
        successor.kill()
        cluster.advance(3)
        assert client(FAILOVER) == "NOGOODSLAVE No suitable replica to promote"


def test_before_the_upgrade_only_the_leader_accepts_it(cluster) -> None:
    leader, follower = cluster.leader(), cluster.followers()[0]
    for node in cluster.nodes:
        node.machine.node.cluster.view.semantics = 4
    with InlineClient(follower) as at_follower, InlineClient(leader) as at_leader:
        assert "respkv cluster upgrade" in at_follower(FAILOVER)
        assert at_leader(FAILOVER) == b"OK"
    cluster.advance(1)
    assert cluster.leader() is not leader


def test_a_user_needs_the_permission_to_run_failover(cluster) -> None:
    leader, term = cluster.leader(), term_of(cluster)
    leader.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@dangerous")
    with InlineClient(cluster.followers()[0], login="app secret") as client:
        assert client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")[1] == b"%d" % leader.port
        assert client(FAILOVER).startswith("NOPERM")
        assert client.pipeline("MULTI", FAILOVER, "EXEC")[2][0].args[0].startswith("NOPERM")
    cluster.advance(1)
    assert term_of(cluster) == term


ADDRESS = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"


def test_during_an_election_the_last_leader_is_named_and_flagged_as_down(cluster) -> None:
    leader, follower = cluster.leader(), cluster.followers()[0]
    leader.kill()
    seen = set()
    with InlineClient(follower) as client:
        for _ in range(300):
            address, (fields,) = client.pipeline(ADDRESS, "SENTINEL MASTERS")
            seen.add((int(address[1]), b"s_down" in fields[fields.index(b"flags") + 1]))
    assert seen - {(leader.port, False)} == {(leader.port, True), (cluster.leader().port, False)}


def test_a_node_without_a_quorum_sends_clients_to_the_next_sentinel(cluster) -> None:
    leader = cluster.leader()
    cluster.cut(leader)
    cluster.advance(3)
    with InlineClient(leader) as client:
        assert client(ADDRESS).startswith("MASTERDOWN")
        assert client("SENTINEL MASTER mymaster").startswith("MASTERDOWN")
        assert b"master,s_down,disconnected" in client("SENTINEL MASTERS")[0]
        assert client("SENTINEL GET-MASTER-ADDR-BY-NAME other") is None
