"""A node beside those of older releases."""

import json

import pytest

from respkv import __version__
from respkv.base.semantics import SEMANTICS
from tests.harness.dev_cluster import respkv
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.releases import unpack
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import wait_for_log

pytestmark = pytest.mark.system
ADVICE = f"runs a release before 0.9.0; upgrade it to {__version__}"


def test_a_member_refuses_older_peers_until_they_are_upgraded(tmp_path):
    with LocalReplicated(tmp_path, source=unpack("0.8.0", tmp_path / "older")) as cluster:
        early, *others = cluster.nodes
        assert early.call("SET", "before", "1") == b"OK"
        early.stop()
        early.source = None
        early.launch()
        wait_for_log(early, ADVICE)
        assert early.open_links() == 0
        for node in others:
            node.stop()
            node.source = None
            node.launch()
        cluster.wait_ready()
        assert [node.call("INCR", "before") for node in cluster.nodes] == [2, 3, 4]


def test_an_older_release_is_upgraded_while_all_nodes_are_stopped(tmp_path):
    with LocalReplicated(tmp_path, source=unpack("0.8.0", tmp_path / "older")) as cluster:
        assert cluster.nodes[0].call("SET", "before", "1") == b"OK"
        for node in cluster.nodes:
            node.stop()
        for node in cluster.nodes:
            node.source = None
            node.launch()
        cluster.wait_ready()
        upgraded = respkv("cluster", "upgrade", "--port", str(cluster.nodes[0].port))
        assert f"version {SEMANTICS} is in use on 3 of 3 nodes" in upgraded.stdout
        assert [node.call("INCR", "before") for node in cluster.nodes] == [2, 3, 4]


def test_a_new_node_founds_no_cluster_with_older_peers(tmp_path):
    cluster = LocalReplicated(tmp_path, source=unpack("0.8.0", tmp_path / "older"))
    first = min(cluster.nodes, key=lambda node: node.port)  # the one that would propose
    first.source = None
    try:
        for node in cluster.nodes:
            node.launch()
        wait_for_log(first, ADVICE)
    finally:
        cluster.__exit__()


def test_nodes_of_the_last_release_and_this_one_answer_each_other(tmp_path):
    with LocalReplicated(tmp_path, source=unpack("0.9.0", tmp_path / "last")) as cluster:
        new, old, third = cluster.nodes
        shas = [old.call("SCRIPT", "LOAD", f"return {number}") for number in range(2)]
        new.stop()
        new.source = None
        new.launch()
        cluster.wait_ready()
        assert [new.call("EVALSHA", sha, "0") for sha in shas] == [0, 1]
        for node in new, old:
            assert node.pipeline("SET k v", "WAITAOF 1 2 0") == [b"OK", [1, 2]]
            result = respkv("cluster", "shard", "--dry-run", "--json", "--port", str(node.port))
            report = json.loads(result.stdout)
            assert (report["cross_slot"], report["nodes_not_counted"]) == ({}, 0)
            assert report["watched_seconds"] < 300
        third.stop()
        third.source = None
        cluster.start(third)
        if old.leads():
            assert old.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        wait_until(lambda: new.leads() or third.leads())
        # The results of such a script end with a part that the last release does not know.
        assert old.call("EVAL", "return redis.call('INCR', 'undeclared')", "0") == 1
        (request,) = json.loads(new.call("RESPKV.MEMBERS", "SHARD", "CHECK"))["requests"]
        assert request["examples"] == [{"client": "", "keys": ["undeclared"]}]


def test_a_cluster_of_the_last_release_searches_only_after_its_upgrade(tmp_path):
    create, count = "FT.CREATE idx SCHEMA n NUMERIC", "FT.SEARCH idx * LIMIT 0 0"
    with LocalCluster(tmp_path, source=unpack("0.9.0", tmp_path / "last")) as cluster:
        for number in range(20):
            assert cluster.at_leader(b"HSET", b"%d" % number, b"n", b"1") == 1
        for node in cluster.nodes:
            node.stop()
            node.source = None
            cluster.start(node)
            *refusals, names = node.pipeline(create, count, "FT._LIST")
            assert ["respkv cluster upgrade" in str(each) for each in refusals] == [True, True]
            assert names == []
        assert respkv("cluster", "upgrade", "--port", str(node.port)).returncode == 0
        assert node.pipeline(create, count) == [b"OK", [20]]
        assert cluster.errors_logged() == []
