"""The tools, with a cluster that splits its partitions while they run or before."""

import pytest

from tests.backup.deployment import Deployment
from tests.backup.tools import Follow, create, logged_writes, quiet_moment, restore_into, succeed
from tests.cluster.split.splits import partitions_at, request_split, split
from tests.harness.local_cluster import LocalCluster

pytestmark = pytest.mark.system

KEYS = [f"key{number}" for number in range(60)]


def increment(cluster):
    return cluster.nodes[0].pipeline(*[("INCR", key) for key in KEYS])


def restored(target, *arguments):
    target.clear()
    assert restore_into(target, *arguments)["warnings"] == []
    return [int(value or 0) for value in target.call("MGET", *KEYS)]


def test_one_generation_restores_moments_before_during_and_after_splits(target, url, tmp_path):
    with (
        LocalCluster(tmp_path, "--cluster-partitions", "2", count=1) as cluster,
        Follow(url, cluster.nodes[0].port) as follow,
    ):
        (node,) = cluster.nodes
        moments = {0: (increment(cluster), quiet_moment())}
        node.call("FLUSHALL")
        request_split(cluster, 4)
        while 4 not in moments:
            count = partitions_at(node)
            moments[count] = increment(cluster), quiet_moment()
        follow.stop()
        split(cluster, 8)
        moments[8] = increment(cluster), quiet_moment()
        node.call("FLUSHALL")
        last = increment(cluster)
        node.call("SAVE")
        follow.start()
        follow.stop()
        assert "upgrade this tool" in str(node.call("RESPKV.BACKUP", "STATUS"))
        create(tmp_path / "later", Deployment(node))
    (generation,) = succeed("backup", "list", url)["generations"]
    assert generation["partitions"] == 8
    succeed("backup", "verify", url)
    for values, moment in moments.values():
        assert restored(target, url, "--at", moment) == values
    for source in ([url], [tmp_path / "later"], ["--from-dir", node.directory]):
        assert restored(target, *source) == last
    for flush, count in zip(logged_writes(url, "--command", "flushall"), (0, 8), strict=True):
        target.clear()
        restore_into(target, url, "--before", flush["id"])
        assert list(map(int, target.call("MGET", *KEYS))) == moments[count][0]
