"""Write forwarding in replicated mode: followers send batches, and the leader proposes them.

The messages and their sequence numbers are in `protocol/forward.py`.
"""

from respkv.commands.table import WRITE
from respkv.consensus.raft import FOLLOWER
from respkv.entry import FORWARDED, Entry
from respkv.replica.apply.forwarded_results import Results, encode_items, read_items
from respkv.replica.batch import AWAITED_READ, LOCAL, QUEUED, SENT, Batch
from respkv.replica.core.execution import Executor
from respkv.replica.protocol.forward import (
    BEGUN,
    LOST_REFUSAL,
    LOST_WITH_SCRIPT,
    REFUSED,
    Forward,
    ForwardAnswer,
    Forwarding,
    Origin,
)


class Forwarder(Executor):
    """Forwards a follower's batches to the leader, and accepts followers' batches as the leader."""

    def forward_as(self, start: int) -> None:
        """Accept writes as a follower too, and forward them. `start`: this node's start count."""
        self._forwarding = Forwarding(self.raft.node_id, start)
        self._redirects = False

    def _forward(self, batch: Batch) -> bool:
        """Send a batch to the leader; return False while no leader would accept it."""
        forwarding, raft = self._forwarding, self.raft
        if (
            forwarding is None
            or raft.role != FOLLOWER
            or not raft.leader_id
            or self.applied_term != raft.term
            or self.lost_state
        ):
            return False
        batch.mark_sent(raft.term, forwarding.next_number())
        self._send_forward(batch, forwarding)
        return True

    def _send_forward(self, batch: Batch, forwarding: Forwarding) -> None:
        payload = encode_items(batch.items) if batch.runs_first else b"".join(batch.payload)
        self.peers.send(
            Forward(
                self.raft.node_id,
                self.raft.leader_id,
                batch.term,
                forwarding.start,
                batch.number,
                batch.runs_first,
                payload,
            )
        )

    def _resend_forwarded(self) -> None:
        """Retransmit all batches that the leader has not answered: some may have been lost."""
        forwarding, raft = self._forwarding, self.raft
        if forwarding is not None and raft.role == FOLLOWER and raft.leader_id:
            for number in forwarding.given_up if self.applied_term == raft.term else ():
                empty = Batch(0, QUEUED)
                empty.mark_sent(raft.term, number)
                self._send_forward(empty, forwarding)
            for batch in self.proposals.sealed:
                if batch.state == SENT and batch.term == raft.term:
                    self._send_forward(batch, forwarding)

    def take_forward(self, message: Forward) -> None:
        """Accept or refuse a batch that a follower has forwarded; duplicates are ignored."""
        forwarding = self._forwarding
        if forwarding is None or message.term != self._leading_term:
            return
        if forwarding.takes(message):
            if self.refusals.flags & WRITE and message.payload:
                forwarding.refuse(message, self.refusals.error_line_for(WRITE, b""))
            else:
                self._arrived.append(message)
                self._log_writer.touch(self)
        refusal = forwarding.refusal_of(message)
        if refusal:
            self._answer_forward(message, REFUSED, refusal)

    def take_forward_answer(self, answer: ForwardAnswer) -> None:
        """Handle the leader's notice that a forwarded batch has begun, ended or been refused."""
        forwarding = self._forwarding
        if forwarding is None or answer.start != forwarding.start:
            return
        for batch in self.proposals.sealed:
            if (batch.term, batch.number) == (answer.term, answer.number):
                batch.may_have_crashed_leader = answer.said == BEGUN
                if answer.said == REFUSED:
                    self._refuse_in_flight(batch, answer.text)
                    self._log_writer.touch(self)

    def _queue_arrived(self) -> None:
        """Queue the followers' batches behind those that are queued already."""
        arrived, self._arrived = self._arrived, []
        for message in arrived:
            if message.term != self._leading_term:
                continue  # its sender will resend it to the next leader
            batch = Batch(self.proposals.current.serial - 1, QUEUED)
            batch.origin = message
            batch.payload_bytes = len(message.payload)
            if message.runs_first:
                batch.runs_first = True
                batch.items, batch.versions = read_items(message.payload)
            else:
                batch.payload.append(message.payload)
            self.proposals.append(batch)
            self._propose_in_order(batch)

    def _refuse_in_flight(self, batch: Batch, error_line: bytes) -> None:
        """Refuse an in-flight batch that is certain not to be applied, here or elsewhere."""
        if batch.state == SENT and self._forwarding is not None:
            self._forwarding.answered()
        batch.refuse(error_line)

    def _match_own_batch(self, entry: Entry) -> Batch | None:
        """Return this node's batch behind an entry, if any: it is the head of the queue."""
        if not self.proposals.sealed or self.proposals.sealed[0].term != entry.term:
            return None
        if self.proposals.sealed[0].index == entry.index:
            return self.proposals.sealed[0]
        sent = self._forwarding
        if sent is None or entry.kind != FORWARDED or self.proposals.sealed[0].state != SENT:
            return None
        origin = Origin(entry.payload)
        if (origin.node, origin.start) != (sent.node, sent.start):
            return None
        while self.proposals.sealed and 0 < self.proposals.sealed[0].number < origin.number:
            # The leader accepts batches in order, so it refused this one and the answer was lost.
            self._refuse_in_flight(self.proposals.sealed[0], LOST_REFUSAL)
            self._resolve_unproposed()
        if not self.proposals.sealed or self.proposals.sealed[0].number != origin.number:
            return None
        self.proposals.sealed[0].results = origin
        return self.proposals.sealed[0]

    def _pop_own_batch(self, entry: Entry) -> Batch | None:
        """Return this node's batch behind an entry, if any, and remove it from the queue.

        The batch stays queued if the rest of it is in a later entry.
        """
        batch = self._match_own_batch(entry)
        if batch is None:
            return None
        if batch.results is not None:
            if batch.results.has_rest:
                return batch
            if self._forwarding is not None:
                self._forwarding.answered()
        return self.proposals.pop()

    def _deliver_forwarded_results(self, batch: Batch, origin: Origin, index: int) -> None:
        """Answer the clients of a forwarded batch with the results that its entry carries."""
        results = Results(origin.results)
        items = batch.items
        done = 0
        for item in items:
            client, *_, kind, _ = item
            if kind == LOCAL:
                self._run_items([item])
            elif results:
                replies, parked = results.take(item)
                if client is not None:
                    client.written_index = index
                    if parked is not None:
                        self._block(client, *parked)
                    elif replies:
                        self._finish_reblocking(client, replies[0])
                        self._reply_all(client, replies)
                    if kind == AWAITED_READ:
                        self._release_barrier(client)
            else:
                break  # the rest is in a later entry
            done += 1
        del items[:done]

    def _requeue_lost(self, term: int) -> None:
        """Requeue the in-flight batches of terms before `term`, now that `term` has been applied.

        They can no longer commit, so they are proposed again, here or through the new leader. A
        batch whose script may have crashed the previous leader is refused instead.
        """
        for batch in self.proposals.sealed:
            if not batch.is_in_flight or batch.term >= term:
                continue
            batch.requeue()
            if batch.origin is not None or batch.is_abandoned:
                batch.items, batch.origin = [], None
            elif batch.may_have_crashed_leader:
                batch.refuse(LOST_WITH_SCRIPT)
            self._withdraw_cancelled(batch)
            self.proposals.has_unproposed = True
        self.proposals.recheck_older_term(self._leading_term)
        if self._forwarding is not None:
            self._forwarding.begin_term()
        self._log_writer.touch(self)

    def _drop_arrived(self) -> None:
        """Drop the followers' batches that are not proposed yet: this replica no longer leads."""
        self._arrived = []
        for batch in self.proposals.sealed:
            if batch.origin is not None and not batch.is_in_flight:
                batch.items, batch.origin = [], None
