"""Write forwarding in replicated mode: followers send batches, and the leader proposes them.

The messages and their sequence numbers are in `protocol/forward.py`.
"""

from typing import Final

from respkv.base.entry import FORWARDED, Entry
from respkv.data.commands.table import FREES, WRITE
from respkv.replication.consensus.raft import FOLLOWER
from respkv.replication.replica.batch import QUEUED, SENT, Batch
from respkv.replication.replica.client import Client
from respkv.replication.replica.core.base import ReplicaBase
from respkv.replication.replica.core.blocking import BlockedClients
from respkv.replication.replica.core.late_writes import drop_late_writes
from respkv.replication.replica.core.message_forwarding import collect_messages, would_overtake
from respkv.replication.replica.core.proposal_queue import ProposalQueue
from respkv.replication.replica.execution.forwarded_results import encode_items, read_items
from respkv.replication.replica.log_writer import PACE_US
from respkv.replication.replica.outages import BYTES_PER_MS, DELAYED_MS
from respkv.replication.replica.protocol.forward import (
    BEGUN,
    BUSY,
    ENDED,
    LATE,
    LOST_REFUSAL,
    MISSING,
    PROBE,
    REFUSED,
    UNDONE,
    UNPACED_MAX,
    Forward,
    ForwardAnswer,
    ForwardingState,
    Origin,
    Sender,
    Undo,
    decode_undo,
)
from respkv.replication.replica.protocol.forwarded_messages import decode_messages
from respkv.replication.replica.refusals import only_frees

SLACK_MAX_MS: Final = 1_000
SLACK_DECAY_MS: Final = 10  # each tick


