"""Write forwarding in replicated mode: followers send batches, and the leader proposes them.

The messages and their sequence numbers are in `protocol/forward.py`.
"""

from respkv.commands.table import FREES, WRITE
from respkv.consensus.raft import FOLLOWER
from respkv.entry import FORWARDED, Entry
from respkv.replica.admission import only_frees
from respkv.replica.apply.forwarded_results import encode_items, read_items
from respkv.replica.batch import QUEUED, SENT, Batch
from respkv.replica.client import Client
from respkv.replica.core.base import ReplicaBase
from respkv.replica.core.message_forwarding import collect_messages, would_overtake
from respkv.replica.core.proposal_queue import ProposalQueue
from respkv.replica.log_writer import PACE_US
from respkv.replica.protocol.forward import (
    BEGUN,
    ENDED,
    LOST_REFUSAL,
    REFUSED,
    UNPACED_MAX,
    Forward,
    ForwardAnswer,
    ForwardingState,
    Origin,
)
from respkv.replica.protocol.forwarded_messages import decode_messages
from respkv.semantics import MESSAGE_ORDER_SEMANTICS, SESSION_SEMANTICS


class Forwarder:
    """Forwards a follower's batches to the leader, and accepts followers' batches as the leader.

    Only a replica in replicated mode has one. `window.unanswered` equals the number of SENT batches
    in the proposal queue; if it drifted upwards, the window would fill and writes would stall.
    """

    def __init__(self, proposals: ProposalQueue, node: int, start: int) -> None:
        self.window = ForwardingState(node, start)
        self.arrived: list[Forward] = []  # followers' batches that are accepted but not queued yet
        self._proposals = proposals
        self._sent_us = 0
        self._held: tuple[Batch, set[Client]] | None = None  # see `would_overtake`

    # --- on a follower -----------------------------------------------------------------------

    def has_room(self, replica: ReplicaBase) -> bool:
        """Return whether to forward another batch now. If not, an answer or a timer comes later.

        A near leader answers before the pace has passed, so that a busy node sends larger batches.
        """
        if self._held is not None:
            batch, clients = self._held
            sealed = self._proposals.sealed
            if batch in sealed and would_overtake(sealed, batch, clients):
                replica.log_writer.touch_soon(replica)
                return False
            self._held = None
        if self.window.unanswered < UNPACED_MAX:
            return True
        if self.window.is_full:
            return False
        if replica.runtime.monotonic_us() - self._sent_us >= PACE_US:
            return True
        replica.log_writer.touch_soon(replica)
        return False

    def forward(self, replica: ReplicaBase, batch: Batch) -> bool:
        """Send a batch to the leader; return False if it must wait, as for a leader."""
        if not may_forward(replica):
            return False
        sent = collect_messages(batch)
        if sent is not None and replica.raft.semantics >= MESSAGE_ORDER_SEMANTICS:
            if would_overtake(self._proposals.sealed, batch, sent.clients):
                self._held = batch, sent.clients
                replica.log_writer.touch_soon(replica)
                return False
            batch.sent_messages = sent
        batch.mark_sent(replica.raft.term, self.window.next_number())
        self._sent_us = replica.runtime.monotonic_us()
        self._send(replica, batch)
        return True

    def tick(self, replica: ReplicaBase) -> None:
        """Retransmit all unanswered batches once an answer is overdue: some may have been lost."""
        raft = replica.raft
        if self.window.is_late() and raft.role == FOLLOWER and raft.leader_id:
            for number in self.window.given_up if replica.applied_term == raft.term else ():
                empty = Batch(0, QUEUED)
                empty.mark_sent(raft.term, number)
                self._send(replica, empty)
            for batch in self._proposals.sealed:
                if batch.state == SENT and batch.term == raft.term:
                    self._send(replica, batch)

    def _send(self, replica: ReplicaBase, batch: Batch) -> None:
        if batch.is_speculative:
            payload = encode_items(batch.items, replica.raft.semantics >= SESSION_SEMANTICS)
        else:
            payload = b"".join(batch.payload)
        replica.peers.send(
            Forward(
                replica.raft.node_id,
                replica.raft.leader_id,
                batch.term,
                self.window.start,
                batch.number,
                batch.is_speculative,
                payload,
                b"" if batch.sent_messages is None else b"".join(batch.sent_messages.parts),
            )
        )

    def handle_answer(self, replica: ReplicaBase, answer: ForwardAnswer) -> None:
        """Handle the leader's notice that a forwarded batch has begun, ended or been refused."""
        if answer.start != self.window.start:
            return
        for batch in self._proposals.sealed:
            if (batch.term, batch.number) == (answer.term, answer.number):
                batch.may_have_crashed_leader = answer.status == BEGUN
                if answer.status == REFUSED:
                    self.refuse(batch, answer.error)
                    replica.log_writer.touch(replica)

    def refuse(self, batch: Batch, error_line: bytes) -> None:
        """Refuse an in-flight batch that is certain not to be applied, here or elsewhere."""
        if batch.state == SENT:
            self.window.answered()
        batch.refuse(error_line)

    def match(self, replica: ReplicaBase, entry: Entry) -> Batch | None:
        """Return the SENT batch behind an entry, if any; the queue's head is of the entry's term."""
        sealed = self._proposals.sealed
        if entry.kind != FORWARDED or sealed[0].state != SENT:
            return None
        origin = Origin(entry.payload)
        if (origin.node, origin.start) != (self.window.node, self.window.start):
            return None
        while sealed and 0 < sealed[0].number < origin.number:
            # The leader accepts batches in order, so it refused this one and the answer was lost.
            self.refuse(sealed[0], LOST_REFUSAL)
            replica.resolve_unproposed()
        if not sealed or sealed[0].number != origin.number:
            return None
        sealed[0].results = origin
        return sealed[0]

    # --- on the leader -----------------------------------------------------------------------

    def handle_forward(self, replica: ReplicaBase, message: Forward) -> None:
        """Accept or refuse a batch that a follower has forwarded; duplicates are ignored."""
        if message.term != replica.leading_term:
            return
        if self.window.accept(message):
            if replica.refusals.flags & WRITE and not _is_exempt(replica, message):
                self.window.refuse(message, replica.refusals.error_line_for(WRITE, b""))
            else:
                self.arrived.append(message)
                if not replica.state.wave:  # otherwise the batch waits for the wave's commit
                    replica.log_writer.touch(replica)
        refusal = self.window.refusal_of(message)
        if refusal:
            answer_forward(replica, message, REFUSED, refusal)

    def has_arrived_scripts(self) -> bool:
        """Return whether one of the batches that are not queued yet must run speculatively."""
        return any([message.is_speculative for message in self.arrived])

    def queue_arrived(self, replica: ReplicaBase) -> None:
        """Queue the followers' batches behind the others, by sender: see `announce_run`."""
        arrived, self.arrived = self.arrived, []
        batches: list[Batch] = []
        for message in _by_sender(arrived) if len(arrived) > 2 else arrived:
            if message.term != replica.leading_term:
                continue  # its sender will resend it to the next leader
            batch = Batch(self._proposals.current.serial - 1, QUEUED)
            batch.origin = message
            batch.payload_bytes = len(message.payload) + len(message.messages)
            if message.messages:
                batch.messages = decode_messages(message.messages)
            if message.is_speculative:
                batch.is_speculative = True
                read_items(message.payload, batch)
            else:
                batch.payload.append(message.payload)
            self._proposals.append(batch)
            batches.append(batch)
        for batch in batches:
            replica.propose_in_order(batch)

    def refuse_queued(self, replica: ReplicaBase) -> None:
        """Refuse the batches of all nodes that wait behind a script, now that it counts as busy."""
        busy = replica.refusals.busy
        waiting, self.arrived = self.arrived, []
        for batch in self._proposals.sealed:
            if batch.state != QUEUED:
                continue
            if batch.origin is not None:
                waiting.append(batch.origin)
                batch.items, batch.origin = [], None
            elif batch.needs_entry():
                batch.refuse(busy)
        for message in waiting:
            if message.term == replica.leading_term:
                self.window.refuse(message, busy)
                answer_forward(replica, message, REFUSED, busy)

    def drop_arrived(self) -> None:
        """Drop the followers' batches that are not proposed yet: this replica no longer leads."""
        self.arrived = []
        for batch in self._proposals.sealed:
            if batch.origin is not None and not batch.is_in_flight:
                batch.items, batch.origin = [], None


