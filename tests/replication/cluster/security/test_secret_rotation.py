"""The cluster secret changes node by node: neighbouring steps connect, and no others do."""

import asyncio
import json
from pathlib import Path

import pytest

from respkv.base.config import read_config
from respkv.replication.cluster.signing import accepted_secrets
from respkv.server.network.peer.transport import PeerNetwork
from tests.harness.local_replicated import LocalReplicated
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import until, wait_until
from tests.replication.cluster.security.test_passwords import restart
from tests.server.network.peers import peer_network

OLD = {"cluster-secret": "old"}
BOTH = {"cluster-secret": "new", "cluster-secret-previous": "old"}
NEW = {"cluster-secret": "new"}
OPTIONAL = {"cluster-secret": "new", "cluster-secret-optional": "yes"}
EMPTY_PREVIOUS = {"cluster-secret": "new", "cluster-secret-previous": ""}


def network(number: int, options: dict[str, str], removals: list[str]) -> PeerNetwork:
    secret, *older = accepted_secrets(read_config(None, list(options.items())))
    return peer_network(
        number, f"node-{number}", "cluster", secret, lambda *_: None, lambda *_: None, 1 << 20,
        lambda: 0.1, older_secrets=older, on_removal=removals.append,
    )  # fmt: skip


def link(one: PeerNetwork, two: PeerNetwork) -> None:
    one.set_peer(2, "node-2", "127.0.0.1", two.listen("127.0.0.1", 0))
    two.set_peer(1, "node-1", "127.0.0.1", one.listen("127.0.0.1", 0))


@pytest.mark.parametrize(
    ("first", "second", "connects"),
    [
        (OLD, BOTH, True), (BOTH, BOTH, True), (BOTH, NEW, True), ({}, OPTIONAL, True),
        (OPTIONAL, NEW, True), (OLD, NEW, False), ({}, BOTH, False), (OLD, OPTIONAL, False),
        ({}, EMPTY_PREVIOUS, False),
    ],
)  # fmt: skip
async def test_nodes_connect_only_if_they_share_a_secret(
    first: dict[str, str], second: dict[str, str], connects: bool
) -> None:
    nodes = network(1, first, []), network(2, second, [])
    try:
        link(*nodes)
        if connects:
            await until(lambda: all(len(node.connections()) == 2 for node in nodes))
        else:
            await until(lambda: all(node.counters.refused > 4 for node in nodes))
            assert not any(node.connections() for node in nodes)
    finally:
        await asyncio.gather(*(node.close() for node in nodes))


@pytest.mark.parametrize(("witness", "is_believed"), [(OLD, True), (BOTH, True), (NEW, False)])
async def test_a_node_believes_its_removal_only_from_a_peer_with_the_secret(
    witness: dict[str, str], is_believed: bool
) -> None:
    removals: list[str] = []
    removed, member = network(1, OLD, removals), network(2, witness, [])
    member.replaced = {"node-1"}
    try:
        removed.set_peer(2, "node-2", "127.0.0.1", member.listen("127.0.0.1", 0))
        await until(lambda: removed.counters.refused > 1)
        assert set(removals) == ({"node-2"} if is_believed else set())
    finally:
        await asyncio.gather(removed.close(), member.close())


def test_a_node_with_both_secrets_asks_to_join_members_that_have_the_old_one() -> None:
    with SimulatedReplicatedCluster("--cluster-secret", "old") as cluster:
        node, member, _ = cluster.nodes
        node.machine.options |= BOTH
        restart(node, "", empty=True)
        wait_until(lambda: json.loads(member.call("RESPKV.MEMBERS"))["waiting"])


@pytest.mark.system
def test_a_restarted_node_with_both_secrets_keeps_the_quorum(tmp_path: Path) -> None:
    (tmp_path / "previous").write_text("sesame\n")
    with LocalReplicated(tmp_path, "--cluster-secret", "sesame") as cluster:
        rotated, unchanged, stopped = cluster.nodes
        rotated.stop()
        previous = ("--cluster-secret-previous-file", str(tmp_path / "previous"))
        rotated.options += ("--cluster-secret", "barley", *previous)
        cluster.start(rotated)
        stopped.stop()
        wait_until(lambda: unchanged.call("SET", "key", "value") == b"OK")
        assert rotated.call("CONFIG", "GET", "cluster-secret-previous")[1] == b""
        assert "also accepts cluster-secret-previous" in rotated.log_text()
        assert "sesame" not in rotated.log_text()


def test_a_peer_port_that_leaves_loopback_without_a_secret_is_announced() -> None:
    with SimulatedReplicatedCluster("--cluster-secret", "") as cluster:
        node = cluster.nodes[0]
        assert node.call("CONFIG", "SET", "bind", "localhost") == b"OK"
        assert "cluster-secret is empty" not in node.log_text()
        assert node.call("CONFIG", "SET", "bind", "127.0.0.1 10.0.0.1") == b"OK"
        assert "cluster-secret is empty" in node.log_text()
