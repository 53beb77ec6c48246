"""A node beside those of a release before 0.8.0."""

import pytest

from tests.cluster.membership.admin import wait_for_log
from tests.harness.local_replicated import LocalReplicated
from tests.harness.releases import unpack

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
