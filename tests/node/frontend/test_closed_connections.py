"""A closed connection is freed by reference counting, whatever its client was doing."""

import socket
from collections.abc import Iterator

import pytest

from tests.harness.local_cluster import LocalCluster, LocalNode, reset
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

PROGRAM = ("tests.processes.injection.leak_server",)
REMEMBERED_MAX = 2  # fields such as `current_client` hold the most recent ones
ACTIVITIES = {
    "idle": ["PING"],
    "writing": ["SET {k}a 1", "GET {k}a", "INCR {k}a"],
    "in a transaction": ["WATCH {k}a", "MULTI", "SET {k}a 1"],
    "after a transaction": ["MULTI", "SET {k}a 1", "EXEC"],
    "running scripts": ["EVAL \"return redis.call('SET', KEYS[1], 1)\" 1 {k}a"],
    "subscribed": ["SUBSCRIBE channel", "PSUBSCRIBE c*"],
    "tracking": ["HELLO 3", "CLIENT TRACKING ON", "GET {k}a"],
    "monitoring": ["MONITOR"],
    "blocked": ["BLPOP {k}jobs 0"],
    "blocked with a timeout": ["BLPOP {k}jobs 1000", "PING"],
    "blocked behind a write": ["SET {k}a 1", "XREAD BLOCK 0 STREAMS {k}events $"],
    "waiting for replicas": ["SET {k}a 1", "WAIT 9 0"],
    "asking all partitions": ["DBSIZE", "KEYS *"],
    "quitting": ["SET {k}a 1", "QUIT"],
}


@pytest.fixture(scope="module", params=["leader", "follower", "cluster mode"])
def node(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LocalNode]:
    kind = LocalCluster if request.param == "cluster mode" else LocalReplicated
    with kind(tmp_path_factory.mktemp("nodes"), program=PROGRAM) as cluster:
        if request.param == "cluster mode":
            yield cluster.leader_of(b"k")
        else:
            yield cluster.leader() if request.param == "leader" else cluster.followers()[0]


@pytest.mark.parametrize("activity", ACTIVITIES)
def test_a_closed_connection_is_freed(node: LocalNode, activity: str) -> None:
    for close in (socket.socket.close, reset):
        for is_committed in (False, True) * 3:
            connection = node.connect()
            connection.sendall("".join(f"{line}\r\n" for line in ACTIVITIES[activity]).encode())
            if is_committed:
                node.call("SET", "{k}barrier", "1")
            close(connection)
    wait_until(
        lambda: node.call("LOLWUT") <= REMEMBERED_MAX,
        lambda: f"{node.call('LOLWUT')} closed connections are still in memory",
        seconds=10,
    )
