"""Failures around the last step of a split that random faults reach too rarely."""

from tests.cluster.split.splits import request_split, wait_for_split
from tests.cluster.split.test_split import LOWER, UPPER, one_partition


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


def test_an_unsaved_child_keeps_a_write_although_its_parent_needs_a_snapshot():
    with one_partition() as cluster:
        leader = cluster.leader_of(UPPER)
        unsaved, lagging = [node for node in cluster.nodes if node is not leader]
        for node in cluster.nodes:
            node.machine.member.view.reclaims_leadership = False
        unsaved.machine.storage.is_log_needed = lambda _: True  # delays its checkpoints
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
        cluster.start(unsaved)
        assert cluster.at_leader(b"INCR", UPPER) == 3
        assert cluster.at_leader(b"INCR", LOWER) == 2
