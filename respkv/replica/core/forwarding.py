"""Batches that go through another node, at both of its ends (`forwarding.py`)."""

from respkv.commands.table import WRITE
from respkv.consensus.raft import FOLLOWER
from respkv.entry import FORWARDED, Entry
from respkv.replica.apply.forwarded_results import Results, encode_items, read_items
from respkv.replica.batch import AWAITED_READ, LOCAL, Batch
from respkv.replica.core.execution import Running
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


class HandingOn(Running):
    """Hands a follower's batches to the leader, and takes those of followers."""

    def forward_as(self, start: int) -> None:
        """Take clients' commands as a follower too; `start`: how often this node was started."""
        self._forwarding = Forwarding(self.raft.node_id, start)
        self._redirects = False

    def _forward(self, batch: Batch) -> bool:
        """Send a batch to the leader; return False while none is known that would take it."""
        forwarding, raft = self._forwarding, self.raft
        if (
            forwarding is None
            or raft.role != FOLLOWER
            or not raft.leader_id
            or self.applied_term != raft.term
            or self.lost_state
        ):
            return False
        batch.term, batch.number = raft.term, forwarding.next_number()
        self._send_forward(batch, forwarding)
        return True

    def _separate_reads(self) -> None:
        """Cut batches in which reads are among scripts, as this node has collected them as leader.

        The next leader runs all of a batch with scripts, and reads are answered here.
        """
        mixed = [
            batch
            for batch in self._proposed
            if batch.runs_first and not batch.term and batch.origin is None and batch.has_reads()
        ]
        for batch in mixed:
            at = self._proposed.index(batch)
            parts = batch.separated()
            self.pending_bytes += sum([part.payload_bytes for part in parts]) - batch.payload_bytes
            del self._proposed[at]
            for part in reversed(parts):
                self._proposed.insert(at, part)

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

    def _forward_again(self) -> None:
        """Send all that the leader has not answered again: some of it may have been lost."""
        forwarding, raft = self._forwarding, self.raft
        if forwarding is not None and raft.role == FOLLOWER and raft.leader_id:
            for number in forwarding.given_up if self.applied_term == raft.term else ():
                empty = Batch(0)
                empty.term, empty.number = raft.term, number
                self._send_forward(empty, forwarding)
            for batch in self._proposed:
                if batch.number and batch.term == raft.term:
                    self._send_forward(batch, forwarding)

    def take_forward(self, message: Forward) -> None:
        """Take a batch of a follower's clients; nothing is done with one that comes twice."""
        forwarding = self._forwarding
        if forwarding is None or message.term != self._leading_term:
            return
        if forwarding.takes(message):
            if self.refusals.flags & WRITE and message.payload:
                forwarding.refuse(message, self.refusals.text(WRITE, b""))
            else:
                self._arrived.append(message)
                self._log_writer.touch(self)
        refusal = forwarding.refusal_of(message)
        if refusal:
            self._answer_forward(message, REFUSED, refusal)

    def take_forward_answer(self, answer: ForwardAnswer) -> None:
        """Learn what the leader says of a batch before its commit."""
        forwarding = self._forwarding
        if forwarding is None or answer.start != forwarding.start:
            return
        for batch in self._proposed:
            if (batch.term, batch.number) == (answer.term, answer.number):
                batch.may_have_ended_leader = answer.said == BEGUN
                if answer.said == REFUSED:
                    self._refuse_for_good(batch, answer.text)
                    self._log_writer.touch(self)

    def _queue_arrived(self) -> None:
        """Put followers' batches behind those that are proposed already."""
        arrived, self._arrived = self._arrived, []
        for message in arrived:
            if message.term != self._leading_term:
                continue  # its sender knows the next leader by now, or soon
            batch = Batch(self._batch.serial - 1)
            batch.origin = message
            batch.payload_bytes = len(message.payload)
            if message.runs_first:
                batch.runs_first = True
                batch.items, batch.versions = read_items(message.payload)
            else:
                batch.payload.append(message.payload)
            self._proposed.append(batch)
            self.pending_bytes += batch.payload_bytes
            if self._has_unproposed or not self._propose(batch):
                self._has_unproposed = True

    def _refuse_for_good(self, batch: Batch, text: bytes) -> None:
        """Have the clients of a batch hear an error: it will not be applied, here or elsewhere."""
        if batch.number and self._forwarding is not None:
            self._forwarding.answered()
        batch.refuse(text)

    def _own(self, entry: Entry) -> Batch | None:
        """Return the batch that an entry was made of if this node proposed it: it is the first."""
        if not self._proposed or self._proposed[0].term != entry.term:
            return None
        if self._proposed[0].index == entry.index:
            return self._proposed[0]
        sent = self._forwarding
        if sent is None or entry.kind != FORWARDED or not self._proposed[0].number:
            return None
        origin = Origin(entry.payload)
        if (origin.node, origin.start) != (sent.node, sent.start):
            return None
        while self._proposed and 0 < self._proposed[0].number < origin.number:
            # The leader takes them in turn, so it has refused this one, and its answer was lost.
            self._refuse_for_good(self._proposed[0], LOST_REFUSAL)
            self._resolve_unproposed()
        if not self._proposed or self._proposed[0].number != origin.number:
            return None
        self._proposed[0].results = origin
        return self._proposed[0]

    def _take_own(self, entry: Entry) -> Batch | None:
        """Return the batch that an entry was made of, if this node proposed it.

        It is removed, unless the rest of it is in a later entry.
        """
        batch = self._own(entry)
        if batch is None:
            return None
        if batch.results is not None:
            if batch.results.has_rest:
                return batch
            if self._forwarding is not None:
                self._forwarding.answered()
        self._proposed.popleft()
        self.pending_bytes -= batch.payload_bytes
        return batch

    def _take_results(self, batch: Batch, origin: Origin, index: int) -> None:
        """Answer the clients of a forwarded batch that the leader has run."""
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
                        self._park(client, *parked)
                    elif replies:
                        self._end_unparked(client, replies[0])
                        self._reply_all(client, replies)
                    if kind == AWAITED_READ:
                        self._read_done(client)
            else:
                break  # the rest is in a later entry
            done += 1
        del items[:done]

    def _take_back_lost(self, term: int) -> None:
        """An entry of `term` is applied: what was proposed before and is not applied never will be.

        It begins anew, here or at another leader. A script that the last leader may have died of
        does not.
        """
        for batch in self._proposed:
            if not 0 < batch.term < term:
                continue
            if batch.origin is not None or batch.is_abandoned:
                batch.items, batch.origin = [], None
            elif batch.may_have_ended_leader:
                batch.refuse(LOST_WITH_SCRIPT)
            batch.term = batch.index = batch.number = 0
            batch.results = None
            self._withdraw_cancelled(batch)
            self._has_unproposed = True
        self._has_older = any([0 < batch.term < self._leading_term for batch in self._proposed])
        if self._forwarding is not None:
            self._forwarding.begin_term()
        self._log_writer.touch(self)

    def _drop_arrived(self) -> None:
        """Forget followers' batches that this node has not proposed: it leads no more."""
        self._arrived = []
        for batch in self._proposed:
            if batch.origin is not None and not batch.term:
                batch.items, batch.origin = [], None
