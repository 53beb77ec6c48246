"""Coalesced heartbeats: one message per pair of nodes covers all quiescent partitions; sans-io.

    leader's node                          follower's node
    BEAT: number, digest of its list ───►  own list has the same digest: restarts all timers
                                     ◄───  its own next BEAT acknowledges the number
                                           or
                                     ◄───  ASK
    LIST: number, the list           ───►  restarts the timers of the matching rows, and steps an
                                           ordinary heartbeat for each other row
                                     ◄───  ACK: number, the rows that did not match

The list has a row (partition, term, last index) for each partition that the sender leads and in
which the receiver is quiescent: it has every entry, and knows that all are committed. Both nodes
recompute their list from Raft's state each time. So a partition whose leader is gone appears in no
list, and its followers time out. Messages may be delayed, duplicated or lost: a BEAT asserts no
more than the heartbeats it replaces. It acknowledges no read round; see `pair_rounds.py`.
"""

import hashlib
import struct
from collections.abc import Callable, Sequence
from typing import Final

from respkv.replication.consensus.messages import HEARTBEAT, Message
from respkv.replication.consensus.raft import FOLLOWER, LEADER, Raft

BEAT: Final = 1
ACK: Final = 2
ASK: Final = 3
LIST: Final = 4
CONFIRM: Final = 5
CONFIRMED: Final = 6

PAIR_KIND_NAMES: Final = {
    BEAT: "beat",
    ACK: "ack",
    ASK: "ask",
    LIST: "list",
    CONFIRM: "confirm",
    CONFIRMED: "confirmed",
}
BEATS_REMEMBERED: Final = 16  # including LIST messages; acknowledgements of older ones are ignored

Row = tuple[int, int, int]  # partition, term, and the last index or the read round


class PairMessage:
    """A node-to-node heartbeat message that covers all partitions the two nodes share."""

    __slots__ = ("acked", "digest", "kind", "number", "recipient", "rows", "sender")

    def __init__(
        self,
        kind: int,
        sender: int,
        recipient: int,
        number: int,
        digest: int = 0,
        acked: int = 0,
        rows: Sequence[Row] = (),
    ) -> None:
        self.kind = kind
        self.sender = sender
        self.recipient = recipient
        self.number = number  # of this beat, or of the one being answered
        self.digest = digest
        # The peer's last BEAT whose digest matched here; 0: none since the last beat
        self.acked = acked
        self.rows = rows

    def __repr__(self) -> str:
        return (
            f"{PAIR_KIND_NAMES[self.kind]} {self.number} {self.sender}→{self.recipient} "
            f"{self.digest:x} acked {self.acked} {list(self.rows)}"
        )


def digest_of(rows: list[Row]) -> int:
    """Return a 64-bit digest of the list."""
    numbers = [number for row in rows for number in row]
    packed = struct.pack(f"<{len(numbers)}Q", *numbers)
    return int.from_bytes(hashlib.blake2b(packed, digest_size=8).digest(), "little")


