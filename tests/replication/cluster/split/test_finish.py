"""Failures around the last step of a split that random faults reach too rarely."""

from itertools import count

import pytest

from respkv.data.log.apply_marks import CRASHES, POISON_INDEX
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import partitions_at, request_split, wait_for_split
from tests.replication.cluster.split.test_split import (
    LOWER,
    UPPER,
    assert_filled,
    fill,
    one_partition,
)


def test_a_write_that_waits_for_the_next_leader_reaches_the_child():
    with one_partition() as cluster:
        leader = cluster.leader_of(UPPER)
        followers = [node for node in cluster.nodes if node is not leader]
        for node in followers:  # they get FINISH, and do not learn that it is committed
            cluster.delay(node, leader, 0.05)
        leader.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "2")
        while not leader.machine.partitions[0].is_draining:
            cluster.advance(0.005)
        cluster.advance(0.02)
        leader.kill()
        cluster.advance(0.005)
        clients = [node.raw_client() for node in followers]
        for client in clients:
            client.send("INCR", UPPER)
        written = sum(isinstance(client.reply(), int) for client in clients)
        wait_for_split(cluster, 2)
        assert cluster.at_leader(b"INCR", UPPER) == written + 1


def drop_messages(node, partition):
    receive = node.machine.receive

    def receive_others(frame):
        frame.messages[:] = [each for each in frame.messages if each[0] != partition]
        receive(frame)

    node.machine.receive = receive_others


@pytest.mark.slow
def test_an_unsaved_child_keeps_a_write_although_its_parent_needs_a_snapshot():
    with one_partition() as cluster:
        leader = cluster.leader_of(UPPER)
        unsaved, lagging = [node for node in cluster.nodes if node is not leader]
        for node in cluster.nodes:
            node.machine.member.view.reclaims_leadership = False
        unsaved.machine.node.mode.is_log_needed = lambda _: True  # delays its checkpoints
        assert leader.call("INCR", UPPER) == 1
        request_split(cluster, 2)
        cluster.advance(2)
        drop_messages(lagging, 1)
        assert leader.call("INCR", UPPER) == 2
        unsaved.kill()
        assert cluster.at_leader(b"INCR", LOWER) == 1
        cluster.advance(1)
        assert lagging.call("SAVE") == b"OK"
        leader.kill()
        cluster.advance(1)
        del lagging.machine.receive
        lagging.machine.member.view.reclaims_leadership = True  # or the cluster may never settle
        cluster.start(unsaved)
        assert cluster.at_leader(b"INCR", UPPER) == 3
        assert cluster.at_leader(b"INCR", LOWER) == 2


@pytest.mark.slow
def test_a_child_gets_its_quorum_from_a_replica_whose_parent_is_lost():
    with one_partition() as cluster:
        fill(cluster)
        leader = cluster.leader_of(UPPER)
        diverged, absent = [node for node in cluster.nodes if node is not leader]
        leader.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "2")
        while not diverged.machine.partitions[0].keyspace.split.halves:
            cluster.advance(0.001)
        absent.kill()
        diverged.machine.partitions[0].mark_diverged()
        cluster.advance(5)
        assert partitions_at(diverged) == 2
        wait_for_split(cluster, 2)
        assert cluster.at_leader(b"INCR", UPPER) == 1
        wait_until(lambda: not any(each.state.is_lost for each in diverged.machine.replicas()))
        leader.kill()
        cluster.start(absent)
        assert_filled(cluster, others=1)


@pytest.mark.slow
def test_a_split_does_not_fill_the_disks_of_followers():
    with one_partition() as cluster:
        leader = cluster.leader_of(UPPER)
        followers = [node for node in cluster.nodes if node is not leader]
        for number in range(100):
            leader.call("SET", f"key:{number}", "x" * 10_000)
        for node in cluster.nodes:
            node.call("SAVE")
        cluster.advance(1)
        for node in followers:
            node.machine.disk.capacity = node.machine.disk.used + 600_000
        cluster.advance(1.5)
        request_split(cluster, 2)
        cluster.advance(3)
        assert [cluster.at_leader(b"INCR", key) for key in (LOWER, UPPER)] == [1, 1]
        assert partitions_at(leader) == 1
        assert "lacks the disk space" in leader.info("everything")["split_obstacle"]
        for node in followers:
            node.machine.disk.capacity *= 4
        wait_for_split(cluster, 2)


@pytest.mark.slow
def test_a_replica_that_is_being_deleted_does_not_split():
    with one_partition(count=4) as cluster:
        fill(cluster)
        leader = cluster.leader_of(UPPER)
        node = next(at for at in cluster.nodes if at is not leader and at.machine.partitions)
        partitions = node.machine.member.partitions
        replica, job = partitions.replicas[0], partitions.snapshot_managers[0].recovery.job
        replica.awaits_record = True  # stores the split's entries, but does not apply them yet
        job.start((0 for _ in count()), lambda: True, lambda: None)  # delays the deletion
        request_split(cluster, 2)
        cluster.advance(3)
        leader.call("RESPKV.MEMBERS", "DRAIN", f"127.0.0.1:{node.port}")
        while 0 in partitions.replicas:
            cluster.advance(0.1)
        replica.awaits_record = False
        replica.log_writer.touch(replica)  # as the end of a disk read does
        cluster.advance(1)
        assert node.call("PING") == b"PONG"
        assert_filled(cluster)


def test_an_unsaved_child_stays_halted_before_a_poison_entry():
    with one_partition() as cluster:
        leader = cluster.leader_of(UPPER)
        node = next(at for at in cluster.nodes if at is not leader)
        node.machine.node.mode.is_log_needed = lambda _: True  # delays its checkpoints
        request_split(cluster, 2)
        cluster.advance(2)
        marks = node.machine.partitions[1].poison.marks
        marks[CRASHES], marks[POISON_INDEX] = 2, 100
        node.kill()
        node.launch()
        while not (
            node.machine.booted and node.machine.partitions[0].keyspace.split.partitions == 2
        ):
            cluster.advance(0.001)  # the parent replays the split
        cluster.advance(0.05)
        assert not node.machine.partitions[1].state.is_lost
        assert node.machine.partitions[1].poison.halted_before == 100
