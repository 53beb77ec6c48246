"""Coalesced read rounds: one message to a peer, and its reply, serve all partitions; sans-io.

    leader's node                               follower's node
    CONFIRM: (partition, term, round) ...  ───► checks that it follows the sender in each term
                                           ◄─── CONFIRMED: the rows for which it does

A row is the part of a heartbeat or of its reply that ReadIndex needs, and each Raft group counts its
own quorum. Neither end remembers a message, so loss, delay, duplication and restarts are as harmless
as for heartbeats. The choice of recipients affects only latency.
"""

from collections.abc import Callable
from typing import Final

from respkv.replication.consensus.messages import HEARTBEAT, Message
from respkv.replication.consensus.pair_heartbeat import CONFIRM, CONFIRMED, PairMessage, Row
from respkv.replication.consensus.raft import FOLLOWER, LEADER, Raft

# A round goes to the other voters after one or two such intervals. Two nodes of one site answer
# each other well within it, even if one is syncing.
RESEND_SECONDS: Final = 0.005


class PairRounds:
    """Sends a node's read rounds to as few peers as their quorums need, and answers its peers'."""

    def __init__(
        self, node_id: int, rafts: dict[int, Raft], step_replica: Callable[[int, Message], None]
    ) -> None:
        """`rafts` and `step_replica` are those of the node's `PairHeartbeats`."""
        self.unsent: list[int] = []  # the partitions that have begun a round since `requests`
        self._node_id = node_id
        self._rafts = rafts
        self._step_replica = step_replica
        self._quorums: dict[int, list[int]] = {}  # by partition: the peers that get its rounds
        self._recent: dict[int, int] = {}  # by partition: the last round sent since `resend`
        self._earlier: dict[int, int] = {}  # likewise, in the interval before

    def tick(self) -> None:
        """Send the next rounds to all voters, to find out which ones are the fastest now."""
        self._quorums.clear()

    def requests(self) -> list[PairMessage]:
        """Return the messages for the `unsent` rounds, at most one for each peer."""
        rows: dict[int, list[Row]] = {}
        for partition in self.unsent:
            raft = self._rafts.get(partition)
            if raft is None or raft.role != LEADER:
                continue
            number = raft.read_rounds.last
            peers = self._quorums.get(partition)
            if peers is None:
                peers = raft.voters
            else:
                self._recent[partition] = number
            for peer in peers:
                if peer != self._node_id:
                    rows.setdefault(peer, []).append((partition, raft.term, number))
        self.unsent.clear()
        return [PairMessage(CONFIRM, self._node_id, peer, 0, rows=rows[peer]) for peer in rows]

    def may_resend(self) -> bool:
        """Return whether `resend` must be called in RESEND_SECONDS."""
        return len(self._recent) > 0 or len(self._earlier) > 0

    def resend(self) -> None:
        """Make the rounds that were open for a whole interval `unsent` again, for all voters."""
        for partition, number in self._earlier.items():
            raft = self._rafts.get(partition)
            if raft is not None and raft.read_rounds.closes(number):
                self._quorums.pop(partition, None)
                self.unsent.append(partition)
        self._earlier, self._recent = self._recent, {}

    def handle_request(self, request: PairMessage) -> PairMessage:
        """Return the reply to CONFIRM. A row that does not match becomes an ordinary heartbeat."""
        sender = request.sender
        confirmed: list[Row] = []
        for row in request.rows:
            partition, term, number = row
            raft = self._rafts.get(partition)
            if raft is None:
                continue
            if raft.term == term and raft.role == FOLLOWER and raft.leader_id == sender:
                raft.note_leader_alive()
                confirmed.append(row)
            else:
                heartbeat = Message(HEARTBEAT, sender, self._node_id, term, context=number)
                self._step_replica(partition, heartbeat)
        return PairMessage(CONFIRMED, self._node_id, sender, 0, rows=confirmed)

    def handle_reply(self, reply: PairMessage) -> list[int]:
        """Handle CONFIRMED; return the partitions whose `Ready` may have confirmed reads."""
        partitions: list[int] = []
        for partition, term, number in reply.rows:
            raft = self._rafts.get(partition)
            if raft is None or raft.term != term or not raft.read_rounds.closes(number):
                continue
            raft.acknowledge_round(reply.sender, number)
            partitions.append(partition)
            if partition not in self._quorums and not raft.read_rounds.closes(number):
                self._quorums[partition] = raft.acknowledging(number)
        return partitions
