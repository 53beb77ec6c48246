"""Five nodes, leaders that die in a script, and reads from followers."""

import pytest

from respkv.replication.consensus.restrictions import STATE_LOST
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.proxy.application import Application
from tests.proxy.simulated import SimulatedProxy


@pytest.fixture
def five():
    with SimulatedReplicatedCluster(count=5) as cluster:
        yield cluster


def runs_script(node) -> bool:
    return node.machine.node.replica.is_script_running()


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_two_of_five_nodes_fail_together(five, fault) -> None:
    leader, follower = five.leader(), five.followers()[0]
    application = Application(SimulatedProxy(five, follower), rest_seconds=0.02)
    five.advance(0.1)
    for node in (leader, follower):
        getattr(node, fault)()
    five.advance(2)
    application.finish()
    assert application.longest < 2


@pytest.mark.slow
def test_a_proxy_leaves_two_of_five_nodes_one_after_the_other(five) -> None:
    proxy = SimulatedProxy(five, nodes=[five.leader()])
    application = Application(proxy, rest_seconds=0.02)
    for _ in range(2):
        five.advance(0.5)
        proxy.node.kill()
    five.advance(0.5)
    application.finish()


@pytest.mark.slow
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_script_in_which_two_leaders_were_lost_meets_no_third(five, role) -> None:
    leader, followers = five.leader(), five.followers()
    if role == "follower":
        followers[0].machine.node.replica.raft.restrict(STATE_LOST)
    proxy = SimulatedProxy(five, leader if role == "leader" else followers[0])
    client = proxy.client("PING")
    client.send("EVAL", "redis.call('INCR', 'n') while true do end", "0")
    for _ in range(2):
        wait_until(lambda: any(map(runs_script, five.running())))
        next(filter(runs_script, five.running())).kill()
    five.advance(2)
    assert not any(map(runs_script, five.running()))
    error = str(client.reply())
    assert "was not run" in error or "nothing was changed" in error
    assert proxy.client().call("INCR", "n") == 1


def test_readonly_holds_after_a_move(cluster) -> None:
    leader, (first, second) = cluster.leader(), cluster.followers()
    proxy = SimulatedProxy(cluster, first)
    client = proxy.client("SET k v", "READONLY")
    proxy.on_link = lambda link: link.node is leader and link.sever()
    first.kill()
    assert client.pipeline("GET k", "INCR n") == [b"v", 1]
    assert proxy.node is second
    leader.pause()
    assert client.call("GET", "k") == b"v"  # any other read would need the leader
