"""One partition's replicated state machine on one node: batch, propose, apply, reply.

A command changes the keyspace only after its entry is committed, so there is nothing to roll back
and no uncommitted state to hide. Batches with scripts are the exception: the leader executes them
speculatively (`apply/speculative_run.py`).

Client commands enter through `submit_*`. The node calls `step`, `tick`, `flush` and `persisted`.
"""

from typing import Final

from respkv.consensus.messages import Message
from respkv.consensus.raft import LEADER
from respkv.entry import COMMANDS, FORWARDED, Entry
from respkv.errors import (
    CommandError,
    InvariantViolation,
    NotLeader,
    NotReady,
)
from respkv.keyspace.keyspace import Keyspace
from respkv.log.apply_marks import APPLIED, APPLYING, COMMITTED, DIFFERS
from respkv.replica.apply.replay import apply_entry
from respkv.replica.apply.transaction import execute
from respkv.replica.batch import AWAITED_READ, LOCAL, REFUSED, SENT, Batch, count_commands
from respkv.replica.core.forwarding import Forwarder
from respkv.replica.protocol.forward import with_origin

APPLY_COMMANDS_PER_TURN: Final = 5_000  # about 10 ms of work, then the event loop serves others
DISK_READ_COMMANDS: Final = 1_250  # the cost of one WAL read, in commands: at most 4 a turn
POISON_ENTRY_SKIPPED: Final = b"ERR this command crashed every node that ran it, and was skipped"
SWEEP_KEYS: Final = 500  # expired keys removed per entry: 1 to 2 ms to apply


