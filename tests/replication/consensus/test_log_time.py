"""Log time never decreases, however the leader obtained its log (DESIGN: log time)."""

from respkv.base.clock import SeededRng
from respkv.replication.consensus.raft import LEADER, Raft


def test_a_leader_with_a_fully_compacted_log_continues_from_the_snapshots_time() -> None:
    raft = Raft(1, [1], 1, 0, 0, 0, [], SeededRng(1))
    assert raft.install_snapshot(7, 1, 5_000)
    raft.campaign()
    assert raft.role == LEADER
    ready = raft.ready()
    assert ready is not None
    assert [entry.time_ms for entry in ready.entries] == [5_000]
    assert raft.propose(4_000, b"").time_ms == 5_000
