"""What is new is switched on by an operator, in a cluster that the release before has formed.

`python -m tests.processes.rolling_upgrade` does it with nodes of a released version.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from respkv.entry import SEMANTICS, UNTOLD_SEMANTICS
from tests.harness.dev_cluster import respkv
from tests.harness.local_cluster import Trio, TrioProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


def told(node: TrioProcess) -> Any:
    """Return what `respkv cluster status` says."""
    return json.loads(respkv("cluster", "status", "--json", "--port", str(node.port)).stdout)


def forget_semantics(node: TrioProcess) -> None:
    """Leave a node's file as the release before has written it."""
    path = node.directory / "cluster"
    fields = json.loads(path.read_text())
    genesis = json.loads(fields["genesis"])
    assert fields.pop("semantics") == genesis.pop("semantics") == SEMANTICS
    fields["genesis"] = json.dumps(genesis)
    path.write_text(json.dumps(fields))


@pytest.fixture(scope="module")
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trio]:
    with Trio(tmp_path_factory.mktemp("trio")) as trio:
        assert told(trio.nodes[0])["semantics"] == SEMANTICS  # as all members knew them
        for node in trio.nodes:
            node.stop()
            forget_semantics(node)
        trio.start(*trio.nodes)
        yield trio
        assert trio.faults_logged() == []


def fill(trio: Trio) -> None:
    for node in trio.nodes:
        for key in trio.keys_led_by(node, 5):
            assert trio.at_leader(b"SET", key, b"v") == b"OK"


def sizes(trio: Trio) -> list[int]:
    return [node.call("DBSIZE") for node in trio.nodes]


def test_until_then_each_node_answers_for_what_it_leads(trio: Trio) -> None:
    for node in trio.nodes:
        found = told(node)
        assert (found["semantics"], found["upgrade"]) == (
            UNTOLD_SEMANTICS,
            "respkv cluster upgrade",
        )
    fill(trio)
    assert sizes(trio) == [5, 5, 5]
    assert trio.nodes[0].call("FLUSHALL") == b"OK"
    assert sizes(trio) == [0, 5, 5]


def test_it_waits_for_every_node_and_is_for_good(trio: Trio) -> None:
    one, two, three = trio.nodes
    three.stop()
    wait_until(lambda: str(three.port) in str(told(one)["down"]))
    refused = respkv("cluster", "upgrade", "--port", str(one.port))
    assert refused.returncode == 1
    assert f"127.0.0.1:{three.port} is not reached" in refused.stderr
    trio.start(three)
    wait_until(lambda: respkv("cluster", "upgrade", "--port", str(two.port)).returncode == 0)
    two.stop()
    trio.start(two)
    for node in trio.nodes:
        assert (told(node)["semantics"], told(node)["upgrade"]) == (SEMANTICS, None)
    fill(trio)
    assert one.call("FLUSHALL") == b"OK"
    assert sizes(trio) == [0, 0, 0]


def test_a_directory_that_uses_newer_semantics_is_refused(tmp_path: Path) -> None:
    node = TrioProcess(tmp_path / "node")
    with node:
        pass
    path = node.directory / "cluster"
    path.write_text(json.dumps({**json.loads(path.read_text()), "semantics": SEMANTICS + 1}))
    node.launch()
    assert node.process.wait(30) == 1
    assert f"semantics {SEMANTICS + 1}" in node.log_text()
    assert "a newer one wrote it" in node.log_text()
