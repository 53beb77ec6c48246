"""What the clients of cluster mode see of failovers on request, restarts and moves of replicas."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.sockets import let_pass
from tests.harness.wait import wait_until
from tests.replication.cluster.routing.test_fan_out import killed, take_over

COMMANDS = (
    "BLPOP {%s}list 0",
    "XREAD BLOCK 0 STREAMS {%s}stream $",
    "INCR {%s}count",
    "GET {%s}count",
    "EVAL return(redis.call('INCR',KEYS[1])) 1 {%s}count",
)


def follow(cluster: SimulatedCluster, command: str) -> Any:
    """Send a command to the first node and follow MOVED; fail at any other error."""
    node = cluster.nodes[0]
    while str(reply := node.call(*command.split())).startswith("MOVED"):
        node = next(each for each in cluster.nodes if str(reply).endswith(f":{each.port}"))
    assert not isinstance(reply, Exception), command
    return reply


def assert_healthy(node: SimulatedNode) -> None:
    info = node.call("CLUSTER", "INFO")
    assert b"cluster_state:ok" in info
    assert b"cluster_slots_ok:16384" in info


@contextmanager
def repeating(cluster: SimulatedCluster, *checks: Callable[[], object]) -> Iterator[None]:
    """Run each check again and again during the block."""
    is_over = False

    def repeat(check: Callable[[], object]) -> None:
        while not is_over:
            check()
            let_pass(cluster.world, 0.03)

    for check in checks:
        cluster.spawn(partial(repeat, check))
    cluster.advance(0.1)
    yield
    is_over = True


def slow_down(cluster: SimulatedCluster) -> None:
    """Make elections last long enough to be seen."""
    for sender in cluster.nodes:
        for recipient in cluster.nodes:
            cluster.delay(sender, recipient, 0.02)


def test_requested_failovers_cause_only_redirects(cluster: SimulatedCluster) -> None:
    first, second, _ = cluster.nodes
    tag = cluster.key_led_by(first).decode()
    slow_down(cluster)
    calls = [partial(follow, cluster, command % tag) for command in COMMANDS]
    with repeating(
        cluster, *calls, partial(assert_healthy, first), partial(assert_healthy, second)
    ):
        for _ in range(30):  # each asks for the leadership as soon as it has lost it
            for node in (second, first):
                node.call("CLUSTER", "FAILOVER")
            cluster.advance(0.01)
        cluster.advance(0.3)
    assert int(second.info("respkv")["term"]) > 2


def test_a_transfer_that_finds_no_quorum_fails_the_cluster_state(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    cluster.cut(node)
    assert node.call("CLUSTER", "FAILOVER", "FORCE") == b"OK"
    cluster.advance(2.5)
    assert b"cluster_slots_ok:0" in node.call("CLUSTER", "INFO")


@pytest.mark.slow
@pytest.mark.parametrize("work", ["stop", "drain", "join"])
def test_planned_work_causes_only_redirects(work: str) -> None:
    with SimulatedCluster(count=4) as cluster:
        first, *_, last = cluster.nodes
        tags = [key.decode() for key in cluster.keys_led_by(last, 2)]
        calls = [partial(follow, cluster, command % tag) for command in COMMANDS for tag in tags]
        staying = cluster.nodes[:3] if work == "stop" else cluster.nodes
        slow_down(cluster)
        with repeating(cluster, *calls, *[partial(assert_healthy, node) for node in staying]):
            if work == "stop":
                last.machine.handle(last.machine.shut_down)
            elif work == "drain":
                assert b"moves" in first.call(
                    "RESPKV.MEMBERS", "DRAIN", last.call("CLUSTER", "MYID")
                )
            else:
                joining = cluster.start_joining_node()
                wait_until(lambda: isinstance(first.call("RESPKV.MEMBERS", "ADD", joining), bytes))
            cluster.advance(8)
        assert len(cluster.leaders()) == (5 if work == "join" else 3)


@pytest.mark.slow
def test_shard_subscriptions_last_as_long_as_the_replica() -> None:
    with SimulatedCluster("--cluster-partitions", "4", count=4) as cluster:
        first, *_, last = cluster.nodes
        channel = cluster.key_led_by(last)
        clients = {node: node.raw_client() for node in cluster.nodes}
        replies = {node: client.call("SSUBSCRIBE", channel) for node, client in clients.items()}
        (outside,) = [node for node in replies if str(replies[node]).startswith("MOVED")]
        del clients[outside]
        take_over(next(iter(clients)), channel)
        assert cluster.at_leader(b"SPUBLISH", channel, b"moved") == 1
        assert [each.reply() for each in clients.values()] == [[b"smessage", channel, b"moved"]] * 3
        first.call("RESPKV.MEMBERS", "DRAIN", last.call("CLUSTER", "MYID"))
        assert clients[last].reply() == [b"sunsubscribe", channel, 0]


def test_wait_reaches_the_number_of_connected_replicas() -> None:
    with SimulatedCluster(count=4) as cluster:
        cluster.nodes[3].kill()
        cluster.wait_ready()
        for node in cluster.running():
            replicas = int(node.info("replication")["connected_slaves"])
            assert replicas >= 1
            for key in cluster.keys_led_by(node, 6):
                wait, wait_aof = f"WAIT {replicas} 500", f"WAITAOF 1 {replicas} 500"
                before, _, stored, synced = node.pipeline(
                    wait_aof, ["SET", key, "v"], wait, wait_aof
                )
                assert min(before[1], stored, synced[1]) >= replicas


def test_a_map_from_another_connection_counts(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    key = cluster.key_led_by(node)
    node.call("SET", key, "v")
    with killed(cluster, cluster.nodes[2]):
        clients = {name: node.raw_client() for name in ("fresh", "stale", "elsewhere")}
        for name, client in clients.items():
            client.call("CLIENT", "SETINFO", "LIB-NAME", name)
        for name in ("fresh", "stale"):
            node.pipeline(f"CLIENT SETINFO LIB-NAME {name}", "CLUSTER NODES")
    node.pipeline("CLIENT SETINFO LIB-NAME fresh", "CLUSTER NODES")
    for name in ("fresh", "elsewhere"):
        assert clients[name].pipeline("KEYS *", "DBSIZE") == [[key], 1]
    assert "A master has come back" in str(clients["stale"].call("KEYS", "*"))


@pytest.mark.parametrize("has_neighbor", [False, True])
def test_a_process_with_an_old_map_from_another_node_gets_one_error(cluster, has_neighbor):
    node = cluster.nodes[0]
    greeting = "CLIENT SETINFO LIB-NAME " + ("pooled" if has_neighbor else "redis-py(app)")
    commands = "KEYS *", "DBSIZE", "SCAN 0"
    with killed(cluster, cluster.nodes[2]):
        clients = {command: node.raw_client() for command in commands}
        for command, client in clients.items():
            client.pipeline(greeting, command)
    if has_neighbor:
        node.pipeline(greeting, "CLUSTER SLOTS", "KEYS *")
    for command, client in clients.items():
        refused, repeated = client.pipeline(command, command)
        assert "A master has come back" in str(refused)
        assert not isinstance(repeated, Exception)


def test_a_hash_tag_is_listed_in_one_call_also_by_its_former_master(
    cluster: SimulatedCluster,
) -> None:
    first, second, _ = cluster.nodes
    keys = [b"{%b}" % tag for tag in cluster.keys_led_by(first, 6)]
    first.pipeline(*[["SET", key, "v"] for key in keys])
    take_over(second, keys[0])
    for node in (first, second):
        for key in keys:
            assert node.call("SCAN", "0", "MATCH", key + b"*", "COUNT", "100") == [b"0", [key]]
            assert node.call("KEYS", key + b"*") == [key]


def test_a_node_that_has_lost_all_slots_always_regains_the_same_ones_first():
    with SimulatedCluster("--cluster-partitions", "6") as cluster:
        node, other = cluster.nodes[:2]

        def first_slots():
            cluster.advance(0.05)
            return [first for first, _, port in node.led_slots() if port == node.port]

        lowest = first_slots()[:1]
        for _ in range(2):
            assert other.call("CLUSTER", "FAILOVER") == b"OK"
            wait_until(lambda: not first_slots())
            wait_until(first_slots)
            assert first_slots() == lowest
            cluster.wait_settled()
            cluster.advance(0.5)
