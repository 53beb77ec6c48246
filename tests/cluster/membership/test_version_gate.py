"""The version gate: `respkv cluster upgrade` enables new semantics in an older cluster.

`python -m tests.processes.rolling_upgrade` tests the same with nodes of a released version.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from respkv.entry import DEFAULT_SEMANTICS, SEMANTICS
from tests.harness.dev_cluster import respkv
from tests.harness.local_cluster import LocalNode, Trio
from tests.harness.wait import wait_until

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
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trio]:
    with Trio(tmp_path_factory.mktemp("trio")) as trio:
        # All members supported them at bootstrap
        assert status_of(trio.nodes[0])["semantics"] == SEMANTICS
        for node in trio.nodes:
            node.stop()
            forget_semantics(node)
        trio.start(*trio.nodes)
        yield trio
        assert trio.errors_logged() == []


def fill(trio: Trio) -> None:
    for node in trio.nodes:
        for key in trio.keys_led_by(node, 5):
            assert trio.at_leader(b"SET", key, b"v") == b"OK"


def sizes(trio: Trio) -> list[int]:
    return [node.call("DBSIZE") for node in trio.nodes]


def test_before_the_upgrade_each_node_answers_only_for_the_partitions_it_leads(trio: Trio) -> None:
    for node in trio.nodes:
        found = status_of(node)
        assert (found["semantics"], found["upgrade"]) == (
            DEFAULT_SEMANTICS,
            "respkv cluster upgrade",
        )
    fill(trio)
    assert sizes(trio) == [5, 5, 5]
    assert trio.nodes[0].call("FLUSHALL") == b"OK"
    assert sizes(trio) == [0, 5, 5]


def test_the_upgrade_needs_every_node_and_is_permanent(trio: Trio) -> None:
    one, two, three = trio.nodes
    three.stop()
    wait_until(lambda: str(three.port) in str(status_of(one)["down"]))
    refused = respkv("cluster", "upgrade", "--port", str(one.port))
    assert refused.returncode == 1
    assert f"127.0.0.1:{three.port} is not reached" in refused.stderr
    trio.start(three)
    wait_until(lambda: respkv("cluster", "upgrade", "--port", str(two.port)).returncode == 0)
    two.stop()
    trio.start(two)
    for node in trio.nodes:
        assert (status_of(node)["semantics"], status_of(node)["upgrade"]) == (SEMANTICS, None)
    fill(trio)
    assert one.call("FLUSHALL") == b"OK"
    assert sizes(trio) == [0, 0, 0]


def test_a_directory_that_uses_newer_semantics_is_refused(tmp_path: Path) -> None:
    node = LocalNode(tmp_path / "node")
    with node:
        pass
    path = node.directory / "cluster"
    path.write_text(json.dumps({**json.loads(path.read_text()), "semantics": SEMANTICS + 1}))
    node.launch()
    assert node.process.wait(30) == 1
    assert f"semantics {SEMANTICS + 1}" in node.log_text()
    assert "a newer one wrote it" in node.log_text()
