"""Members whose disks fail to deliver intact bytes for a while."""

import errno
from collections.abc import Iterator

import pytest

from respkv.server.node.clients.internal_client import InternalClient
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.replication.cluster.failover.test_damaged_data import (
    DATA,
    KEY,
    count,
    paths,
    save,
    set_cache,
)


@pytest.fixture
def cluster() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster() as nodes:
        set_cache(nodes, 0)
        nodes.clients[0].mset(DATA)
        save(nodes)
        yield nodes


def fail_reads(nodes: list[SimulatedNode], number: int) -> None:
    for node in nodes:
        node.machine.disk.read_errno = number


def assert_intact(cluster: SimulatedReplicatedCluster, data: dict[bytes, bytes]) -> None:
    for node in cluster.nodes:
        cluster._wait(lambda node=node: node.call("MGET", *data) == list(data.values()))
    cluster._wait(lambda: all(node.info()["alarms"] == "0" for node in cluster.nodes))
    assert cluster.leader().call("SET", "later", "1") == b"OK"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("number", "seconds"), [(errno.EIO, 0.3), (errno.EBADMSG, 12), (errno.ENOMEM, 3)]
)
@pytest.mark.parametrize("are_all", [False, True], ids=["followers", "all"])
def test_members_recover_by_themselves_once_reads_work(cluster, are_all, number, seconds):
    leader = cluster.leader()
    failing = cluster.nodes if are_all else cluster.followers()
    fail_reads(failing, number)
    writer = cluster.spawn(lambda: leader.call("APPEND", KEY, "!"))
    cluster.advance(seconds)
    assert any(node.machine.disk.failed_reads for node in failing)
    fail_reads(failing, 0)
    reply = writer.result()
    cluster._wait(lambda: isinstance(leader.call("GET", KEY), bytes))
    value = leader.call("GET", KEY)
    assert value == DATA[KEY] + b"!" or (value == DATA[KEY] and not isinstance(reply, int))
    assert_intact(cluster, {**DATA, KEY: value})


@pytest.mark.slow
def test_all_members_wait_for_a_committed_write(cluster):
    leader = cluster.leader()
    assert leader.call("RPUSH", "ids", "7") == 1
    fail_reads(cluster.nodes, errno.EIO)
    assert leader.call("SORT", "ids", "GET", "key:*", "STORE", "sorted") == "closed"
    cluster.advance(8)
    fail_reads(cluster.nodes, 0)
    assert_intact(cluster, DATA)
    for node in cluster.nodes:
        assert node.call("LRANGE", "sorted", "0", "-1") == [DATA[KEY]]


@pytest.mark.slow
@pytest.mark.parametrize("prefix", ["records-0-", "index-0-", "checkpoint-0-"])
def test_files_that_are_missing_at_every_start_are_used_once_they_are_back(cluster, prefix):
    moved = []
    for node in cluster.nodes:
        node.kill()
        for path in paths(node, prefix) + paths(node, f"mirror-{prefix}") + paths(node, "snap"):
            node.machine.disk.rename(path, f"away/{path}")
            moved.append((node, path))
        node.launch()
    cluster.advance(4)
    assert all(count(node, "damage_found") for node in cluster.nodes)
    for node, path in moved:
        node.machine.disk.rename(f"away/{path}", path)
    assert_intact(cluster, DATA)


@pytest.mark.slow
def test_a_state_that_is_only_a_snapshot_file_survives_read_errors(cluster):
    node = cluster.followers()[0]
    node.kill()
    cluster.leader().call("SET", "late", "1")
    save(cluster)
    cluster.start(node)
    cluster._wait(lambda: "installed the leader's snapshot of partition 0" in node.log_text())
    (snapshot,) = paths(node, "snapshot-0-")
    fail_reads([node], errno.EIO)
    node.call("GET", KEY)
    cluster.advance(8)
    assert snapshot in paths(node, "snapshot-0-")
    fail_reads([node], 0)
    assert_intact(cluster, DATA)


def test_a_leader_survives_a_read_error_in_a_peers_scan(cluster):
    leader, replies = cluster.leader(), []
    fail_reads([leader], errno.EIO)
    asking = cluster.followers()[0].machine
    client, scan = InternalClient(0, replies.append, replies.clear), b"SCAN 0 COUNT 1000".split()
    asking.guard(lambda: asking.member.partitions.calls.run(0, scan, client))
    cluster.advance(0.2)
    assert replies[0].text.startswith(b"TRYAGAIN ")
    assert leader.is_running


def test_a_write_to_an_unreadable_key_leaves_no_hole_in_its_pipeline(cluster):
    leader = cluster.leader()
    first, second = InlineClient(leader), InlineClient(leader)
    fail_reads([leader], errno.EIO)
    for follower in cluster.followers():
        follower.hang_disk(0.1)
    first.send_all("INCR count", f"APPEND {KEY.decode()} !", "INCR count")
    cluster.advance(0.02)
    second.send_all("INCR count")
    fail_reads([leader], 0)
    before, refusal, after = [first.reply() for _ in range(3)]
    assert refusal.startswith("TRYAGAIN ")
    assert after.startswith("TRYAGAIN another command of this pipeline was refused")
    assert second.reply() == (2 if before == 1 else 1)