class Replica(Forwarder):
    """One partition's replicated state machine: drives Raft and applies committed entries.

    Not thread-safe: every call belongs to one turn of the event loop.
    """

    def step(self, message: Message) -> None:
        """Handle one Raft message from a peer."""
        if self._is_running():
            return  # drop the message: the running batch has reserved the next log index
        try:
            self.raft.step(message)
        except InvariantViolation as violation:  # otherwise only the peer connection would close
            self._runtime.fail(violation)
            return
        self._log_writer.touch(self)

    def tick(self) -> None:
        """Advance all timers by one heartbeat interval (100 ms)."""
        if self._is_running():
            for message in self.raft.heartbeats():
                self.peers.send(message)
            self._check_busy_script()
            return
        has_work = self.raft.tick()
        # Commands may be waiting for a timeout, such as that of a failed leadership transfer.
        if self.fatal.tick() or has_work or not self.is_settled:
            self._log_writer.touch(self)
        self._advance_log_clock()
        self._sweep_if_due()
        self._abandon_stale_proposals()
        self._tick_blocked_calls()
        if self._forwarding is not None and self._forwarding.is_late():
            self._resend_forwarded()
        if self._leading_term == 0 and self._read_queue.is_late():
            self._move_reads_to_batch()

    def _advance_log_clock(self) -> None:
        raft = self.raft
        if self._leading_term:
            last_index = raft.last_index
            self.log_clock.lead(self.keyspace, self.applied_index)
            if raft.last_index != last_index:  # a new clock offset
                self._log_writer.touch(self)
        else:
            is_current = self.follows and self.applied_index == raft.commit_index
            self.log_clock.follow(self.keyspace, is_current)

    def snapshot_installed(self, keyspace: Keyspace, index: int, term: int) -> None:
        """Continue from a leader's snapshot that is durable here and ahead of this replica.

        No entry is applied on top of the snapshot before `snapshot_recorded`. If such an entry
        crashed the process, the next process would restart from the state before the snapshot.
        """
        if index <= self.true_index:
            return
        self._awaits_record = True
        self._resolve_unproposed()
        while self.proposals.sealed and self.proposals.sealed[0].may_be_in_snapshot(index, term):
            # This node cannot tell whether the snapshot includes these batches.
            batch = self.proposals.pop()
            self._save_unblock_commands(batch)
            batch.abandon()
            if batch.state == SENT and self._forwarding is not None:
                self._forwarding.give_up(batch.number)
            self.proposals.mark_done(batch)
            self._resolve_unproposed()
        if term > self.applied_term:
            self._requeue_lost(term)
        self._run = None
        self._replace_keyspace(keyspace, index, term)
        self._abandon_blocked()  # the outcome of the blocked calls is unknown here

    def snapshot_recorded(self) -> None:
        """Resume applying: the WAL now durably records that recovery starts at the snapshot."""
        self._awaits_record = False
        self._log_writer.touch(self)

    def state_rebuilt(self, keyspace: Keyspace, index: int, term: int) -> None:
        """Recover from `lost_state` with a keyspace rebuilt from the local snapshot and log."""
        if self.lost_state:  # otherwise a leader's snapshot arrived first
            self._replace_keyspace(keyspace, index, term)

    def take_marks(self, marks: memoryview) -> None:
        """Adopt the apply marks that the previous process left; see `respkv.log.apply_marks`."""
        self.fatal.take_marks(marks, self.applied_index)
        self.log_clock.marks = marks
        if self.is_distrusted:
            self.distrust()

    def distrust(self) -> None:
        """Mark the state as diverged: neither serve nor lead until a leader's snapshot arrives."""
        self.fatal.marks[DIFFERS] = 1  # survives a restart
        self.lost_state = self.raft.lost_state = True
        self.fatal.stand_before(self.applied_index)
        self.raft.resign()
        self._log_writer.touch(self)

    @property
    def is_distrusted(self) -> bool:
        """Whether the local snapshot is wrong, and with it every state derived from it."""
        return self.fatal.marks[DIFFERS] != 0

    @property
    def true_index(self) -> int:
        """The last index up to which this replica's state is not known to be wrong."""
        return self.applied_index - 1 if self.is_distrusted else self.applied_index

    def _replace_keyspace(self, keyspace: Keyspace, index: int, term: int) -> None:
        if self.keyspace.changed is not None:
            keyspace.changed = [None]  # None: any key may have changed
        keyspace.take_over(self.keyspace)
        self.keyspace = keyspace
        self.keyspaces_replaced += 1
        self._notify_changes(None)
        self.applied_index, self.applied_term = index, term
        self._committed.clear()
        self.fatal.moved_to(index)
        self.fatal.marks[DIFFERS] = 0
        self.lost_state = self.raft.lost_state = False
        self._log_writer.touch(self)

    def reload(self) -> None:
        """Dump the keyspace, load the dump, and continue with the loaded copy (DEBUG RELOAD).

        Raises:
            InvariantViolation: the loaded keyspace has a different digest.
        """
        old = self.keyspace
        keyspace = Keyspace.load(list(old.dump()))
        if keyspace.digest() != old.digest():
            raise InvariantViolation("the reloaded keyspace differs from the one that was dumped")
        keyspace.changed = old.changed
        keyspace.take_over(old)
        self.keyspace = keyspace

    def flush(self) -> None:
        """End the turn: propose its batch, start its ReadIndex round, and apply what committed."""
        if self._is_running():
            return  # `flush` is called again when the script has finished
        run = self._run
        if run is not None and self.raft.term_at(run.index) != run.term:
            self._lose_state(run)
        if self.raft.role == LEADER and not self._leading_term:
            # Commands that were held for a leader are replicated with the term's first entry.
            self._sync_role()
            self._report_leader()
        # Group commit: all that arrives while earlier batches are in flight shares one entry.
        if self._forwarding is not None and self.raft.role != LEADER:
            if not (self._forwarding.is_full and self.raft.leader_id):
                self._propose_batch()
        elif self._log_writer.syncing:
            if self.proposals.current.items or self.proposals.has_unproposed or self._arrived:
                self._log_writer.touch_when_synced(self)
        else:
            self._propose_batch()
        self._start_round()
        self._drain_raft()
        if self.raft.stored_commit_index > self.fatal.marks[COMMITTED]:
            self.fatal.marks[COMMITTED] = self.raft.stored_commit_index
        if self.raft.role != LEADER:
            self._report_leader()  # clients that are refused below are redirected to it
        self._apply_committed()
        if self._leading_term and not self.log_clock.is_set:
            self._advance_log_clock()
        self._serve_reads()
        self._sync_role()
        self._report_leader()
        if self._backpressured:
            self._resume_backpressured()
        self._resolve_unproposed()
        self._compact_memory()
        if self.proposals.has_unproposed and self._may_speculate() and not self._log_writer.syncing:
            self._log_writer.touch(self)
        if (
            self._forwarding is not None
            and not self._forwarding.is_full
            and self._leading_term == 0
            and (self.proposals.current.items or self.proposals.has_unproposed)
        ):
            self._propose_batch()  # commands that arrived while the window was full
        self._reads_without_quorum = self._sole_voter and self.serving and not self.is_ahead
        self._time_read = False

    def _report_leader(self) -> None:
        raft = self.raft
        if (raft.leader_id, raft.term) != self._known_leader:
            if not raft.leader_id and self._known_leader[0]:
                self._without_leader_since_ms = self._runtime.monotonic_ms()
            self._known_leader = (raft.leader_id, raft.term)
            if self._leading_term == 0:
                self._move_reads_to_batch()  # their ReadIndex request went to the old leader
            self.peers.leader_changed(raft.leader_id, raft.term)

    @property
    def is_settled(self) -> bool:
        """Whether every command that this replica has accepted is applied."""
        return not (
            self.proposals.sealed
            or self._arrived
            or self.proposals.current.items
            or self._backpressured
        )

    def take_snapshot_peers(self) -> list[int]:
        """Remove and return the followers that need a snapshot: their next entry is compacted."""
        peers, self._snapshot_peers = self._snapshot_peers, []
        return peers

    def _compact_memory(self) -> None:
        """Compact the in-memory log, and evict entries beyond this partition's cache share.

        A sole voter drops entries once they are applied. Other replicas drop them once a durable
        snapshot covers them, because a follower may still need them.
        """
        covered = self.applied_index
        if not self._sole_voter:
            covered = min(covered, self.snapshot_index)
        if covered > self.raft.log.base_index:
            self.raft.compact(covered)
        share = self._log_writer.wal.cache_share()
        if self.raft.log.cached_bytes > share:
            self.raft.evict(share * 3 // 4)  # in bulk: each call shifts the rest of the list

    def _propose_batch(self) -> None:
        if self.raft.is_handing_over:
            return  # until the leadership transfer completes or is aborted
        if self.proposals.has_unproposed and not self._redirects:
            if self._leading_term == 0:
                self.proposals.split_mixed()
            waiting = self.proposals.unproposed()
            # `all` stops at the first batch that still has to wait.
            self.proposals.has_unproposed = not all(map(self._propose, waiting))
        if self._arrived:
            self._queue_arrived()
        if self.proposals.current.items:
            self._seal_batch()
            self._resolve_unproposed()

    def _propose(self, batch: Batch) -> bool:
        """Propose or forward a batch; return whether the batches behind it may follow now."""
        if not self._leading_term:
            return self._forward(batch)
        if (
            self._leading_term != self.raft.term
            or self.proposals.has_older_term
            or self._is_running()
        ):
            return False
        if not self.log_clock.lead(self.keyspace, self.applied_index):
            return False
        if batch.runs_first:
            return self._may_speculate() and self._is_announced(batch) and self._begin_run(batch)
        payload, kind, node = b"".join(batch.payload), COMMANDS, 0
        if batch.origin is not None:
            node, kind = batch.origin.sender, FORWARDED
            payload = with_origin(node, batch.origin.start, batch.origin.number, payload)
        try:
            entry = self.raft.propose(self.log_clock.now_ms(), payload, kind, node)
        except (NotLeader, NotReady):
            return False
        batch.mark_proposed(entry.term, entry.index)
        return True

    def _drain_raft(self) -> None:
        ready = self.raft.ready()
        if ready is None:
            return
        if ready.hard_state is not None or ready.entries or ready.messages_after_sync:
            self._log_writer.add(self, ready)
        for message in ready.messages:
            self.peers.send(message)
        for peer, index in ready.lagging:
            stored = self._log_writer.wal.read(self.partition, index, self.raft.log.evicted_index)
            if stored:  # otherwise Raft is about to learn of the snapshot that replaced them
                self.raft.send_stored(peer, stored)
                self._log_writer.touch(self)
        if ready.snapshot_peers:
            self._snapshot_peers.extend(ready.snapshot_peers)
        for number, read_index in ready.reads:
            self._read_queue.round_confirmed(number, read_index)
        self._sole_voter = self.raft.voters == [self.raft.node_id] and not self.raft.learners

    def _sync_role(self) -> None:
        leading_term = self.raft.term if self.raft.role == LEADER else 0
        if leading_term == self._leading_term:
            return
        self._leading_term = leading_term
        if leading_term:
            self.log_clock.begin_term()
            self.proposals.begin_leading()
            if self._forwarding is not None:
                self._forwarding.begin_leading()
        else:
            self._without_leader_since_ms = self._runtime.monotonic_ms()
            self._drop_arrived()
        self._redirects = not leading_term and self._forwarding is None
        self._move_reads_to_batch()
        if self.proposals.current.items:
            self._seal_batch()
        self._resolve_unproposed()

    def _apply_committed(self) -> None:
        applied_commands = 0
        while self.applied_index < self.raft.commit_index:
            if self.lost_state or self._awaits_record or self.is_paused:
                return
            if applied_commands >= APPLY_COMMANDS_PER_TURN:
                self._log_writer.touch(self)
                return
            if not self._committed:
                applied_commands += self._load_committed()
            entry = self._committed[0]
            if self.raft.voids or entry.index == self.fatal.stands_before:
                allowed = self.fatal.allowed(entry)
                if allowed is None:
                    if self.fatal.void_if_all_stand():
                        self._log_writer.touch(self)
                    return
                if allowed is not entry:
                    self._resolve_unproposed()
                    own = self._match_own_batch(entry)
                    if own is not None:
                        self._refuse_in_flight(own, POISON_ENTRY_SKIPPED)
                entry = allowed
            self._committed.popleft()
            marks = self.fatal.marks
            marks[APPLYING] = entry.index
            applied_commands += self._apply(entry)
            marks[APPLIED] = entry.index

    def _load_committed(self) -> int:
        """Fetch the next entries to apply; return the cost of doing so, counted in commands."""
        first, last, log = self.applied_index + 1, self.raft.commit_index, self.raft.log
        if first > log.evicted_index:
            self._committed.extend(log.slice(first, last))
            return 0
        stored = self._log_writer.wal.read(self.partition, first, min(last, log.evicted_index))
        if not stored:
            raise InvariantViolation(f"entry {first} is needed, but a snapshot has replaced it")
        self._committed.extend(stored)
        return DISK_READ_COMMANDS

    def _apply(self, entry: Entry) -> int:
        if entry.index != self.applied_index + 1:
            raise InvariantViolation(f"applying {entry.index} on top of {self.applied_index}")
        self._resolve_unproposed()
        if entry.term > self.applied_term:
            self._requeue_lost(entry.term)
        batch = self._pop_own_batch(entry)
        run, self._run = self._run, None
        if run is not None:
            if (run.term, run.index) != (entry.term, entry.index):
                raise InvariantViolation(f"{entry} is committed, {run.term}.{run.index} has run")
            self._deliver(run)
            if batch is not None and batch.origin is not None:
                self._record_blocked_calls(entry.index, batch.origin.sender)
        elif batch is None or batch.origin is not None:
            apply_entry(self.keyspace, entry, self.script_marks)
            if batch is not None and batch.origin is not None:
                self._record_blocked_calls(entry.index, batch.origin.sender)
        elif batch.results is not None and batch.runs_first:
            apply_entry(self.keyspace, entry, self.script_marks)
            self._deliver_forwarded_results(batch, batch.results, entry.index)
        else:
            self.keyspace.begin_entry(entry.term, entry.index, entry.time_ms, entry.semantics)
            self._run_items(batch.items)
        if self.keyspace.waiters.answered:
            self._answer_blocked()
        # A client gets the notifications of its own changes after the reply.
        for outcome in () if run is None else run.outcomes:
            if outcome.changed:
                self._runtime.audience.keys_changed(outcome.item[0], outcome.changed)
        self._notify_changes(None)
        self.applied_index = entry.index
        self.applied_term = entry.term
        has_rest = run.has_rest if run is not None else False
        if batch is not None and batch.results is not None:
            has_rest = batch.results.has_rest
        if batch is not None and not (has_rest or batch.is_part):
            self.proposals.mark_done(batch)
            self.keyspace.usage.waited("write", count_commands(batch.items), batch.since)
            if batch.serial == self._sweep_serial:
                self._sweep_if_due()
        self._resolve_unproposed()
        return self.keyspace.position + 1

    def _refuse_batch(self, batch: Batch) -> None:
        """Answer the clients of a batch that will never be applied."""
        self._save_unblock_commands(batch)
        for client, handler, argvs, _, kind, _ in batch.items:
            if client is None:
                continue
            for argv in argvs:
                if kind == LOCAL:
                    reply = execute(handler, client, argv)
                elif batch.state == REFUSED:
                    reply = CommandError(batch.refusal)
                else:
                    reply = self._redirection(client, argv)
                self._finish_reblocking(client, reply)
                self._reply_all(client, [reply])
            if kind == AWAITED_READ:
                self._release_barrier(client)

    def _resolve_unproposed(self) -> None:
        """Answer the batches at the head of the queue that will never get an entry."""
        while self.proposals.sealed and not self.proposals.sealed[0].is_in_flight:
            batch = self.proposals.sealed[0]
            if batch.needs_entry() and self._may_yet_be_logged():
                return
            self.proposals.pop()
            self._refuse_batch(batch)
            if not batch.is_part:
                self.proposals.mark_done(batch)

    def _may_yet_be_logged(self) -> bool:
        """Return whether a queued batch may still get an entry, here or from a future leader."""
        raft = self.raft
        if self._leading_term or raft.role == LEADER:
            return True
        if raft.leader_id:
            return self._forwarding is not None
        return not self._has_hold_expired()

    def _has_hold_expired(self) -> bool:
        """Return whether there has been no leader for `hold_ms`, the longest that commands wait."""
        if self._known_leader[0] and not self.raft.leader_id:
            return False  # the leader was lost in this very turn
        return self._runtime.monotonic_ms() - self._without_leader_since_ms >= self.hold_ms

    def _abandon_stale_proposals(self) -> None:
        """Abandon open proposals and blocked calls after `hold_ms` without a usable leader."""
        if (
            self._leading_term
            or not (self.proposals.sealed or self._blocked)
            or (self._forwarding is not None and self.raft.leader_id)
            or not self._has_hold_expired()
        ):
            return
        self.abandon_proposals()

    def abandon_proposals(self) -> None:
        """Close the clients of in-flight batches and blocked calls, and refuse queued batches."""
        self._resolve_unproposed()
        if self._run is not None:
            self._run.abandon()
        for batch in list(self.proposals.sealed):
            if batch.is_in_flight:
                batch.abandon()
            else:
                self._refuse_batch(batch)
                batch.items = []
        self._abandon_blocked()

    def leave(self) -> None:
        """Close all clients that wait for this replica, which is being stopped or removed."""
        self.abandon_proposals()
        items = [*self._read_queue.pop_all(), *self.proposals.current.items]
        for client in {*[item[0] for item in items], *[each[0] for each in self._backpressured]}:
            if client is not None:
                client.close_unknown()

    def _sweep_if_due(self) -> None:
        if self._leading_term == 0:
            return
        deadline_ms = self.keyspace.next_deadline_ms()
        if (
            deadline_ms is not None
            and self._sweep_serial <= self.proposals.done_serial
            and deadline_ms < self.log_clock.now_ms()
        ):
            self._log(self._sweep_command, b"%d" % SWEEP_KEYS)
            self._sweep_serial = self.proposals.current.serial
