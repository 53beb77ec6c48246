"""The proposal path: when waiting batches are proposed, forwarded, or run ahead as a wave."""

from respkv.base.buffers import concatenate
from respkv.base.entry import COMMANDS, FORWARDED, Entry
from respkv.base.errors import (
    NotLeader,
    NotReady,
)
from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.batch import (
    PROPOSED,
    RUNNING,
    Batch,
)
from respkv.replication.replica.core.base import ReplicaParts
from respkv.replication.replica.core.executor import Executor, may_run_ahead
from respkv.replication.replica.core.forwarding import Forwarder, announce_end, may_forward
from respkv.replication.replica.core.reads import ENTRY_BYTES_MAX
from respkv.replication.replica.core.routing import ROUTED
from respkv.replication.replica.core.wake_notices import await_pushes
from respkv.replication.replica.core.writes import WritePath
from respkv.replication.replica.execution.poison_entries import PoisonEntries
from respkv.replication.replica.execution.replay import parse_entry
from respkv.replication.replica.prefetch import CommandProbe, PrefetchWait, probe_entry
from respkv.replication.replica.protocol.forward import with_origin


class ProposalPath(WritePath):
    """Gets the queued batches into the log, in order; `replica/DESIGN.md` has the invariants."""

    def __init__(self, parts: ReplicaParts) -> None:
        super().__init__(parts)
        partition, raft, runtime = parts.partition, parts.raft, parts.runtime
        self._executor = Executor(runtime, self._blocked)
        self._forwarder: Forwarder | None = None  # only in replicated mode
        self.awaits_record = False  # an installed snapshot is not yet recorded in the WAL
        self._fence_serial = self._fence_index = 0  # see `Replica.log_fence`
        self._entry_wait = PrefetchWait(runtime)
        self._script_wait = PrefetchWait(runtime)
        self.poison = PoisonEntries(partition, raft)

    def _propose_unless_busy(self) -> None:
        """Group commit: all that arrives while a batch cannot proceed shares one entry."""
        if self._forwarder is not None and self.raft.has_transfer:
            self._forwarder.announce_transfer(self)
        if not self._has_waiting():
            return
        if self._forwarder is not None and self.raft.role != LEADER:
            if not self.raft.leader_id or self._forwarder.has_room(self):
                self._propose_batch()
        elif self._forwarder is not None and self.state.wave:
            self._continue_wave()
        elif not self._postpones_proposal():
            self.log_writer.note_proposal()
            self._propose_batch()

    def _continue_proposing(self) -> None:
        if not self._has_waiting():
            return
        if self._may_speculate():
            if not self._postpones_proposal():
                self.log_writer.touch(self)
        elif (
            self._forwarder is not None and not self.leading_term and self._forwarder.has_room(self)
        ):
            self._propose_batch()  # commands that arrived while the window was full

    def _postpones_proposal(self) -> bool:
        """Return whether to wait for more commands; if so, another `flush` is scheduled."""
        if self.state.wave.is_paused():
            self.log_writer.touch_soon(self)
            return True
        return self.log_writer.postpones(self, not self.is_sole_voter)

    def _has_waiting(self) -> bool:
        """Return whether commands wait to be proposed or forwarded."""
        proposals = self.proposals
        return len(proposals.current.items) > 0 or proposals.has_unproposed or self._has_arrived()

    def _has_arrived(self) -> bool:
        """Return whether batches of followers wait to be queued."""
        return self._forwarder is not None and bool(self._forwarder.arrived)

    def _queue_in_order(self) -> None:
        """Fix the places of the followers' batches that wait, which later writes could overtake."""
        if self._forwarder is not None and self._forwarder.arrived:
            self.proposals.has_unproposed = True  # only `flush` may run them
            if self.proposals.current.items:
                self._seal_batch()
            self._forwarder.queue_arrived(self)

    def _propose_batch(self) -> None:
        if self.raft.is_transferring:
            return  # until the leadership transfer completes or is aborted
        wave = self.state.wave
        if self._forwarder is not None and self.leading_term and self._has_waiting_scripts():
            self._begin_wave()
        has_leader = self.leading_term != 0 or may_forward(self)
        if self.proposals.has_unproposed and has_leader and not self.redirects:
            if self.leading_term == 0:
                self.proposals.split_mixed()
            waiting = self.proposals.unproposed()
            # `all` stops at the first batch that still has to wait.
            self.proposals.has_unproposed = not all(map(self._propose, waiting))
        if self.proposals.current.items and (wave.is_growing or not self._awaits_speculation()):
            self._seal_batch(in_flush=True)
            self.resolve_unproposed()
        if self._forwarder is not None and self._forwarder.arrived:
            self._forwarder.queue_arrived(self)
        if wave.is_growing:
            has_rest = self.proposals.has_unproposed
            self._end_growth(0, len(self.proposals.unproposed()) if has_rest else 0)

    def _propose(self, batch: Batch) -> bool:
        """Propose or forward a batch; return whether the batches behind it may follow now."""
        if not self.leading_term:
            return self._forwarder is not None and self._forwarder.forward(self, batch)
        if (
            self.leading_term != self.raft.term
            or self.state.is_lost
            or self.proposals.has_older_term
            or self.is_script_running()
            or self.routing.is_rerouting
            # An earlier leader may have logged a split, which the router does not know yet.
            or (self.routing.value == ROUTED and not self.serving)
            # Likewise for the end of replicated mode.
            or (
                self.routing.forwards_writes
                and (self.applied_index < self._fence_index or not self.serving)
            )
        ):
            return False
        if not self.log_clock.lead(self.keyspace, self.applied_index):
            return False
        if self.state.wave and self.state.wave.is_turn_over():
            return False
        joins_wave = self._joins_wave(batch)
        if joins_wave and batch.origin is None:
            batch.is_speculative = True
        if batch.is_speculative:
            if batch.origin is not None and not batch.is_probed and self._may_speculate():
                self._probe_forwarded(batch)
            return self._may_speculate() and self._executor.speculate(self, batch)
        payload, kind, node = concatenate(batch.payload), COMMANDS, 0
        if batch.origin is not None:
            node, kind = batch.origin.sender, FORWARDED
            payload = with_origin(node, batch.origin.start, batch.origin.number, payload)
        try:
            entry = self.raft.propose(self.log_clock.now_ms(), payload, kind, node)
        except NotLeader, NotReady:
            return False
        batch.mark_proposed(entry.term, entry.index)
        if self._forwarder is not None and self.keyspace.blocked.by_id:
            await_pushes(self, entry.index, payload)
        if batch.messages is not None:
            self.raft.withhold_notices(entry.index)
        if batch.serial == self._fence_serial and batch.origin is None:
            self._fence_index = entry.index
        if joins_wave and batch.origin is not None and not self._has_cold_keys(entry):
            self._executor.run_ahead(self, batch, entry)
        return True

    def _awaits_speculation(self) -> bool:
        """Return whether the current batch could not be proposed until the whole log is applied.

        It then stays open, so that all its commands share one entry. It is sealed if followers'
        batches could otherwise keep overtaking it.
        """
        proposals = self.proposals
        return (
            self.leading_term != 0
            and (
                proposals.has_unproposed
                or (proposals.current.is_speculative and not self._has_arrived())
            )
            and self.applied_index < self.raft.last_index
            and not self._may_speculate()
        )

    # --- waves -------------------------------------------------------------------------------

    def _has_waiting_scripts(self) -> bool:
        proposals = self.proposals
        return (
            proposals.current.is_speculative
            or any([batch.is_speculative for batch in proposals.sealed])
            or (self._forwarder is not None and self._forwarder.has_arrived_scripts())
        )

    def _begin_wave(self) -> None:
        """Let the waiting batches run now, if the whole log is applied or can run ahead."""
        if self.is_ahead:
            return
        if self.applied_index < self.raft.last_index:
            self._run_proposed_ahead()
        if self.state.wave or self._may_speculate():
            self.state.wave.begin_growth()

    def _run_proposed_ahead(self) -> None:
        """Begin a wave with all uncommitted entries, so that a script need not await their commit."""
        raft, log = self.raft, self.raft.log
        proposed = [batch for batch in self.proposals.sealed if batch.state == PROPOSED]
        if (
            self.applied_term != raft.term
            or not log.evicted_index <= self.applied_index == log.last_index - len(proposed)
            or raft.skips.voids
            or self.poison.halted_before
            or self._entry_wait.is_waiting
            or self.awaits_record
            or sum([batch.payload_bytes + batch.cost for batch in proposed]) > ENTRY_BYTES_MAX
            or not all([may_run_ahead(batch) for batch in proposed])
        ):
            return
        if self.applied_index < raft.commit_index:
            self.log_writer.touch(self)  # answer those first
        elif not any([self._has_cold_keys(log.at(batch.index)) for batch in proposed]):
            for batch in proposed:
                if not self.state.is_lost:
                    self._executor.run_ahead(self, batch, log.at(batch.index))

    def _continue_wave(self) -> None:
        """Run more of the batches that waited when the wave began; later ones wait for its commit."""
        wave, length = self.state.wave, len(self.state.wave)
        if not wave.batches_left or self.redirects or self.raft.has_transfer:
            return
        wave.begin_growth()
        for batch in self.proposals.unproposed()[: wave.batches_left]:
            if not (self._may_speculate() and self._propose(batch)):
                break
        self._end_growth(length, wave.batches_left - max(len(wave) - length, 0))

    def _end_growth(self, length_before: int, batches_left: int) -> None:
        wave = self.state.wave
        wave.end_growth(batches_left)
        if len(wave) > 1:  # the effects of the last batch may depend on the others
            self.poison.mark_answered(wave.speculations[-2].index)
        for batch in self.proposals.sealed:
            if batch.state != RUNNING:  # the wave may not have reached it
                announce_end(self, batch)
        if wave.batches_left and len(wave) > length_before:
            self.log_writer.touch(self)

    def _may_speculate(self) -> bool:
        """Return whether a batch may run now: the whole log is applied, or in the growing wave."""
        return (
            self.raft.role == LEADER
            and (not self.is_ahead or (self.state.wave.is_growing and not self.state.is_lost))
            and self.log_clock.is_set
            and not self.raft.is_transferring
            and self.state.wave.held_term != self.raft.term
            and self.applied_index + len(self.state.wave) == self.raft.last_index
            and not self._script_wait.is_waiting
        )

    def _joins_wave(self, batch: Batch) -> bool:
        """Return whether a batch without scripts runs now, so that scripts behind it can too."""
        return (
            self.state.wave.is_growing
            and not (batch.is_speculative or batch.is_alone)
            and batch.payload_bytes <= ENTRY_BYTES_MAX
            and self._may_speculate()
        )

    def _has_cold_keys(self, entry: Entry) -> bool:
        if not self.runtime.storage.budget.is_partial:
            return False
        return bool(probe_entry(self.keyspace, entry, parse_entry(entry) or []).cold)

    def _probe_forwarded(self, batch: Batch) -> None:
        batch.is_probed = True
        if self.runtime.storage.budget.is_partial:
            probe = CommandProbe(self.keyspace.databases, 0)
            probe.add_items(batch.items)
            self._script_wait.begin(probe, self._prefetched)

    def _prefetched(self) -> None:
        self.log_writer.touch(self)
