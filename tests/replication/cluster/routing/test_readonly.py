"""READONLY connections read the state that a follower has applied."""

from collections.abc import Iterator

import pytest
from redis.cluster import LoadBalancingStrategy

from respkv.data.keyspace.slots import slot_of
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with SimulatedCluster("--cluster-announce-replicas", "yes") as three:
        yield three


def write_and_replicate(cluster: SimulatedCluster, key: bytes, value: bytes) -> None:
    """Write a key, and wait until every node has applied the write."""
    assert cluster.at_leader(b"SET", key, value) == b"OK"
    for node in cluster.nodes:
        wait_until(lambda node=node: read_only(node, [b"GET", key])[-1] == value)


def read_only(node: SimulatedNode, *commands: list[bytes]) -> list[object]:
    return node.pipeline("READONLY", *commands)[1:]


def first_words(replies: list[object]) -> list[str]:
    return [str(reply).split(" ")[0] for reply in replies]


def test_followers_serve_reads_and_redirect_writes(cluster: SimulatedCluster) -> None:
    write_and_replicate(cluster, b"{a}k", b"v")
    leader = cluster.leader_of(b"{a}k")
    for node in cluster.nodes:
        if node is leader:
            continue
        replies = read_only(
            node, [b"GET", b"{a}k"], [b"MGET", b"{a}k", b"{a}none"], [b"SET", b"{a}k", b"w"],
            [b"READWRITE"], [b"GET", b"{a}k"], [b"READONLY"], [b"GET", b"{a}k"], [b"RESET"],
            [b"GET", b"{a}k"],
        )  # fmt: skip
        assert replies[:2] == [b"v", [b"v", None]]
        assert first_words(replies[2:]) == [
            "MOVED",
            "b'OK'",
            "MOVED",
            "b'OK'",
            "b'v'",
            "b'RESET'",
            "MOVED",
        ]
    assert read_only(leader, [b"GET", b"{a}k"], [b"SET", b"{a}k", b"w"]) == [b"v", b"OK"]


def test_a_transaction_that_only_reads_runs_on_a_follower(cluster: SimulatedCluster) -> None:
    write_and_replicate(cluster, b"{b}k", b"v")
    follower = next(node for node in cluster.nodes if node is not cluster.leader_of(b"{b}k"))
    reads = [[b"MULTI"], [b"GET", b"{b}k"], [b"EXISTS", b"{b}k"], [b"EXEC"]]
    assert read_only(follower, *reads)[-1] == [b"v", 1]
    writes = [[b"MULTI"], [b"GET", b"{b}k"], [b"SET", b"{b}k", b"w"], [b"EXEC"]]
    assert first_words(read_only(follower, *writes)) == ["b'OK'", "b'QUEUED'", "MOVED", "EXECABORT"]


def test_without_readonly_every_read_is_redirected_to_the_preferred_endpoint(
    cluster: SimulatedCluster,
) -> None:
    write_and_replicate(cluster, b"{c}k", b"v")
    leader = cluster.leader_of(b"{c}k")
    follower = next(node for node in cluster.nodes if node is not leader)
    for endpoint, host in (("ip", "127.0.0.1"), ("unknown-endpoint", "")):
        assert follower.call("CONFIG", "SET", "cluster-preferred-endpoint-type", endpoint) == b"OK"
        moved = f"MOVED {slot_of(b'{c}k')} {host}:{leader.port}"
        assert str(follower.call("GET", "{c}k")) == moved
    assert follower.call("CONFIG", "SET", "cluster-preferred-endpoint-type", "ip") == b"OK"


def test_a_value_expires_on_a_follower_by_log_time(cluster: SimulatedCluster) -> None:
    assert cluster.at_leader(b"SET", b"{d}k", b"v", b"PX", b"1") == b"OK"
    wait_until(lambda: cluster.at_leader(b"EXISTS", b"{d}k") == 0)  # log time is past the deadline
    for node in cluster.nodes:
        wait_until(lambda node=node: read_only(node, [b"GET", b"{d}k"])[0] is None)


def test_a_follower_without_a_leader_serves_no_stale_reads(cluster: SimulatedCluster) -> None:
    left = cluster.nodes[2]
    others = cluster.nodes[:2]
    for node in others:
        node.pause()
    wait_until(lambda: first_words(read_only(left, [b"GET", b"{e}k"])) == ["CLUSTERDOWN"])
    cluster.resume(*others)


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_reads_from_replicas(cluster: SimulatedCluster, protocol: int) -> None:
    client = cluster.nodes[0].redis_cluster(
        protocol=protocol,
        load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN,
    )
    with client:
        for number in range(30):
            assert client.set(f"key:{number}", number)
        for number in range(30):
            value = b"%d" % number  # a follower may be a moment behind
            wait_until(lambda key=f"key:{number}", value=value: client.get(key) == value)
    served = [node.call("INFO", "commandstats") for node in cluster.nodes]
    assert all(b"cmdstat_readonly" in text for text in served)
