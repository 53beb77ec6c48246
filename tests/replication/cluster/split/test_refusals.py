"""A split that cannot run is refused at once with the reason, and nothing changes."""

import json

import hiredis

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster


def assert_refused(node, number, reason):
    for check in ([], ["CHECK"]):
        reply = node.call("RESPKV.MEMBERS", "PARTITIONS", number, *check, seconds=3)
        assert isinstance(reply, hiredis.ReplyError)
        assert reason in str(reply)
    assert json.loads(node.call("RESPKV.MEMBERS"))["split"] is None


def test_a_wrong_number_an_import_and_a_missing_quorum():
    with SimulatedCluster("--cluster-replication-factor", "1") as cluster:
        asked, other, _ = cluster.nodes
        for number in ("0", "3", "18", "1536"):
            assert_refused(asked, number, "6, 12, 24")
        assert_refused(asked, "-12", "positive number")
        other.call("RESPKV.IMPORT", "SEEK", cluster.key_led_by(other), "shard", "", "position")
        assert_refused(asked, "12", "an import is unfinished: complete it, or run respkv import")
        other.pause()
        assert_refused(asked, "12", "has no quorum")


def test_replicated_mode():
    with SimulatedReplicatedCluster() as cluster:
        assert_refused(cluster.nodes[0], "2", "respkv cluster shard")


def test_a_killed_restore_names_the_remedy():
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        key = cluster.key_led_by(node)
        version = node.call("RESPKV.RESTORE", "VERSION", key)
        node.call("RESPKV.RESTORE", "BEGIN", key, "killed", version, "")
        assert_refused(node, "12", "run the same respkv restore again")
