"""Damaged data files: nothing wrong is served, and the replica is repaired without an operator."""

from collections.abc import Iterator

import pytest

from respkv.replication.cluster.topology import METADATA
from respkv.testing.simulation.host import DIRECTORY
from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
from tests.replication.cluster.failover.test_unsynced_writes import (
    leave_last_writes_on_the_leader,
    lose_power,
)

DATA = {b"key:%d" % number: b"<value %d>" % number for number in range(40)}
KEY, VALUE = b"key:7", DATA[b"key:7"]


def set_cache(cluster: SimulatedCluster, size: int) -> None:
    for node in cluster.nodes:
        node.machine.config.set("cache-memory", f"{size}", "test")
    cluster.advance(0.3)


def save(cluster: SimulatedCluster) -> None:
    cluster.advance(0.3)
    for node in cluster.running():
        assert node.call("SAVE") == b"OK"
    cluster.advance(1)


@pytest.fixture
def cluster() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster("--enable-debug-command", "yes") as nodes:
        set_cache(nodes, 0)
        nodes.clients[0].mset(DATA)
        save(nodes)
        nodes._wait(lambda: all(count(node, "scrub_passes") for node in nodes.nodes))
        yield nodes


def count(node: SimulatedNode, name: str) -> int:
    return int(node.info("persistence")[f"respkv_{name}"])


def paths(node: SimulatedNode, prefix: str) -> list[str]:
    names = node.machine.disk.names(DIRECTORY)
    return [f"{DIRECTORY}/{name}" for name in names if name.startswith(prefix)]


def flip(node: SimulatedNode, text: bytes = VALUE, prefix: str = "records-") -> str:
    """Flip a bit wherever the node's files have a text, and return one of those files."""
    found = []
    for path in paths(node, prefix):
        offset = node.machine.disk.read_disk(path).rfind(text)
        if offset >= 0:
            node.machine.disk.flip_bit(path, 8 * offset)
            found.append(path)
    return found[0]


def assert_repaired(cluster: SimulatedCluster, node: SimulatedNode, data: dict = DATA) -> None:
    """Check the node's own copy of the data, also after a restart."""
    cluster._wait(lambda: node.machine.booted and count(node, "damage_repairs"))
    cluster._wait(lambda: node.info("persistence")["loading"] == "0")
    assert node.call("MGET", *data) == list(data.values())
    cluster.advance(2)
    assert node.info()["alarms"] == "0"
    node.kill()
    cluster.start(node)
    assert node.call("MGET", *data) == list(data.values())
    assert count(node, "damage_found") == 0


def node_in(cluster: SimulatedReplicatedCluster, role: str) -> SimulatedNode:
    return cluster.leader() if role == "leader" else cluster.followers()[0]


both_roles = pytest.mark.parametrize("role", ["leader", "follower"])


@pytest.mark.slow
@both_roles
@pytest.mark.parametrize(
    "argv",
    [
        ("GET", KEY),
        ("KEYS", "*"),
        ("DEBUG", "DIGEST"),
        ("EVAL_RO", "redis.pcall('GET', KEYS[1]) return 1", "1", KEY),
    ],
    ids=lambda argv: argv[0],
)
def test_a_read_gets_an_error_or_the_right_reply(cluster, role, argv):
    node = node_in(cluster, role)
    right = node.call(*argv)
    cluster.advance(0.3)
    path = flip(node)
    reply = node.call(*argv)
    assert str(reply) == str(right) or str(reply).startswith("TRYAGAIN")
    assert_repaired(cluster, node)
    assert f"{path} is damaged" in node.log_text()


@pytest.mark.slow
@both_roles
def test_a_half_applied_transaction_has_an_unknown_outcome_and_applies_once(cluster, role):
    node = node_in(cluster, role)
    flip(node)
    replies = node.pipeline("MULTI", "INCR before", ("SET", KEY, "new"), "INCR after", "EXEC")
    assert replies[-1] == "closed"
    assert_repaired(cluster, node, {**DATA, KEY: b"new", b"before": b"1", b"after": b"1"})


@pytest.mark.slow
@both_roles
def test_a_script_cannot_catch_the_damage_and_runs_on_the_next_leader(cluster, role):
    leader, node = cluster.leader(), node_in(cluster, role)
    flip(leader)
    script = "redis.call('INCR', 'runs') return {redis.pcall('GET', 'key:7')}"
    assert node.call("EVAL", script, "0") == [VALUE]
    assert_repaired(cluster, leader, {**DATA, b"runs": b"1"})


@pytest.mark.slow
def test_a_blocked_claim_on_a_damaged_stream(cluster):
    leader = cluster.leader()
    leader.pipeline("XADD s 1-1 f <entry>", "XGROUP CREATE s g $")
    with Client(leader.connect()) as blocked:
        blocked.send_all("XREADGROUP GROUP g c BLOCK 0 CLAIM 100 STREAMS s >")
        save(cluster)
        flip(leader, b"<entry>")
        assert_repaired(cluster, leader)


