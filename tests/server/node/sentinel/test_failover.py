"""Requested and unplanned failovers, as seen on the client ports of simulated nodes."""

from collections.abc import Iterator

import pytest

from respkv.replication.consensus.restrictions import DISK_FULL
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until

FAILOVER = "SENTINEL FAILOVER mymaster"


@pytest.fixture
def cluster() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster("--report-role", "actual") as cluster:
        yield cluster


def term_of(cluster: SimulatedReplicatedCluster) -> int:
    fields = cluster.leader().call("SENTINEL", "MASTER", "mymaster")
    return int(fields[fields.index(b"config-epoch") + 1])


@pytest.mark.slow
def test_any_node_moves_the_leadership_once_and_for_good(cluster) -> None:
    for number in range(1, 4):
        before, term = cluster.leader(), term_of(cluster)
        with InlineClient(cluster.followers()[0] if number % 2 else before) as client:
            replies = client.pipeline(FAILOVER, FAILOVER, "INCR count")
        assert replies == [b"OK", "INPROG Failover already in progress", number]
        cluster.advance(3)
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


def test_a_user_needs_the_permission_to_run_failover(cluster) -> None:
    leader, term = cluster.leader(), term_of(cluster)
    leader.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-@dangerous")
    with InlineClient(cluster.followers()[0], login="app secret") as client:
        assert client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")[1] == b"%d" % leader.port
        assert client(FAILOVER).startswith("NOPERM")
        assert client.pipeline("MULTI", FAILOVER, "EXEC")[2][0].args[0].startswith("NOPERM")
    cluster.advance(1)
    assert term_of(cluster) == term


def wait_for_successor(followers) -> None:
    wait_until(lambda: any(node.call("ROLE")[0] == b"master" for node in followers))


@pytest.mark.parametrize("stops", [False, True])
def test_a_client_that_closes_at_a_planned_switch_has_no_unanswered_write(cluster, stops) -> None:
    old, followers = cluster.leader(), cluster.followers()
    client = InlineClient(old)
    for follower in followers:
        cluster.delay(follower, old, 0.02)
    writer = cluster.spawn(lambda: list(iter(lambda: client("INCR count"), "closed")))
    cluster.advance(0.05)
    if stops:
        old.machine.handle(old.machine.shut_down)
    else:
        old.call(*FAILOVER.split())
    wait_for_successor(followers)
    client.close()
    cluster.advance(1)
    assert int(cluster.leader().call("GET", "count")) == len(writer.result())


def test_the_old_leader_serves_the_clients_that_stay_and_pops_nothing_for_the_others(
    cluster,
) -> None:
    old, followers = cluster.leader(), cluster.followers()
    leaving, staying, writer = InlineClient(old), InlineClient(old), InlineClient(old)
    for count, client in enumerate((leaving, staying), 1):
        client.send_all("BLPOP jobs 0")
        wait_until(lambda count=count: old.blocked_clients() == count)
    writer(FAILOVER)
    wait_for_successor(followers)
    writer.send_all("INCR count")
    assert old.call("GET", "count") is None  # reads go on
    followers[0].call("RPUSH", "jobs", "job")
    leaving.close()
    assert staying.reply() == [b"jobs", b"job"]
    assert writer.reply() == 1


def test_writes_resume_if_no_follower_takes_over(cluster) -> None:
    leader = cluster.leader()
    for node in cluster.followers():
        node.machine.node.replica.raft.restrict(DISK_FULL)
    client = InlineClient(leader)
    client.socket.settimeout(0.3)
    client(FAILOVER)
    assert [client("INCR count") for _ in range(20)] == list(range(1, 21))


def test_a_crashed_leader_returns_as_a_follower(cluster) -> None:
    old = cluster.leader()
    old.kill()
    new, term = cluster.leader(), term_of(cluster)
    cluster.start(old)
    cluster.advance(2)
    assert (cluster.leader(), term_of(cluster)) == (new, term)


@pytest.mark.parametrize(
    "channel", ["__Booksleeve_MasterChanged", "a:__Booksleeve_MasterChanged", ""]
)
def test_stackexchange_redis_learns_of_a_promotion(cluster, channel: str) -> None:
    clients = {node: (InlineClient(node), InlineClient(node)) for node in cluster.followers()}
    for dotnet, _ in clients.values():
        dotnet("CLIENT SETINFO lib-name SE.Redis-DC")
    cluster.leader().kill()
    new = cluster.leader()
    cluster.advance(0.5)  # subscribers are disconnected, and return
    subscriber = InlineClient(new)
    subscriber("PSUBSCRIBE *")
    if channel:
        subscriber(f"SUBSCRIBE {channel}")
        for _ in range(7):  # the library discards those of the first five seconds
            cluster.advance(1)
            assert subscriber.reply() == [b"message", channel.encode(), b"*"]
    else:
        cluster.advance(2)
        assert subscriber("PING") == [b"pong", b""]
    for node, (dotnet, plain) in clients.items():
        assert dotnet("PING") == ("closed" if node is new and not channel else b"PONG")
        assert plain("PING") == b"PONG"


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


def test_the_refused_commands_of_redis_name_the_one_that_fails_over(cluster) -> None:
    with InlineClient(cluster.followers()[0]) as client:
        for refusal in client.pipeline("FAILOVER", "REPLICAOF NO ONE"):
            assert "send SENTINEL FAILOVER" in refusal
