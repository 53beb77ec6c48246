"""Which entry a snapshot is taken at, and what follows from snapshots that differ."""

import pytest

from respkv.clock import SeededChance
from respkv.consensus.messages import APPEND_REPLY, Message
from respkv.replica.snapshots.consistency_check import Comparing
from respkv.replica.snapshots.manager import SnapshotKeeper
from respkv.simulation.faulty_disk import FaultyDisk
from tests.replica.one_voter import HandClient, OneVoter


@pytest.fixture
def node() -> OneVoter:
    node = OneVoter(FaultyDisk(SeededChance(1)), follower=2)
    raft = node.replica.raft
    for number in range(20):
        node.submit(HandClient(), b"SET", b"key", b"%d" % number)
        node.turns()
        node.replica.step(Message(APPEND_REPLY, 2, 1, raft.term, index=raft.last_index))
        node.turns()
    return node


def keeper_of(node: OneVoter) -> SnapshotKeeper:
    return SnapshotKeeper(node.replica, node.wal, node.log_writer, node, node.disk, "data")


@pytest.mark.parametrize(
    ("begun", "is_followed"), [(-1, True), (-5, True), (-15, False), (1, False)]
)
def test_a_snapshot_is_taken_where_the_leaders_is_if_it_frees_as_much(
    node: OneVoter, begun: int, is_followed: bool
) -> None:
    keeper, applied = keeper_of(node), node.replica.applied_index
    keeper.leader_begun = applied + begun
    assert keeper.start([]).index == applied + begun * is_followed


def test_two_of_three_that_differ_take_another_snapshot(node: OneVoter) -> None:
    keeper = keeper_of(node)
    comparing = Comparing(1, {0: node.replica}, {0: keeper}, lambda: None)
    node.replica.raft.voters = (1, 2, 3)
    comparing.durable(0, 5, "one")
    comparing.take(2, {"0": [9, 4, "another"]})
    assert not keeper.is_wanted  # that is of another entry
    comparing.take(2, {"0": [9, 5, "another"]})
    assert keeper.is_wanted
    assert not node.replica.is_distrusted
    comparing.take(3, {"0": [9, 5, "another"]})
    assert node.replica.is_distrusted
    node.turns()
    assert not node.replica.leads
    assert comparing.told() == {"0": [0, 0, ""]}
