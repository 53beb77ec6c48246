"""No element is served to a blocked call that is closed, killed, timed out or unreachable."""

from collections.abc import Iterator

import pytest

from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

# Blocking command -> the push that would serve it, a read, and its reply if nothing was popped.
KINDS = {
    "BLPOP {q} 0": ("RPUSH {q} job", "LLEN {q}", 1),
    "BLMOVE {q} {q}taken LEFT LEFT 0": ("RPUSH {q} job", "LLEN {q}", 1),
    "BLMPOP 0 1 {q} LEFT": ("RPUSH {q} job", "LLEN {q}", 1),
    "BZPOPMIN {q} 0": ("ZADD {q} 1 job", "ZCARD {q}", 1),
    "XREADGROUP GROUP g c BLOCK 0 STREAMS {q}s >": ("XADD {q}s * a b", "XPENDING {q}s g - + 9", []),
}


@pytest.fixture
def replicated() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster() as cluster:
        yield cluster


def blocked(node: SimulatedNode, command: str) -> Client:
    client = node.raw_client()
    client.send_all(command)
    wait_until(node.blocked_clients)
    return client


def close_before_the_commit(cluster: SimulatedCluster, node: SimulatedNode, command: str) -> None:
    """Close the client, then push, both before the blocking command commits."""
    push, read, expected = KINDS[command]
    assert node.call(*"XGROUP CREATE {q}s g $ MKSTREAM".split()) == b"OK"
    for each in cluster.nodes:
        each.hang_disk(0.3)
    with node.raw_client() as consumer:
        consumer.send_all(command)
        cluster.advance(0.01)
    cluster.advance(0.01)
    assert node.pipeline(push, read)[1] == expected
    wait_until(lambda: node.info("clients")["connected_clients"] == "1")
    assert node.blocked_clients() == 0


@pytest.mark.parametrize("command", KINDS)
def test_a_client_that_closes_before_its_call_commits(
    cluster: SimulatedCluster, command: str
) -> None:
    close_before_the_commit(cluster, cluster.leader_of(b"q"), command)


@pytest.mark.parametrize("command", KINDS)
def test_a_client_of_a_follower_that_closes_before_its_call_commits(
    replicated: SimulatedReplicatedCluster, command: str
) -> None:
    close_before_the_commit(replicated, replicated.followers()[0], command)


@pytest.mark.parametrize("killer", ["same node", "leader", "other follower"])
def test_a_killed_client_pops_nothing_after_client_kill_replies(
    replicated: SimulatedReplicatedCluster, killer: str
) -> None:
    home, other = replicated.followers()
    node = {"same node": home, "leader": replicated.leader(), "other follower": other}[killer]
    worker = home.raw_client()
    number = worker.call("CLIENT", "ID")
    worker.send_all("BLPOP jobs 0")
    wait_until(home.blocked_clients)
    for each in replicated.nodes:
        each.hang_disk(0.3)
    for _ in range(5):  # fill the follower's window of in-flight batches
        home.raw_client().send_all("INCR n")
        replicated.advance(0.005)
    assert node.call("CLIENT", "KILL", "ID", str(number)) == 1
    assert node.pipeline("RPUSH jobs job", "LLEN jobs") == [1, 1]


def test_a_timed_out_call_pops_nothing(
    replicated: SimulatedReplicatedCluster,
) -> None:
    leader, follower = replicated.leader(), replicated.followers()[0]
    worker = blocked(follower, "BRPOP jobs 0.2")
    follower.pause()
    replicated.advance(0.3)  # less than an election timeout
    assert leader.pipeline("RPUSH jobs job", "LLEN jobs") == [1, 1]
    follower.resume()
    assert worker.reply() is None


@pytest.mark.parametrize("meanwhile", ["times out", "closes", "waits on"])
def test_calls_of_a_frozen_follower_pop_nothing_until_it_resumes(
    replicated: SimulatedReplicatedCluster, meanwhile: str
) -> None:
    leader, follower = replicated.leader(), replicated.followers()[0]
    worker = blocked(follower, "BRPOP jobs 2" if meanwhile == "times out" else "BRPOP jobs 0")
    follower.pause()
    replicated.advance(0.8)
    assert leader.pipeline("RPUSH jobs job", "LLEN jobs") == [1, 1]
    if meanwhile == "closes":
        worker.close()
    replicated.advance(2)
    replicated.resume(follower)
    replicated.advance(1)
    if meanwhile == "waits on":
        assert (worker.reply(), leader.call("LLEN", "jobs")) == ([b"jobs", b"job"], 0)
    else:
        assert leader.call("LLEN", "jobs") == 1


def test_a_call_that_waits_for_a_leader_is_withdrawn_when_its_client_closes() -> None:
    with SimulatedReplicatedCluster("--cluster-hold-ms", "60000") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        cluster.cut(follower)
        with follower.raw_client() as worker:
            cluster.advance(2)
            worker.send_all("BLPOP jobs 0")
            cluster.advance(0.1)
        assert leader.call("RPUSH", "jobs", "job") == 1
        cluster.heal()
        assert follower.call("LLEN", "jobs") == 1


def test_a_call_whose_entry_is_lost_is_not_repeated_for_a_closed_client() -> None:
    with SimulatedReplicatedCluster("--cluster-hold-ms", "60000") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        cluster.cut(leader)
        with leader.raw_client() as worker:
            worker.send_all("BLPOP jobs 0")
            cluster.advance(0.1)
        assert follower.call("RPUSH", "jobs", "job") == 1
        cluster.heal()
        assert leader.call("LLEN", "jobs") == 1


@pytest.mark.slow
def test_a_timeout_keeps_running_across_a_failover() -> None:
    with SimulatedReplicatedCluster(count=5) as cluster:
        leader, home = cluster.leader(), cluster.followers()[-1]
        blocked(home, "BLPOP jobs 3")
        cluster.advance(1)
        leader.kill()
        cluster.advance(1.8)
        assert home in cluster.followers()
        successor = cluster.leader()
        home.pause()
        cluster.advance(0.3)
        assert successor.pipeline("RPUSH jobs job", "LLEN jobs") == [1, 1]


@pytest.mark.parametrize("call", ["BLPOP queue:jobs 0", "BLMOVE queue:jobs taken LEFT LEFT 0"])
def test_calls_that_a_follower_closed_without_a_leader_end_when_that_leader_is_back(
    replicated: SimulatedReplicatedCluster, call: str
) -> None:
    leader, (home, other) = replicated.leader(), replicated.followers()
    worker = blocked(home, call)
    leader.pause()
    other.pause()
    assert worker.reply() == "closed"
    replicated.advance(1)
    replicated.resume(leader, other)
    replicated.advance(0.2)
    assert leader.pipeline("RPUSH queue:jobs job", "LLEN queue:jobs") == [1, 1]


def test_a_client_that_is_killed_and_served_in_one_transaction_gets_the_element(
    replicated: SimulatedReplicatedCluster,
) -> None:
    node = replicated.leader()
    worker = node.raw_client()
    number = worker.call("CLIENT", "ID")
    worker.send_all("BLPOP jobs 0")
    wait_until(node.blocked_clients)
    assert node.pipeline("MULTI", f"CLIENT KILL ID {number}", "RPUSH jobs job", "EXEC")[-1] == [
        1,
        1,
    ]
    assert worker.replies(2) == [[b"jobs", b"job"], "closed"]