class Forwarder:
    """Forwards a follower's batches to the leader, and accepts followers' batches as the leader.

    Only a replica in replicated mode has one. `window.unanswered` equals the number of SENT batches
    in the proposal queue; if it drifted upwards, the window would fill and writes would stall.
    """

    def __init__(
        self, proposals: ProposalQueue, blocked: BlockedClients, node: int, start: int
    ) -> None:
        self.window = ForwardingState(node, start)
        self.arrived: list[Forward] = []  # followers' batches that are accepted but not queued yet
        self._proposals = proposals
        self._blocked = blocked
        self._sent_us = 0
        self._notice_ms = 0  # of the leader's last notice about a batch
        self._slack_ms = 0  # extends the deadlines, after some were missed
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
        now_us = replica.runtime.monotonic_us()
        now_ms = now_us // 1000
        replica.runtime.notice_stall()
        if batch.began_ms < replica.outages.last_ms or batch.arrivals is not None:
            drop_late_writes(replica, [batch])
        sent = collect_messages(batch)
        if sent is not None:
            if would_overtake(self._proposals.sealed, batch, sent.clients):
                self._held = batch, sent.clients
                replica.log_writer.touch_soon(replica)
                return False
            batch.sent_messages = sent
        self.window.begin_term(replica.raft.term)  # a saved state may include the start of the term
        batch.mark_sent(replica.raft.term, self.window.next_number())
        self._sent_us = now_us
        self._send(replica, batch, self._deadline(replica, now_ms))
        return True

    def tick(self, replica: ReplicaBase) -> None:
        """Ask for the unanswered batches once an answer is overdue: some may have been lost."""
        raft = replica.raft
        self._slack_ms -= min(self._slack_ms, SLACK_DECAY_MS)
        if not (self.window.is_late() and raft.role == FOLLOWER and raft.leader_id):
            return
        for batch in self._unanswered(replica, 0):
            self._send(replica, _placeholder(batch.term, batch.number), PROBE)

    def _unanswered(self, replica: ReplicaBase, first: int) -> list[Batch]:
        """Return the batches from this number on that the current leader may still expect."""
        term = replica.raft.term
        given_up = self.window.given_up if self.window.term == term else []
        batches = [_placeholder(term, number) for number in given_up] + self._proposals.sealed
        return [b for b in batches if b.state == SENT and b.term == term and b.number >= first]

    def _send_again(self, replica: ReplicaBase, answer: ForwardAnswer) -> None:
        """Enter a new epoch, and send what the leader lacks, without the writes that are late."""
        raft, window = replica.raft, self.window
        is_current = answer.term == raft.term == window.term and answer.sender == raft.leader_id
        if not is_current or answer.epoch <= window.epoch:
            return
        window.begin_epoch(answer.epoch)
        now_ms = replica.runtime.monotonic_ms()
        batches = self._unanswered(replica, answer.number)
        if answer.status == LATE:  # a leader that is always slow must still get batches
            self._slack_ms = min(2 * self._slack_ms + DELAYED_MS // 2, SLACK_MAX_MS)
        replica.runtime.notice_stall()
        # If the script's entry has overtaken the answer, it is no longer known whose script it was.
        is_busy = answer.status == BUSY and raft.last_index <= answer.last_index
        if is_busy:
            batches = self._refuse_as_busy(replica, answer)
        elif answer.status == UNDONE:
            self._follow_undo(replica, batches, answer)
        elif answer.status != BUSY:  # returned batches have reached the leader: that was no outage
            began_ms = min([batch.began_ms for batch in batches if batch.items], default=now_ms)
            replica.outages.add(began_ms, now_ms)
        drop_late_writes(replica, batches)
        for batch in batches:
            self._blocked.withdraw_cancelled(replica, batch)
            if batch.is_abandoned:
                self._blocked.save_unblock_commands(batch)
                batch.items, batch.payload, batch.is_speculative = [], [], False
            if batch.sent_messages is not None:
                batch.sent_messages = collect_messages(batch)
            self._send(replica, batch, self._deadline(replica, now_ms), is_busy)

    def _follow_undo(
        self, replica: ReplicaBase, batches: list[Batch], answer: ForwardAnswer
    ) -> None:
        """Take the undone call out of the returned batches, and the calls that now have to wait."""
        undo = decode_undo(answer.error)
        for batch in batches if undo.error_line else ():
            if batch.number == answer.number and batch.items and not batch.is_abandoned:
                batch.fail_call(undo.call, undo.error_line)
        replica.runtime.on_undo(undo.cost_ms, undo.traits)
        self._proposals.give_back([*batches, *self._proposals.unproposed()])

    def _refuse_as_busy(self, replica: ReplicaBase, answer: ForwardAnswer) -> list[Batch]:
        """Refuse the commands of the batches that a busy leader has returned; return what is left.

        A client with a command in an earlier batch keeps all of them. That command may be the long
        script, and in any case it may still run, so a refusal would leave a hole in the pipeline.
        """
        sent = [each for each in self._proposals.sealed if each.state == SENT]
        waiting = {
            item.client for each in sent if each.number < answer.number for item in each.items
        } - {None}
        left: list[Batch] = []
        for batch in [each for each in sent if each.number >= answer.number]:
            if not any([item.client in waiting for item in batch.items]):
                self.refuse(batch, answer.error)
                continue
            refused = batch.take_items(lambda item: item.client not in waiting)
            refused.refuse(answer.error)
            self._proposals.insert_part(batch, refused)
            batch.number = answer.number + len(left)
            left.append(batch)
        self.window.continue_after(answer.number - 1 + len(left))
        replica.log_writer.touch(replica)
        return left

    def _deadline(self, replica: ReplicaBase, now_ms: int) -> int:
        """`now_ms` precedes the check for late writes, since the process may freeze after that."""
        delay_ms = min(replica.runtime.delayed_ms, DELAYED_MS)
        delay_ms += self._slack_ms + self._proposals.pending_bytes // BYTES_PER_MS
        return replica.runtime.peer_clocks.deadline(replica.raft.leader_id, now_ms + delay_ms)

    def _send(
        self, replica: ReplicaBase, batch: Batch, deadline_ms: int, waits: bool = False
    ) -> None:
        scripts = b""
        if batch.is_speculative:
            payload, scripts = self._encode_with_scripts(batch)
        else:
            payload = b"".join(batch.payload)
        message = Forward(
            replica.raft.node_id,
            replica.raft.leader_id,
            batch.term,
            self.window.start,
            batch.number,
            batch.is_speculative,
            payload,
            b"" if batch.sent_messages is None else b"".join(batch.sent_messages.parts),
        )
        message.epoch, message.deadline_ms = self.window.epoch, deadline_ms
        message.scripts, message.waits = scripts, waits
        replica.peers.send(message)

    def _encode_with_scripts(self, batch: Batch) -> tuple[bytes, bytes]:
        """Return a batch's payload and its list of scripts, and count both for backpressure."""
        numbers: dict[bytes, bytes] = {}
        payload = encode_items(batch.items, numbers)
        scripts = self.window.sources.encode(list(numbers)) if numbers else b""
        self._proposals.resize(batch, max(batch.payload_bytes, len(payload) + len(scripts)))
        return payload, scripts

    def handle_answer(self, replica: ReplicaBase, answer: ForwardAnswer) -> None:
        """Handle the leader's notice about a forwarded batch."""
        if answer.start != self.window.start:
            return
        if answer.epoch:
            self._send_again(replica, answer)
            return
        if answer.status == ENDED and answer.error:
            self._follow_transfer(replica, answer)
            return
        for batch in self._proposals.sealed:
            if (batch.term, batch.number) == (answer.term, answer.number):
                batch.may_have_crashed_leader = answer.status == BEGUN
                self._time_run(replica, batch, answer.status)
                if answer.status == REFUSED:
                    self.refuse(batch, answer.error)
                    replica.log_writer.touch(replica)

    def _follow_transfer(self, replica: ReplicaBase, answer: ForwardAnswer) -> None:
        """Date the batches anew, so that their wait in the leader's queue is no outage.

        Their writes keep their times of arrival, from which real outages count.
        """
        if answer.term != self.window.term:
            return
        queued_ms = min(int(answer.error), replica.runtime.awake_ms)
        for batch in [*self._proposals.sealed, self._proposals.current]:
            if batch.state == SENT and (batch.term != answer.term or batch.number > answer.number):
                return
            if batch.items and batch.began_ms < queued_ms:
                clients = [item.client for item in batch.items if item.client is not None]
                batch.arrivals = {client: batch.arrived_ms(client) for client in clients}
                batch.began_ms = queued_ms

    def _time_run(self, replica: ReplicaBase, batch: Batch, status: int) -> None:
        """Count the time for which the leader runs this node's batches, one after another."""
        before_ms, self._notice_ms = self._notice_ms, replica.runtime.fast_monotonic_ms()
        if status == ENDED and before_ms >= batch.began_ms:
            replica.count_work(batch, self._notice_ms - before_ms)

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
        is_busy = _returns_batches(replica)
        if self._accepts(replica, message, is_busy):
            if replica.refusals.flags & WRITE and not (is_busy or _is_exempt(replica, message)):
                self.window.refuse(message, replica.refusals.error_line_for(WRITE))
            else:
                self.arrived.append(message)
                if not replica.state.wave:  # otherwise the batch waits for the wave's commit
                    replica.log_writer.touch(replica)
        refusal = self.window.refusal_of(message)
        if refusal:
            answer_forward(replica, message, REFUSED, refusal)

    def _accepts(self, replica: ReplicaBase, message: Forward, is_busy: bool) -> bool:
        """Return whether a batch is the next of its sender, and in time. If so, it is counted."""
        sender = self.window.sender_of(message)
        if sender is None or message.number != sender.number:
            return False
        status = MISSING
        if is_busy and not (message.waits and message.epoch == sender.epoch):
            if message.epoch == sender.epoch:
                sender.end_epoch()
            answer_forward(replica, message, BUSY, replica.refusals.busy, sender.epoch)
            return False
        if message.epoch == sender.epoch:
            if not message.deadline_ms or _is_in_time(replica, message.deadline_ms):
                if not message.scripts or sender.resolve_scripts(message):
                    sender.number += 1
                    return True
            elif message.deadline_ms != PROBE:
                status = LATE
            sender.end_epoch()
        answer_forward(replica, message, status, b"", sender.epoch)
        return False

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
            batch.payload_bytes = (
                len(message.payload) + len(message.messages) + len(message.scripts)
            )
            if message.messages:
                batch.messages = decode_messages(message.messages)
            if message.is_speculative:
                batch.is_speculative = True
                read_items(message.payload, batch, message.sources)
            else:
                batch.payload.append(message.payload)
            self._proposals.append(batch)
            batches.append(batch)
        for batch in batches:
            replica.propose_in_order(batch)

    def refuse_queued(self, replica: ReplicaBase) -> None:
        """Refuse or return the batches that wait behind a script, now that it counts as busy."""
        busy = replica.refusals.busy
        self._proposals.postpone_behind_running()
        queued = [batch for batch in self._proposals.sealed if batch.state == QUEUED]
        for batch in queued:
            if batch.origin is None and batch.needs_entry():
                batch.refuse(busy)
        if _returns_batches(replica):
            self._return_queued(replica, queued)
            return
        for batch in queued:
            message = batch.origin
            if message is not None:
                batch.items, batch.origin = [], None
                self.window.refuse(message, busy)
                answer_forward(replica, message, REFUSED, busy)

    def _return_queued(self, replica: ReplicaBase, queued: list[Batch]) -> None:
        """Return each follower's last batches, up to one that is to wait."""
        returned = [each for each in queued if each.origin is not None and not each.origin.waits]
        for sender, message in self._unaccept(replica, returned).items():
            sender.end_epoch()
            answer_forward(replica, message, BUSY, replica.refusals.busy, sender.epoch)

    def announce_undo(self, replica: ReplicaBase, undone: Batch, undo: Undo) -> None:
        """Tell the followers of an undo, and return their batches that have no entry."""
        origin = undone.origin
        firsts = self._unaccept(replica, self._proposals.unproposed())
        for node, sender in self.window.senders.items():
            sender.end_epoch()
            has_call = origin is not None and firsts.get(sender) is origin and not undone.items
            first = Forward(node, 0, replica.leading_term, sender.start, sender.number, False, b"")
            answer_forward(replica, first, UNDONE, undo.encode(has_call), sender.epoch)

    def announce_transfer(self, replica: ReplicaBase) -> None:
        """Tell each follower that no write has overtaken its accepted batches.

        The notice has the last one's number, and a time by the follower's clock. A commit has
        proved that no other node led at that time.
        """
        confirmed_ms, term = replica.state.wave.confirmed_ms, replica.leading_term
        for node, sender in self.window.senders.items():
            queued_ms = replica.runtime.peer_clocks.time_at(node, confirmed_ms)
            if confirmed_ms and queued_ms and sender.number > 1:
                last = Forward(node, 0, term, sender.start, sender.number - 1, False, b"")
                answer_forward(replica, last, ENDED, b"%d" % queued_ms)

    def _unaccept(self, replica: ReplicaBase, queued: list[Batch]) -> dict[Sender, Forward]:
        """Take back the acceptance of those batches that are their senders' last; return the firsts."""
        firsts: dict[Sender, Forward] = {}
        for batch in reversed(queued):
            message = batch.origin
            if message is None or batch.is_rest:
                continue
            sender = self.window.sender_of(message)
            if sender is not None and message.number == sender.number - 1:
                announce_end(replica, batch)
                sender.number, firsts[sender] = message.number, message
                batch.items, batch.origin = [], None
        return firsts

    def drop_arrived(self) -> None:
        """Drop the followers' batches that are not proposed yet: this replica no longer leads."""
        self.arrived = []
        self.window.drop_accepted_sources()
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


def _returns_batches(replica: ReplicaBase) -> bool:
    """Return whether a long script holds this leader, whose followers then decide who gets BUSY."""
    return len(replica.refusals.busy) > 0 and replica.is_script_running()


def _is_in_time(replica: ReplicaBase, deadline_ms: int) -> bool:
    """Return whether a batch has met its deadline, apart from a stall of this leader."""
    missed_ms = replica.runtime.monotonic_ms() - deadline_ms
    if missed_ms <= 0 or deadline_ms == PROBE:
        return missed_ms <= 0
    replica.runtime.notice_stall()
    return missed_ms <= replica.outages.leader_stalls.longest_since(deadline_ms - DELAYED_MS)


def _placeholder(term: int, number: int) -> Batch:
    batch = Batch(0, QUEUED)
    batch.mark_sent(term, number)
    return batch


def _by_sender(messages: list[Forward]) -> list[Forward]:
    groups: dict[int, list[Forward]] = {}
    for message in messages:
        groups.setdefault(message.sender, []).append(message)
    return [message for group in groups.values() for message in group]


def announce_run(replica: ReplicaBase, batch: Batch, origin: Forward) -> None:
    """Tell a follower that its batch begins to run, and so do those that directly follow it.

    If one of them crashes this process, the follower sends no script of theirs to the next leader.
    """
    sealed = replica.proposals.sealed
    for each in sealed[sealed.index(batch) :]:
        message = each.origin
        if message is None or message.sender != origin.sender:
            break
        replica.state.wave.mark_announced(each)
        answer_forward(replica, message, BEGUN)
    replica.runtime.send_messages()


def announce_end(replica: ReplicaBase, batch: Batch) -> None:
    """Tell a follower that its batch is no longer about to run, if it was."""
    if batch.origin is not None and batch in replica.state.wave.announced:
        answer_forward(replica, batch.origin, ENDED)
        replica.state.wave.mark_ended(batch)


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
    replica: ReplicaBase, message: Forward, status: int, error_line: bytes = b"", epoch: int = 0
) -> None:
    """Notify a follower of the status of its forwarded batch."""
    answer = ForwardAnswer(
        replica.raft.node_id,
        message.sender,
        message.term,
        message.start,
        message.number,
        status,
        error_line,
    )
    answer.epoch, answer.last_index = epoch, replica.raft.last_index
    replica.peers.send(answer)
