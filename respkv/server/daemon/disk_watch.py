"""Detects an fsync or a read that does not return, and takes the node out of service meanwhile.

The node still sends heartbeats, so no peer would notice. An inline call needs no monitoring: if
the event loop hangs in it, the node falls silent, and its peers elect another leader.
"""

from typing import Final

from respkv.replication.cluster.health import DISK_STALLED
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.server.node.node import Node
from respkv.server.node.waiting import reasons

IDLE_SYNC_MS: Final = 5_000
STALLED_ERROR: Final = b"MASTERDOWN The disk of this node does not respond: use another node."


class DiskWatch:
    """Reports the disk as stalled while one fsync or prefetch is pending for two election timeouts."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._lsn = 0  # the LSN that the pending fsync covers
        self._pending_ms = 0  # counted in ticks, so that a pause of the process is no stall
        self._read: object = None  # the oldest one that is pending
        self._read_ms = 0
        self._next_lsn = 0
        self._idle_ms = 0

    def probe_if_idle(self) -> None:
        """Sync an idle log now and then, or peers would count on a hung disk until the next write."""
        writer, wal = self._node.runtime.log_writer, self._node.runtime.wal
        is_idle = writer.idle and wal.next_lsn == self._next_lsn
        self._next_lsn, self._idle_ms = wal.next_lsn, self._idle_ms + TICK_MS if is_idle else 0
        if self._idle_ms >= IDLE_SYNC_MS and writer.wait_for_sync and self._node.has_peers:
            self._idle_ms = 0
            writer.sync_as_batch()

    def tick(self) -> None:
        """Check the pending calls. Called once per heartbeat interval."""
        node = self._node
        lsn = node.runtime.log_writer.syncing_lsn
        self._pending_ms = self._pending_ms + TICK_MS if lsn and lsn == self._lsn else 0
        self._lsn = lsn
        read = node.runtime.storage.prefetcher.oldest_read()
        self._read_ms = self._read_ms + TICK_MS if read is not None and read == self._read else 0
        self._read = read
        pending_ms, call = max(
            (0 if node.runtime.wal.full else self._pending_ms, "an fsync of the log"),
            (self._read_ms, "a read of a record file"),
        )
        limit_ms = 2 * node.config["cluster-election-timeout-ms"]
        is_stalled = pending_ms >= limit_ms
        if is_stalled:
            message = f"{call} has taken {pending_ms / 1000:.1f} s: check the disk"
            node.alarms.set(DISK_STALLED, message, blocks_serving=True)
        else:
            node.alarms.clear(DISK_STALLED)
        is_hold_over = pending_ms >= limit_ms + node.config["cluster-hold-ms"]
        for replica in node.replicas():
            if is_stalled and not replica.leads:
                # Without acknowledgements, the leader soon stops sending entries.
                replica.refusals.refuse_all(STALLED_ERROR)
                if is_hold_over:
                    replica.leave()
            elif replica.refusals.busy == STALLED_ERROR:
                replica.refusals.refuse_all(b"")
        if is_stalled and not any(replica.leads for replica in node.replicas()):
            for client in list(node.clients.values()):
                client.inbox.end_wait(
                    reasons.RECORDS
                )  # it is refused or redirected, without a read
