"""Expiry of keys and fields emits its event and its invalidation exactly once, and promptly."""

from collections.abc import Iterator

import pytest

from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster

OPTIONS = ("--notify-keyspace-events", "KA", "--enable-debug-command", "yes")
COMMIT_SECONDS = 0.03
KEY = ["SET k v PX 150"]
FIELD = ["HSET k lasting v", "HSETEX k PX 150 FIELDS 1 f v"]
LAST_FIELD = FIELD[1:]


class Observer:
    """A client of one node, a subscriber to the events of the key `k`, and a tracking client."""

    def __init__(self, cluster: SimulatedCluster, node_number: int) -> None:
        self.cluster = cluster
        node = cluster.nodes[node_number]
        self.client, self._subscriber, self._tracker = (Client(node.connect()) for _ in range(3))
        self._subscriber.call("SUBSCRIBE", "__keyspace@0__:k")
        self._tracker.pipeline("HELLO 3", "CLIENT TRACKING ON BCAST PREFIX k")

    def begin(self, commands: list[str], sweeps: bool) -> None:
        for node in self.cluster.nodes:
            with Client(node.connect()) as client:
                assert client.call("DEBUG", "SET-ACTIVE-EXPIRE", str(int(sweeps))) == b"OK"
        self.client.pipeline("DEL k", "SADD {k}set a", *commands)
        self.after(COMMIT_SECONDS)

    def after(self, seconds: float) -> tuple[str, int]:
        """Let time pass; return the events and the number of invalidations since the last call."""
        self.cluster.advance(seconds)
        self._subscriber.send("PING")
        self._tracker.send("PING")
        events = [message[2].decode() for message in iter(self._subscriber.reply, [b"pong", b""])]
        return " ".join(events), len(list(iter(self._tracker.reply, b"PONG")))


@pytest.fixture(params=["cluster", "leader", "follower"])
def observer(request: pytest.FixtureRequest) -> Iterator[Observer]:
    if request.param == "cluster":
        with SimulatedCluster(*OPTIONS, "--cluster-partitions", "1") as cluster:
            yield Observer(cluster, leading(cluster).index(True))
    else:
        with SimulatedReplicatedCluster(*OPTIONS) as cluster:
            yield Observer(cluster, leading(cluster).index(request.param == "leader"))


def leading(cluster: SimulatedCluster) -> list[bool]:
    return [node.machine.node.replicas()[0].leads for node in cluster.nodes]


@pytest.mark.slow
def test_untouched_data_expires_within_a_tick(observer: Observer) -> None:
    for setup, events in [(KEY, "expired"), (FIELD, "hexpired"), (LAST_FIELD, "hexpired del")] * 2:
        observer.begin(setup, sweeps=True)
        assert observer.after(0.25) == (events, 1)
        assert observer.after(1.1) == ("", 0)


@pytest.mark.slow
def test_a_read_expires_what_it_touches(observer: Observer) -> None:
    script = ["EVAL_RO", "return redis.call('EXISTS', KEYS[1])", "1", "k"]
    for setup, reads, events in [
        (KEY, ["GET k", "TTL k"], "expired"),
        (KEY, ["MULTI", "EXISTS k", "EXEC"], "expired"),
        (KEY, [script], "expired"),
        (KEY, ["INCR {k}n", "GET k"], "expired"),
        (FIELD, ["HGET k f"], "hexpired"),
        (LAST_FIELD, ["TYPE k"], "hexpired del"),
    ]:
        for log_time_moves in (False, True):
            observer.begin(setup, sweeps=False)
            assert observer.after(0.2) == ("", 0)
            if log_time_moves:
                observer.client.call("INCR", "{k}n")
            observer.client.pipeline(*reads)
            assert observer.after(COMMIT_SECONDS) == (events, 1), reads


def test_a_write_expires_what_it_replaces(observer: Observer) -> None:
    for setup, write, events in [
        (KEY, "SET k w", "expired set"),
        (KEY, "SETEX k 100 w", "expired set expire"),
        (KEY, "MSET k w", "expired set"),
        (KEY, "RENAME {k}set k", "expired rename_to"),
        (KEY, "SUNIONSTORE k {k}set", "expired sunionstore"),
        (KEY, "ZUNIONSTORE k 1 {k}none", "expired"),
        (FIELD, "HSET k f w", "hexpired hset"),
        (FIELD, "SET k w", "hexpired set"),
        (LAST_FIELD, "SET k w", "hexpired del set"),
        (LAST_FIELD, "LPUSH k w", "hexpired del lpush"),
    ]:
        observer.begin(setup, sweeps=False)
        observer.after(0.2)
        observer.client.pipeline(write)
        assert observer.after(COMMIT_SECONDS)[0] == events, write


@pytest.mark.slow
def test_watch_notices_a_field_deadline_that_passes_after_it(observer: Observer) -> None:
    for sweeps in (False, True):
        observer.begin(FIELD, sweeps)
        for expected in (None, [1]):  # the second WATCH comes after the deadline
            observer.client.call("WATCH", "k")
            observer.after(0.3)
            assert observer.client.pipeline("MULTI", "HSET k g v", "EXEC")[-1] == expected