@pytest.mark.slow
def test_expiry_of_a_damaged_key(cluster):
    leader = cluster.leader()
    leader.call("SET", "brief", "<brief>", "EX", "5")
    save(cluster)
    flip(leader, b"<brief>")
    assert_repaired(cluster, leader)


@pytest.mark.slow
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
@pytest.mark.parametrize(
    ("prefix", "fault"),
    [
        ("records-0-", "flipped"),
        ("records-0-", "truncated"),
        ("records-0-", "deleted"),
        ("index-0-", "flipped"),
        ("checkpoint-0-", "deleted"),
        (f"checkpoint-{METADATA}-", "flipped"),
    ],
)
def test_damage_that_no_client_touches_is_repaired(cluster, prefix, fault, is_running):
    node = cluster.leader()
    if not is_running:
        node.kill()
    disk = node.machine.disk
    for path in paths(node, prefix):
        middle = disk.open(path).size() // 2
        if fault == "flipped":
            disk.flip_bit(path, 8 * middle)
        elif fault == "truncated":
            disk.cut(path, middle)
        else:
            disk.remove(path)
    if not is_running:
        node.launch()
    assert_repaired(cluster, node)


@pytest.mark.slow
def test_no_entry_is_skipped_when_all_replicas_are_damaged(cluster):
    leader = cluster.leader()
    for node in cluster.nodes:
        flip(node)
    assert leader.call("SET", KEY, "new") == "closed"
    for _ in range(3):
        cluster.advance(12)
        for node in cluster.nodes:
            assert "records-0-" in node.info()["alarm_data_damaged"]
            node.kill()
            node.launch()
    leader.kill()
    flip(leader, b"=" + VALUE[1:])  # the operator restores one file
    leader.launch()
    for node in cluster.nodes:
        if node is not leader:
            assert_repaired(cluster, node, {**DATA, KEY: b"new"})


@pytest.mark.slow
def test_the_last_replica_keeps_serving_its_other_keys(cluster):
    for node in cluster.nodes:
        flip(node)
    cluster._wait(lambda: all("alarm_data_damaged" in node.info() for node in cluster.nodes))
    cluster.advance(15)
    assert cluster.leader().call("GET", "key:8") == DATA[b"key:8"]


@pytest.mark.slow
def test_an_intact_replica_gets_the_log_of_the_damaged_ones(cluster):
    leader, (other, intact) = cluster.leader(), cluster.followers()
    intact.kill()
    assert leader.call("SET", "late", "1") == b"OK"
    for node in (other, leader):
        flip(node)
        assert str(node.call("GET", KEY)).startswith("TRYAGAIN")
    intact.launch()
    assert_repaired(cluster, leader, {**DATA, b"late": b"1"})


@pytest.mark.slow
def test_a_damaged_snapshot_file_is_exported_again(cluster):
    leader, (first, second) = cluster.leader(), cluster.followers()
    flip(first)
    first.call("GET", KEY)
    cluster._wait(lambda: count(first, "damage_repairs"))
    flip(leader, prefix="snapshot-0-")
    flip(second)
    second.call("GET", KEY)
    assert_repaired(cluster, second)
    assert "snapshot from the leader is discarded" in second.log_text()


