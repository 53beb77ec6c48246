"""Detects an fsync of the WAL that does not return, and takes the node out of service meanwhile.

The node still sends heartbeats, so no peer would notice. An inline fsync needs no monitoring: if
the event loop hangs in it, the node falls silent, and its peers elect another leader.
"""

from typing import Final

from respkv.consensus.election_timer import TICK_MS
from respkv.node.node import Node

ALARM: Final = "disk_stalled"
STALLED_ERROR: Final = b"MASTERDOWN The disk of this node does not respond: use another node."


class DiskWatch:
    """Reports the disk as stalled while one fsync has been pending for two election timeouts."""

    def __init__(self, node: Node) -> None:
        self.is_stalled = False
        self._node = node
        self._lsn = 0  # the LSN that the pending fsync covers
        self._pending_ms = 0  # counted in ticks, so that a pause of the process is no stall

    def tick(self) -> None:
        """Check the pending fsync. Called once per heartbeat interval."""
        node = self._node
        lsn = node.runtime.log_writer.syncing_lsn
        self._pending_ms = self._pending_ms + TICK_MS if lsn and lsn == self._lsn else 0
        self._lsn = lsn
        limit_ms = 2 * node.config["cluster-election-timeout-ms"]
        self.is_stalled = self._pending_ms >= limit_ms and not node.runtime.wal.full
        if self.is_stalled:
            message = (
                f"an fsync of the log has taken {self._pending_ms / 1000:.1f} s: check the disk"
            )
            node.alarms.set(ALARM, message, blocks_serving=True)
        else:
            node.alarms.clear(ALARM)
        is_hold_over = self._pending_ms >= limit_ms + node.config["cluster-hold-ms"]
        for replica in node.replicas():
            if self.is_stalled and not replica.leads:
                # Without acknowledgements the leader stops sending entries, so nothing is applied.
                replica.refusals.refuse_all(STALLED_ERROR)
                if is_hold_over:
                    replica.leave()
            elif replica.refusals.busy == STALLED_ERROR:
                replica.refusals.refuse_all(b"")
