"""The timing and the storage for witnesses, whose rules are in `consensus/witnessing.py`."""

from contextlib import suppress
from functools import partial
from typing import Final

from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.member.multiraft.cluster_file import Membership

STALLED_TICKS: Final = 20  # without a commit; an entry with a witness has one copy fewer


class Witnesses:
    """Asks for witnesses where this node leads, and stores its promises where it follows."""

    def __init__(self, managers: dict[int, SnapshotManager], membership: Membership) -> None:
        self._managers = managers
        self._membership = membership
        self._stalls: dict[int, tuple[int, int]] = {}  # (commit index, ticks) by partition

    def restore(self, replica: Replica) -> None:
        """Bind a replica that has been opened to its last promise."""
        replica.raft.promise(*self._membership.witnessed.get(replica.partition, (0, 0)))

    def tick(self) -> None:
        """Advance by one heartbeat interval."""
        earlier, self._stalls = self._stalls, {}
        for partition, manager in self._managers.items():
            raft = manager.replica.raft
            if raft.role != LEADER:
                index = raft.witnessing.request
                if index and (raft.term, index) > raft.promised_end:
                    self._become_witness(manager.replica, index)
            elif raft.commit_index < raft.last_index and _lacks_snapshot(manager):
                index, ticks = earlier.get(partition, (0, 0))
                ticks = ticks + 1 if index == raft.commit_index else 0
                self._stalls[partition] = raft.commit_index, ticks
                if ticks >= STALLED_TICKS:
                    _ask_for_witnesses(manager)

    def _become_witness(self, replica: Replica, index: int) -> None:
        with suppress(OSError):  # the disk is full: the next tick tries again
            self._membership.persist_witnessed(replica.partition, replica.raft.term, index)
            self.restore(replica)


def _lacks_snapshot(manager: SnapshotManager) -> bool:
    """Return whether a follower waits for a checkpoint that the leader has not begun."""
    raft = manager.replica.raft
    return (
        manager.saved.base.index < raft.witnessing.wanted_by_peers() <= raft.last_index
        and not manager.checkpointer.job.is_running
    )


def _ask_for_witnesses(manager: SnapshotManager) -> None:
    replica, raft = manager.replica, manager.replica.raft
    if replica.log_writer.wait_for_sync or raft.is_reserved or raft.is_transferring:
        return
    if not manager.is_intact():  # its witness would get no snapshot, and elect no other leader
        return
    if raft.witnessing.request <= raft.commit_index:
        index = raft.ask_for_witnesses()
        # Begin right after that entry: a later script would run ahead, and never commit.
        save = partial(manager.checkpointer.save, lambda _: None, is_urgent=True)
        replica.call_when_applied(index, save)
        replica.log_writer.touch(replica)
