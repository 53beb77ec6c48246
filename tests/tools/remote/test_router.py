"""The tools find a live member after any order of failures."""

from contextlib import closing, suppress

import pytest

from respkv.tools.remote.errors import ToolError
from respkv.tools.remote.router import Router
from respkv.tools.remote.target import Target
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


@pytest.mark.parametrize("deployment", [LocalCluster, LocalReplicated])
def test_nodes_that_were_down_are_tried_after_the_last_one_fails(tmp_path, deployment):
    with deployment(tmp_path) as cluster:
        last, *others = cluster.nodes
        assert cluster.at_leader(b"SET", b"key", b"value") == b"OK"
        for node in others:
            node.kill()
        wait_until(lambda: last.call("RESPKV.CLUSTER", "NODES").count(b"disconnected") == 2)
        with closing(Router(Target("127.0.0.1", last.port, ""), 1)) as router:
            last.kill()
            for node in others:
                node.launch()

            def is_served():
                with suppress(ToolError):
                    return router.call(b"GET", b"key", key=b"key") == b"value"

            wait_until(is_served)