def may_forward(replica: ReplicaBase) -> bool:
    """Return whether the replica follows a leader that would accept its batches."""
    raft = replica.raft
    return (
        raft.role == FOLLOWER
        and raft.leader_id != 0
        and replica.applied_term == raft.term
        and not replica.state.is_lost
    )


def _by_sender(messages: list[Forward]) -> list[Forward]:
    groups: dict[int, list[Forward]] = {}
    for message in messages:
        groups.setdefault(message.sender, []).append(message)
    return [message for group in groups.values() for message in group]


def announce_run(replica: ReplicaBase, batch: Batch, origin: Forward) -> None:
    """Tell a follower that its batch begins to run, and so do those that directly follow it.

    If one of them crashes this process, the follower does not send them to the next leader.
    """
    sealed = replica.proposals.sealed
    for each in sealed[sealed.index(batch) :]:
        message = each.origin
        if message is None or message.sender != origin.sender:
            break
        each.is_announced = True
        answer_forward(replica, message, BEGUN)
    replica.runtime.send_messages()


def announce_end(replica: ReplicaBase, batch: Batch) -> None:
    """Tell a follower that its batch is no longer about to run, if it was."""
    if batch.is_announced and batch.origin is not None:
        answer_forward(replica, batch.origin, ENDED)
    batch.is_announced = False


def _is_exempt(replica: ReplicaBase, message: Forward) -> bool:
    """Return whether a forwarded batch is accepted although writes are refused."""
    if not message.payload:
        return not replica.refusals.busy
    return (
        replica.refusals.exempts(FREES)
        and not message.is_speculative
        and only_frees(message.payload)
    )


def answer_forward(
    replica: ReplicaBase, message: Forward, status: int, error_line: bytes = b""
) -> None:
    """Notify a follower that its forwarded batch has BEGUN, ENDED or been REFUSED."""
    replica.peers.send(
        ForwardAnswer(
            replica.raft.node_id,
            message.sender,
            message.term,
            message.start,
            message.number,
            status,
            error_line,
        )
    )
