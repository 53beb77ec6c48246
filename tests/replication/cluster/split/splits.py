"""Requests splits of a simulated or real cluster, and waits for them."""

from respkv.replication.cluster.info_parser import parse_info
from tests.harness.wait import wait_until


def partitions_at(node):
    return int(parse_info(node.call("RESPKV.PROBE").decode())["cluster_partitions"])


def request_split(cluster, count):
    reply = cluster.running()[0].call("RESPKV.MEMBERS", "PARTITIONS", str(count))
    assert isinstance(reply, bytes), reply


def wait_for_split(cluster, count):
    wait_until(lambda: all(partitions_at(node) == count for node in cluster.running()))
    cluster.wait_settled()


def split(cluster, count):
    request_split(cluster, count)
    wait_for_split(cluster, count)


def request_shard(node):
    reply = node.call("RESPKV.MEMBERS", "SHARD")
    assert isinstance(reply, bytes), reply


def wait_for_shard(cluster):
    """Wait until a replicated deployment has settled as a cluster."""
    cluster.is_sharded = True
    wait_until(lambda: all(partitions_at(node) > 1 for node in cluster.running()))
    cluster.wait_settled()


def shard(cluster):
    request_shard(cluster.running()[0])
    wait_for_shard(cluster)
