"""`respkv.connect` loses a reply, and its partition splits before the next attempt."""

import pytest
import redis

import respkv
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.replication.cluster.split.splits import shard, split
from tests.replication.cluster.split.test_split import LOWER, UPPER, one_partition


def connect(cluster, changes, /, **settings):
    """Return a client that loses a reply to INCRBY for each of `changes`, which runs meanwhile."""
    node = cluster.nodes[0]

    class Lossy(node.redis().connection_pool.connection_class):
        def send_packed_command(self, command, *args, **options):
            super().send_packed_command(command, *args, **options)
            if changes and b"INCRBY" in b"".join(command):
                cluster.advance(0.1)
                changes.pop()()
                self.disconnect()
                raise redis.ConnectionError

    return respkv.connect(f"redis://127.0.0.1:{node.port}", connection_class=Lossy, **settings)


@pytest.mark.slow
@pytest.mark.recent_redis_py
def test_the_child_has_the_stored_replies():
    changes = []
    with one_partition(count=1) as cluster, connect(cluster, changes) as client:
        changes.append(lambda: split(cluster, 2))
        assert client.pipeline().incr(UPPER).incr(LOWER).incr(UPPER).execute() == [1, 1, 2]
        changes.append(lambda: split(cluster, 4))
        assert client.incr(UPPER) == 3
        changes.append(lambda: split(cluster, 8))
        assert client.pipeline(transaction=True).incr(UPPER).execute() == [4]
        assert cluster.nodes[0].info("stats")["once_repeats"] == "5"


@pytest.mark.parametrize(("is_transaction", "pairs"), [(True, 1), (False, 8)])
def test_a_refusal_after_sharding_leaves_the_outcome_unknown(is_transaction, pairs):
    with (
        SimulatedReplicatedCluster(count=1) as cluster,
        connect(cluster, [lambda: shard(cluster)], retry_seconds=0.05) as client,
    ):
        pipeline = client.pipeline(transaction=is_transaction)
        for key in [LOWER, UPPER] * pairs:
            pipeline.incr(key)
        with pytest.raises(redis.ConnectionError, match="may have run"):
            pipeline.execute()
        assert int(client.get(UPPER)) == pairs


@pytest.mark.slow
def test_a_scan_after_sharding_covers_all_nodes():
    keys = {b"%d" % number for number in range(30)}
    with (
        SimulatedReplicatedCluster("--report-cluster", "slots") as nodes,
        connect(nodes, [], cluster=True) as client,
    ):
        first_leader = nodes.leader()
        first_leader.pipeline(*[("SET", key, key) for key in keys])
        shard(nodes)
        client.get(nodes.key_led_by(next(each for each in nodes.nodes if each is not first_leader)))
        assert set(client.scan_iter()) == keys
