"""The version gate: `respkv cluster upgrade` enables new semantics in an older cluster.

`python -m tests rolling-upgrade` tests the same with nodes of a released version.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from respkv.base.semantics import LIVE_SEMANTICS_MIN, SEMANTICS
from tests.harness.dev_cluster import respkv
from tests.harness.local_cluster import LocalCluster, LocalNode

pytestmark = pytest.mark.system


def status_of(node: LocalNode) -> Any:
    """Return the output of `respkv cluster status --json`."""
    return json.loads(respkv("cluster", "status", "--json", "--port", str(node.port)).stdout)


def forget_semantics(node: LocalNode) -> None:
    """Rewrite a node's cluster file as the previous release wrote it, without semantics."""
    path = node.directory / "cluster"
    fields = json.loads(path.read_text())
    initial = json.loads(fields["genesis"])
    assert fields.pop("semantics") == initial.pop("semantics") == SEMANTICS
    fields["genesis"] = json.dumps(initial)
    path.write_text(json.dumps(fields))


@pytest.fixture(scope="module")
def local_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with LocalCluster(tmp_path_factory.mktemp("local_cluster")) as local_cluster:
        # All members supported them at bootstrap
        assert status_of(local_cluster.nodes[0])["semantics"] == SEMANTICS
        for node in local_cluster.nodes:
            node.stop()
            forget_semantics(node)
        local_cluster.start(*local_cluster.nodes)
        yield local_cluster
        assert local_cluster.errors_logged() == []


def fill(local_cluster: LocalCluster) -> None:
    for node in local_cluster.nodes:
        for key in local_cluster.keys_led_by(node, 5):
            assert local_cluster.at_leader(b"SET", key, b"v") == b"OK"


def sizes(local_cluster: LocalCluster) -> list[int]:
    return [node.call("DBSIZE") for node in local_cluster.nodes]


def test_a_start_raises_older_semantics(local_cluster: LocalCluster) -> None:
    for node in local_cluster.nodes:
        assert status_of(node)["semantics"] == LIVE_SEMANTICS_MIN
    fill(local_cluster)
    assert local_cluster.nodes[0].call("FLUSHALL") == b"OK"
    assert sizes(local_cluster) == [0, 0, 0]


def test_a_directory_that_uses_newer_semantics_is_refused(tmp_path: Path) -> None:
    node = LocalNode(tmp_path / "node")
    with node:
        pass
    path = node.directory / "cluster"
    path.write_text(json.dumps({**json.loads(path.read_text()), "semantics": SEMANTICS + 1}))
    node.launch()
    assert node.process.wait(30) == 1
    assert f"semantics {SEMANTICS + 1}" in node.log_text()
    assert "written by a newer version" in node.log_text()
