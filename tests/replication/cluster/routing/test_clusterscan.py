"""CLUSTERSCAN and CLUSTER SLOT-STATS cover every key once."""

from collections import Counter
from collections.abc import Iterator

import pytest

from respkv.data.keyspace.slots import slot_of
from tests.harness.simulated import SimulatedCluster

KEYS = sorted([b"k%d" % n for n in range(60)] + [b"{a}%d" % n for n in range(5)])


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with SimulatedCluster() as cluster:
        for node in cluster.nodes:  # the others reply MOVED
            node.pipeline(*[["SET", key, "1"] for key in KEYS])
        yield cluster


def scan(cluster: SimulatedCluster, *options: bytes) -> Iterator[bytes]:
    (cursor,) = {node.call("CLUSTERSCAN", "0", *options)[0] for node in cluster.running()}
    while cursor != b"0":
        cursor, keys = cluster.at_leader(b"CLUSTERSCAN", cursor, *options)
        yield from keys


def test_a_scan_survives_the_loss_of_a_leader_and_applies_filters(
    cluster: SimulatedCluster,
) -> None:
    keys = scan(cluster, b"COUNT", b"2")
    first = next(keys)
    cluster.leader_of(first).kill()
    cluster.wait_ready()
    assert sorted([first, *keys]) == KEYS
    assert sorted(scan(cluster, b"SLOT", b"%d" % slot_of(b"a"))) == KEYS[-5:]
    assert sorted(scan(cluster, b"MATCH", b"{a}[34]")) == KEYS[-2:]
    assert not list(scan(cluster, b"TYPE", b"list"))
    assert str(cluster.running()[0].call("CLUSTERSCAN", "7")) == "ERR Invalid cursor"


def test_slot_stats_count_each_key_on_its_leader(cluster: SimulatedCluster) -> None:
    rows = [
        row
        for node in cluster.nodes
        for row in node.pipeline("CLUSTER SLOT-STATS SLOTSRANGE 0 4999")[0]
    ]
    counts = Counter(map(slot_of, KEYS))
    assert sorted(rows) == [[slot, [b"key-count", counts[slot]]] for slot in range(5_000)]
    node, fullest = cluster.leader_of(b"a"), [[slot_of(b"a"), [b"key-count", 5]]]
    call = "CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1"
    assert node.pipeline("MULTI", call, "EXEC")[2] == [fullest]
    assert node.call("EVAL", "return redis.call(unpack(ARGV))", "1", "a", *call.split()) == fullest
    assert len({node.call("CLUSTER", "MYSHARDID") for node in cluster.nodes}) == 3
