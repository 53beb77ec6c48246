"""`respkv cluster partitions`, and the slots that HTTP reports afterwards."""

import json

import pytest

from respkv.cli.cluster import cluster as run
from respkv.tools.admin.members import wait_for_goal
from respkv.tools.admin.membership import MembershipReader
from respkv.tools.remote.client import Unreachable
from respkv.tools.remote.target import Target
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster


@pytest.mark.slow
def test_partitions_are_shown_planned_and_doubled(tmp_path, capsys):
    def partitions(*words, status=0):
        assert run(["partitions", *words, "--port", str(port)]) == status
        return "".join(capsys.readouterr())

    with LocalCluster(tmp_path, count=1) as cluster:
        port = cluster.nodes[0].port
        assert "choose one of 2, 4, 8" in partitions("5", "--dry-run", status=1)
        assert "would split 2 partitions into 4" in partitions("4", "--dry-run")
        assert json.loads(partitions("--json")) == {"partitions": 2, "split": None}
        assert json.loads(partitions("4", "--json"))["partitions"] == 4
        assert "already has 4 partitions" in partitions("4")
        with HttpServer(port) as http:
            http.wait_healthy()
            slots = [row["slots"][0] for row in http.get("/overview")["partitions"]]
        assert slots == [[0, 4095], [8192, 12287], [4096, 8191], [12288, 16383]]
        partitions("8", "--no-wait")
        cluster.nodes[0].kill()
        with pytest.raises(Unreachable, match="continues in the background"):
            wait_for_goal(MembershipReader(Target("127.0.0.1", port, "")), bool, 0, print)
