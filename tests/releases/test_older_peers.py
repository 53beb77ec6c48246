"""A node beside those of older releases."""

import json

import pytest

from tests.harness.dev_cluster import respkv
from tests.harness.local_cluster import replies_of
from tests.harness.local_replicated import LocalReplicated
from tests.harness.releases import unpack
from tests.replication.cluster.membership.admin import wait_for_log

pytestmark = pytest.mark.system
ADVICE = "runs a release before 0.8.0; upgrade it to 0.8.0 first"


def test_a_member_refuses_older_peers_until_they_run_0_8_0(tmp_path):
    older, last = unpack("0.7.0", tmp_path / "older"), unpack("0.8.0", tmp_path / "last")
    with LocalReplicated(tmp_path, source=older) as cluster:
        early, *others = cluster.nodes
        assert early.call("SET", "before", "1") == b"OK"
        early.stop()
        early.source = None
        early.launch()
        wait_for_log(early, ADVICE)
        assert early.open_links() == 0
        for node in others:
            node.stop()
            node.source = last
            node.launch()
        cluster.wait_ready()
        assert [node.call("INCR", "before") for node in cluster.nodes] == [2, 3, 4]


def test_a_new_node_founds_no_cluster_with_older_peers(tmp_path):
    cluster = LocalReplicated(tmp_path, source=unpack("0.7.0", tmp_path / "older"))
    first = min(cluster.nodes, key=lambda node: node.port)  # the one that would propose
    first.source = None
    try:
        for node in cluster.nodes:
            node.launch()
        wait_for_log(first, ADVICE)
    finally:
        cluster.__exit__()


def test_requests_and_counts_of_0_8_0_are_understood(tmp_path):
    def dry_run(node):
        result = respkv("cluster", "shard", "--dry-run", "--json", "--port", str(node.port))
        return json.loads(result.stdout)

    with LocalReplicated(tmp_path, source=unpack("0.8.0", tmp_path / "last")) as cluster:
        new, old, other = cluster.nodes

        def send_without_crlf():
            with old.connect() as connection:
                connection.sendall(b"*3\r\n$6\r\nAPPEND\r\n$1\r\nk\r\n$1\r\nabc")
                return replies_of(connection, 1)

        assert send_without_crlf() == [1]
        for node in cluster.nodes:
            node.kill()
        new.source = other.source = None
        new.launch()
        other.launch()
        assert respkv("wait-ready", "--port", str(new.port)).returncode == 0
        old.launch()
        cluster.wait_ready()
        assert cluster.leader() is not old
        assert send_without_crlf() == [2]
        assert new.call("GET", "k") == b"aa"
        for report in map(dry_run, (new, old)):
            assert (report["cross_slot"], report["watched_seconds"]) == ({}, None)
            assert "unknown for how long" in report["warnings"][-1]
