"""Tells the other replicas which keys this node's clients have read, for eviction and idle times.

Every replica gets the reports, so a new leader knows what its predecessor knew. They are hints:
one that is lost, or exceeds the limit, is not sent again, and a key in use is soon reported anew.
Once a client has asked for an idle time there is no limit, since it may delete what seems idle.
"""

from struct import Struct
from typing import Final

from respkv.data.wire.run import Argv
from respkv.replication.cluster.view import ClusterView
from respkv.replication.consensus.raft import UNLIMITED
from respkv.server.member.multiraft.node_rpc import Answered, NodeRpc
from respkv.server.node.node import Node

READS: Final = b"READS"  # its arguments are a `_READ` for each key, joined, and then the keys
TRACK_IDLE_TIMES: Final = [READS, b""]  # a report without keys asks the peer to track them
REPORT_BYTES_MAX: Final = 128 << 10  # for each tick and peer: about 2,000 short keys
_READ: Final = Struct("<IIB")  # partition, database, LFU counter


class ReadReports:
    """Sends a report to each peer once a tick, and merges theirs. It needs an access tracker."""

    def __init__(self, node: Node, view: ClusterView, calls: NodeRpc) -> None:
        self._node = node
        self._view = view
        self._calls = calls
        calls.handlers[READS] = self._handle_report
        node.on_new_tracker = self.tick  # a tracker reports no reads until it has had a tick

    def tick(self) -> None:
        """Send the reads since the last tick."""
        tracker = self._node.environment.access_tracker
        if tracker is None:
            return
        peers = self._view.reachable_peers()
        tracker.report_bytes_left = REPORT_BYTES_MAX if peers else 0
        if self._node.tracks_idle_times and peers:
            tracker.report_bytes_left = UNLIMITED
            for peer in peers:  # at every tick, as it may have restarted
                self._calls.notify(peer, TRACK_IDLE_TIMES)
        reports: dict[int, tuple[list[bytes], list[bytes]]] = {}
        for replica in self._node.replicas():
            local, raft = replica.keyspace.local, replica.raft
            local.tick_ms = replica.log_clock.live_ms()
            if not local.reads:
                continue
            reads, local.reads = local.reads, {}
            heads = [
                _READ.pack(replica.partition, db, counter) for (db, _), counter in reads.items()
            ]
            keys = [key for _, key in reads]
            for peer in raft.voters + raft.learners:
                if peer in peers:
                    report = reports.setdefault(peer, ([], []))
                    report[0].extend(heads)
                    report[1].extend(keys)
        for peer, (heads, keys) in reports.items():
            self._calls.notify(peer, [READS, b"".join(heads), *keys])

    def _handle_report(self, _: int, argv: Argv, answered: Answered) -> None:
        if argv == TRACK_IDLE_TIMES:
            self._node.track_idle_times()
        keyspaces = {replica.partition: replica.keyspace for replica in self._node.replicas()}
        for (partition, db, counter), key in zip(_READ.iter_unpack(argv[1]), argv[2:], strict=True):
            if partition in keyspaces:
                keyspaces[partition].merge_read(db, key, counter)
