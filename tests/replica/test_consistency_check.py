"""The consistency check: the choice of snapshot index, and the response to differing digests."""

import pytest

from respkv.clock import SeededRng
from respkv.consensus.messages import APPEND_REPLY, Message
from respkv.replica.snapshots.consistency_check import ConsistencyChecker
from respkv.replica.snapshots.manager import SnapshotManager
from respkv.simulation.faulty_disk import FaultyDisk
from tests.replica.one_voter import OneVoter, RecordingClient


@pytest.fixture
def node() -> OneVoter:
    node = OneVoter(FaultyDisk(SeededRng(1)), follower=2)
    raft = node.replica.raft
    for number in range(20):
        node.submit(RecordingClient(), b"SET", b"key", b"%d" % number)
        node.turns()
        node.replica.step(Message(APPEND_REPLY, 2, 1, raft.term, index=raft.last_index))
        node.turns()
    return node


def snapshot_manager_of(node: OneVoter) -> SnapshotManager:
    return SnapshotManager(node.replica, node.wal, node.log_writer, node, node.disk, "data")


@pytest.mark.parametrize(
    ("begun", "is_followed"), [(-1, True), (-5, True), (-15, False), (1, False)]
)
def test_a_snapshot_uses_the_leaders_index_if_that_frees_as_much_log(
    node: OneVoter, begun: int, is_followed: bool
) -> None:
    manager, applied = snapshot_manager_of(node), node.replica.applied_index
    manager.leader_begun = applied + begun
    assert manager.start([]).index == applied + begun * is_followed


def test_one_mismatch_requests_a_snapshot_and_a_majority_marks_divergence(node: OneVoter) -> None:
    manager = snapshot_manager_of(node)
    checker = ConsistencyChecker(1, {0: node.replica}, {0: manager}, lambda: None)
    node.replica.raft.voters = (1, 2, 3)
    checker.durable(0, 5, "one")
    checker.handle_report(2, {"0": [9, 4, "another"]})
    assert not manager.is_wanted  # that digest is for another index
    checker.handle_report(2, {"0": [9, 5, "another"]})
    assert manager.is_wanted
    assert not node.replica.is_diverged
    checker.handle_report(3, {"0": [9, 5, "another"]})
    assert node.replica.is_diverged
    node.turns()
    assert not node.replica.leads
    assert checker.report() == {"0": [0, 0, ""]}
