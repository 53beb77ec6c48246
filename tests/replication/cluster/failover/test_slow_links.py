"""Long and thin links between nodes are kept busy, and carry the data about once."""

import random

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

MB = 1_000_000
THIN = 2_500_000  # bytes a second: 20 Mbit/s
FAST = 1000 * MB
OVERHEAD_MAX = 1.2


def move_away(cluster, far, round_trip, bytes_per_second):
    """Put a node behind slow links; return a function that counts the bytes to it or from it."""
    inbound, outbound = [], []
    for node in cluster.nodes:
        if node is not far:
            for links, ends in ((inbound, (node, far)), (outbound, (far, node))):
                cluster.delay(*ends, round_trip / 2)
                links.append(cluster.limit(*ends, bytes_per_second))
    return lambda to=True: sum(link.bytes_queued for link in (inbound if to else outbound))


def values(size, each=100_000):
    rng = random.Random(size)
    return {f"key:{number}": rng.randbytes(each) for number in range(size // each)}


def applied(node):
    return {at: each.applied_index for at, each in node.machine.member.partitions.replicas.items()}


def catch_up(cluster, far):
    """Return the seconds until a node has applied all that the others have now."""
    began, wanted = cluster.world.now, applied(next(n for n in cluster.nodes if n is not far))
    while not far.machine.booted or any(applied(far).get(at, 0) < wanted[at] for at in wanted):
        cluster.advance(0.02)
        assert cluster.world.now - began < 60_000_000
    return (cluster.world.now - began) / 1e6


def leave_behind(cluster, far, size):
    """Stop a node, write, and truncate the others' logs, so that it needs snapshots."""
    cluster.advance(2)  # so that it needs no snapshot of the metadata group
    far.kill()
    cluster.advance(2)
    for key, value in values(size).items():
        assert cluster.at_leader(b"SET", key.encode(), value) == b"OK"
    for node in cluster.running():
        assert node.call("SAVE") == b"OK"


def snapshots(cluster, what):
    partitions = [node.machine.member.partitions for node in cluster.running()]
    return sum(getattr(m, what) for each in partitions for m in each.snapshot_managers.values())


@pytest.mark.parametrize(
    ("size", "bytes_per_second"),
    [(3 * MB, THIN // 10), pytest.param(20 * MB, THIN, marks=pytest.mark.slow)],
)
def test_a_burst_of_writes_crosses_once(size, bytes_per_second):
    with SimulatedReplicatedCluster() as cluster:
        far, client = cluster.followers()[0], cluster.leader().redis()
        carried = move_away(cluster, far, 0.08, bytes_per_second)
        for key, value in values(size).items():
            client.set(key, value)
        assert catch_up(cluster, far) < OVERHEAD_MAX * size / bytes_per_second
        assert carried() < OVERHEAD_MAX * size


def test_a_snapshot_crosses_a_distance_at_10_mb_a_second():
    with SimulatedReplicatedCluster() as cluster:
        far, size = cluster.followers()[0], 12 * MB
        leave_behind(cluster, far, size)
        carried = move_away(cluster, far, 0.15, FAST)
        far.launch()
        wait_until(lambda: carried() > 100_000)
        began = cluster.world.now
        wait_until(lambda: carried() > size)
        assert size / (cluster.world.now - began) > 10
        catch_up(cluster, far)
        assert snapshots(cluster, "installed") == 1
        assert carried() < OVERHEAD_MAX * size


def test_a_snapshot_crosses_once_although_a_chunk_takes_longer_than_the_timeout():
    with SimulatedReplicatedCluster() as cluster:
        far, size = cluster.followers()[0], 3 * MB
        leave_behind(cluster, far, size)
        carried = move_away(cluster, far, 0.08, THIN // 8)
        far.launch()
        catch_up(cluster, far)
        assert snapshots(cluster, "transfers") == 1
        assert carried() < OVERHEAD_MAX * size


def test_a_snapshot_continues_after_lost_chunks():
    with SimulatedReplicatedCluster() as cluster:
        far, size = cluster.followers()[0], 8 * MB
        leave_behind(cluster, far, size)
        carried = move_away(cluster, far, 0.08, THIN)
        far.launch()
        wait_until(lambda: carried() > 7 * MB)
        cluster.cut(far)
        cluster.advance(0.2)
        cluster.heal(settle=False)
        catch_up(cluster, far)
        assert snapshots(cluster, "transfers") == 1
        assert size < carried() < size + 5 * MB  # one window is sent again


@pytest.mark.slow
def test_the_snapshots_of_all_partitions_share_a_window():
    with SimulatedCluster("--cluster-partitions", "6") as cluster:
        far, size = cluster.nodes[2], 24 * MB
        leave_behind(cluster, far, size)
        carried = move_away(cluster, far, 0.08, THIN)
        far.launch()
        wait_until(lambda: carried() > MB)
        cluster.advance(1)
        assert carried() < 2 * (THIN + 5 * MB + 3 * 300_000)  # of two leaders
        catch_up(cluster, far)
        assert snapshots(cluster, "installed") == 6
        assert carried() < OVERHEAD_MAX * size


def test_writes_at_the_far_node_cross_once():
    with SimulatedReplicatedCluster() as cluster:
        far, size = cluster.followers()[0], 4 * MB
        carried = move_away(cluster, far, 0.08, THIN)
        assert far.redis().mset(values(size))
        assert carried(to=False) < OVERHEAD_MAX * size


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_published_message_is_sent_to_the_leader_again_only_if_it_is_lost(is_lost):
    with SimulatedReplicatedCluster() as cluster:
        far, text = cluster.followers()[0], bytes(100_000 if is_lost else MB)
        subscriber = cluster.leader().redis().pubsub()
        subscriber.subscribe("channel")
        assert subscriber.get_message(timeout=5)["type"] == "subscribe"
        carried, client = move_away(cluster, far, 0.08, THIN), far.redis()
        began = cluster.world.now
        publishing = cluster.spawn(lambda: client.publish("channel", text))
        if is_lost:
            cluster.cut(far, inbound=False)
            cluster.advance(0.2)
            cluster.heal(settle=False)
        assert subscriber.get_message(timeout=5)["data"] == text
        assert cluster.world.now - began < 1_000_000  # before it would be sent unordered
        publishing.result()
        assert subscriber.get_message(timeout=2) is None
        assert round(carried(to=False) / len(text)) == 1 + is_lost
