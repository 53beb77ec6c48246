"""The consistency check: the response to differing digests."""

from respkv.base.clock import SeededRng
from respkv.replication.consensus.messages import APPEND_REPLY, Message
from respkv.replication.replica.snapshots.consistency_check import ConsistencyChecker
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient


def test_one_mismatch_requests_a_digest_and_a_majority_marks_divergence() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)), follower=2)
    manager = SnapshotManager(node.replica, node)
    raft = node.replica.raft
    for number in range(20):
        node.submit(RecordingClient(), b"SET", b"key", b"%d" % number)
        node.turns()
        node.replica.step(Message(APPEND_REPLY, 2, 1, raft.term, index=raft.last_index))
        node.turns()
    checker = ConsistencyChecker(1, {0: node.replica}, {0: manager}, lambda: None)
    node.replica.raft.voters = (1, 2, 3)
    checker.durable(0, 5, "one")
    checker.handle_report(2, {"0": [9, 4, "another"]})
    assert not manager.checkpointer.is_due(False)  # that digest is for another index
    checker.handle_report(2, {"0": [9, 5, "another"]})
    assert manager.checkpointer.is_due(False)
    assert not node.replica.state.needs_snapshot
    checker.handle_report(3, {"0": [9, 5, "another"]})
    assert node.replica.state.needs_snapshot
    node.turns()
    assert not node.replica.leads
    assert checker.report() == {"0": [0, 0, ""]}