@pytest.mark.slow
def test_a_snapshot_file_of_the_same_state_replaces_a_damaged_checkpoint(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    flip(follower)
    follower.call("GET", KEY)  # makes the leader export its checkpoint
    cluster._wait(lambda: count(follower, "damage_repairs"))
    leader.kill()
    for path in paths(leader, "index-0-") + paths(leader, "mirror-index-0-"):
        leader.machine.disk.remove(path)
    leader.launch()
    assert_repaired(cluster, leader)
    assert "rebuilding it from its other files" in leader.log_text()


@pytest.mark.slow
def test_cluster_mode_redirects_to_an_intact_replica():
    with SimulatedCluster("--cluster-partitions", "2") as cluster:
        set_cache(cluster, 0)
        cluster.at_leader(b"SET", KEY, VALUE)
        save(cluster)
        node = cluster.leader_of(KEY)
        flip(node)
        assert cluster.at_leader(b"GET", KEY) == VALUE
        cluster._wait(lambda: count(node, "damage_repairs"))
        cluster.wait_settled()
        assert node.call("GET", KEY) == VALUE


@pytest.mark.slow
@pytest.mark.parametrize("before", ["PING", "INCR other"])
def test_debug_of_a_damaged_key_replies_and_the_connection_continues(cluster, before):
    leader = cluster.leader()
    flip(leader)
    _, reply, last = leader.pipeline(before, ("DEBUG", "DIGEST-VALUE", KEY), "PING")
    assert str(reply).startswith("TRYAGAIN")
    assert last == b"PONG"
    assert_repaired(cluster, leader)


@pytest.mark.slow
@pytest.mark.parametrize("is_overwritten", [False, True])
def test_a_follower_that_needs_a_snapshot_does_not_delay_the_leaders_repair(
    cluster, is_overwritten
):
    leader, lagging = cluster.leader(), cluster.followers()[0]
    lagging.kill()
    leader.call("SET", "late", "1")
    save(cluster)
    if is_overwritten:  # only the checkpoint has the damaged record
        leader.call("SET", KEY, "new")
        flip(leader)
    else:
        leader.machine.disk.flip_bit(paths(leader, "index-0-")[0], 200)
    leader.call("SET", "late", "2")
    lagging.launch()
    cluster.advance(15)
    assert lagging.call("GET", "late") == b"2"


@pytest.mark.slow
def test_the_files_of_a_missing_manifest_are_deleted_after_the_repair(cluster):
    node = node_in(cluster, "follower")
    node.kill()
    old_files = {*paths(node, "records-0-"), *paths(node, "index-0-")}
    for prefix in ("checkpoint-0-", "mirror-checkpoint-0-", "snapshot-0-"):
        for path in paths(node, prefix):
            node.machine.disk.remove(path)
    assert cluster.leader().call("SET", "later", "1") == b"OK"
    save(cluster)
    cluster.start(node)
    cluster._wait(lambda: count(node, "damage_repairs"))
    save(cluster)
    assert old_files
    assert not old_files & set(paths(node, ""))
    assert_repaired(cluster, node)


@pytest.mark.slow
def test_a_half_published_checkpoint_of_a_received_snapshot_is_not_damage(cluster):
    node = cluster.followers()[0]
    node.kill()
    cluster.leader().call("SET", KEY, "new")
    save(cluster)
    cluster.start(node)
    cluster._wait(lambda: "installed the leader's snapshot of partition 0" in node.log_text())
    assert node.call("SAVE") == b"OK"
    node.kill()
    (snapshot,) = paths(node, "snapshot-0-")
    manifest = snapshot.replace("snapshot-", "checkpoint-")
    node.machine.disk.rename(manifest, manifest + ".new")  # only the mirror's rename was durable
    cluster.start(node)
    save(cluster)
    assert node.call("GET", KEY) == b"new"
    assert count(node, "damage_found") == 0
    assert len(paths(node, "checkpoint-0-")) == len(paths(node, "mirror-checkpoint-0-")) == 1


@pytest.mark.slow
def test_a_damaged_leader_gives_way_if_a_power_loss_has_left_the_others_behind_its_log():
    with SimulatedReplicatedCluster("--appendfsync", "everysec") as cluster:
        set_cache(cluster, 0)
        leader, followers = cluster.leader(), cluster.followers()
        cluster.clients[0].mset(DATA)
        save(cluster)
        for node in followers:
            node.hang_disk(0.5)
        assert leader.call("SET", "unsynced", "1") == b"OK"
        lose_power(*followers)
        assert leader.call("SAVE") == b"OK"
        leader.kill()
        flip(leader)
        leader.launch()
        followers[0].launch()
        cluster._wait(lambda: leader.machine.booted and "alarm_data_damaged" in leader.info())
        followers[1].launch()
        cluster.advance(20)
        assert followers[0].call("SET", "later", "1") == b"OK"
        assert_repaired(cluster, leader, {**DATA, b"later": b"1"})


@pytest.mark.slow
@pytest.mark.parametrize("damaged", ["record", "index"])
def test_a_damaged_leader_gives_way_if_one_node_is_behind_its_log_and_one_has_other_writes(damaged):
    with SimulatedReplicatedCluster("--appendfsync", "no") as cluster:
        set_cache(cluster, 0)
        cluster.clients[0].mset(DATA)
        ahead = leave_last_writes_on_the_leader(cluster)
        others = [node for node in cluster.nodes if node is not ahead]
        leader, behind = sorted(others, key=lambda node: not node.leads())
        behind.hang_disk(0.5)
        assert leader.call("SET", "unsynced", "1") == b"OK"
        lose_power(behind)
        leader.raw_client().send("SET", "uncommitted", "1")  # tells its next process the log time
        cluster.advance(0.1)
        assert leader.call("SAVE") == b"OK"
        leader.kill()
        if damaged == "record":
            flip(leader)
        else:
            for path in paths(leader, "index-0-") + paths(leader, "mirror-index-0-"):
                leader.machine.disk.flip_bit(path, 200)
        leader.launch()
        cluster.heal(settle=False)
        cluster.advance(12)
        behind.launch()
        cluster.advance(30)
        assert behind.call("SET", "later", "1") == b"OK"
        assert_repaired(cluster, leader, {**DATA, b"old": b"kept", b"later": b"1"})