class PairHeartbeats:
    """Sends and receives a node's coalesced heartbeats.

    The caller invokes `beats` on every tick, and sends the messages that `beats` and `step` return.
    Ordinary heartbeats that are derived from a LIST go through `step_replica(partition, message)`,
    as if the leader had sent them, so that code which observes a replica's messages sees them too.
    """

    def __init__(self, node_id: int, step_replica: Callable[[int, Message], None]) -> None:
        self._node_id = node_id
        self._step_replica = step_replica
        self.rafts: dict[int, Raft] = {}  # by partition, in ascending order
        self._number = 0
        # For each peer, the rows that each recent beat covered, by beat number.
        self._sent: dict[int, dict[int, list[Row]]] = {}
        self._agreed: dict[int, int] = {}  # by peer, the number to acknowledge next
        # Digest cache, as most beats repeat the last list: key `peer` for sent, `-peer` for
        # received.
        self._digests: dict[int, tuple[list[Row], int]] = {}

    def add(self, partition: int, raft: Raft) -> None:
        """Add a partition; it sends no heartbeats of its own to quiescent followers from now on."""
        raft.paired = True
        self.rafts[partition] = raft
        for each in sorted(self.rafts):
            self.rafts[each] = self.rafts.pop(each)

    def remove(self, partition: int) -> None:
        """Remove a partition whose replica has left this node."""
        del self.rafts[partition]

    def forget(self, peer: int) -> None:
        """Discard the state for a node that has left the cluster."""
        self._sent.pop(peer, None)
        self._agreed.pop(peer, None)
        self._digests.pop(peer, None)
        self._digests.pop(-peer, None)

    def beats(self) -> list[PairMessage]:
        """Return this tick's heartbeats, one for each peer that shares a partition with this node.

        Call this before ticking the replicas: a replica that still has something to send is not
        quiescent yet.
        """
        self._number += 1
        led: dict[int, list[Row]] = {}
        for partition, raft in self.rafts.items():
            for peer in raft.voters:
                if peer not in led and peer != self._node_id:
                    led[peer] = []
            if raft.role == LEADER:
                row = (partition, raft.term, raft.commit_index)
                for peer in raft.quiescent_peers():
                    led.setdefault(peer, []).append(row)
        return [self._beat(peer, rows) for peer, rows in led.items()]

    def step(self, message: PairMessage) -> PairMessage | None:
        """Handle a peer's message and return the reply, if any."""
        kind = message.kind
        sender = message.sender
        if kind == BEAT:
            self._handle_ack(sender, message.acked, ())
            agreeing = self._followed(sender)
            if self._digest(-sender, agreeing) != message.digest:
                return PairMessage(ASK, self._node_id, sender, message.number)
            for partition, _, _ in agreeing:
                self.rafts[partition].note_leader_alive()
            self._agreed[sender] = message.number
            return None
        if kind == ASK:
            self._number += 1
            rows = self._led(sender)
            self._remember(sender, rows)
            return PairMessage(LIST, self._node_id, sender, self._number, rows=rows)
        if kind == LIST:
            return self._handle_list(message)
        self._handle_ack(sender, message.number, message.rows)
        return None

    def _beat(self, peer: int, rows: list[Row]) -> PairMessage:
        self._remember(peer, rows)
        acked = self._agreed.pop(peer, 0)
        return PairMessage(BEAT, self._node_id, peer, self._number, self._digest(peer, rows), acked)

    def _digest(self, key: int, rows: list[Row]) -> int:
        last = self._digests.get(key)
        if last is None or last[0] != rows:
            last = self._digests[key] = (rows, digest_of(rows))
        return last[1]

    def _remember(self, peer: int, rows: list[Row]) -> None:
        sent = self._sent.setdefault(peer, {})
        sent[self._number] = rows
        while len(sent) > BEATS_REMEMBERED:
            del sent[next(iter(sent))]

    def _led(self, peer: int) -> list[Row]:
        return [
            (partition, raft.term, raft.commit_index)
            for partition, raft in self.rafts.items()
            if raft.role == LEADER and peer in raft.quiescent_peers()
        ]

    def _followed(self, leader: int) -> list[Row]:
        """Return the rows that this node expects from `leader`."""
        return [
            (partition, raft.term, raft.commit_index)
            for partition, raft in self.rafts.items()
            if raft.leader_id == leader
            and raft.role == FOLLOWER
            and raft.commit_index == raft.log.last_index
        ]

    def _handle_list(self, message: PairMessage) -> PairMessage:
        agreeing = self._followed(message.sender)
        others = [row for row in message.rows if row not in agreeing]
        for partition, term, index in message.rows:
            raft = self.rafts.get(partition)
            if raft is None:
                continue
            if (partition, term, index) in agreeing:
                raft.note_leader_alive()
                continue
            self._step_replica(
                partition, Message(HEARTBEAT, message.sender, self._node_id, term, commit=index)
            )
        return PairMessage(ACK, self._node_id, message.sender, message.number, rows=others)

    def _handle_ack(self, peer: int, number: int, others: Sequence[Row]) -> None:
        for row in self._sent.get(peer, {}).get(number, []):
            if row not in others:
                partition, term, _ = row
                if partition in self.rafts:
                    self.rafts[partition].note_follower_alive(peer, term)
