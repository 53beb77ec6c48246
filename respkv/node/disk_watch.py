"""Detects an fsync of the log that does not return, and takes the node out of service meanwhile.

The node still sends heartbeats, so no peer would notice. An fsync that the event loop runs itself
needs no watch: if that hangs, the whole node is silent, and its peers elect another leader.
"""

from typing import Final

from respkv.consensus.election_timer import TICK_MS
from respkv.node.node import Node

ALARM: Final = "disk_stalled"
STALLED_TEXT: Final = b"MASTERDOWN The disk of this node does not respond: use another node."


class DiskWatch:
    """A disk is stalled while one fsync has taken more than two election timeouts."""

    def __init__(self, node: Node) -> None:
        self.is_stalled = False
        self._node = node
        self._lsn = 0  # that the pending fsync covers
        self._pending_ms = 0  # counted in ticks, so that a pause of the process is no stall

    def tick(self) -> None:
        """One heartbeat interval has passed."""
        node = self._node
        lsn = node.runtime.log_writer.syncing_lsn
        self._pending_ms = self._pending_ms + TICK_MS if lsn and lsn == self._lsn else 0
        self._lsn = lsn
        limit_ms = 2 * node.config["cluster-election-timeout-ms"]
        self.is_stalled = self._pending_ms >= limit_ms and not node.runtime.wal.full
        if self.is_stalled:
            text = f"an fsync of the log has taken {self._pending_ms / 1000:.1f} s: check the disk"
            node.alarms.set(ALARM, text, blocks_serving=True)
        else:
            node.alarms.clear(ALARM)
        has_held_long = self._pending_ms >= limit_ms + node.config["cluster-hold-ms"]
        for replica in node.replicas():
            if self.is_stalled and not replica.leads:
                # Without acknowledgements the leader stops sending entries, so nothing is applied.
                replica.refusals.refuse_all(STALLED_TEXT)
                if has_held_long:
                    replica.leave()
            elif replica.refusals.busy == STALLED_TEXT:
                replica.refusals.refuse_all(b"")
