"""One partition's replicated state machine on one node: batch, propose, apply, reply.

A command changes the keyspace only after its entry is committed, so there is nothing to roll back
and no uncommitted state to hide. Batches with scripts are the exception: the leader executes them
speculatively (`execution/speculation.py`).

Client commands enter through `submit_*`. The node calls `step`, `tick`, `flush`, `persisted`
and `advance`.
"""

import logging
from bisect import insort
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from operator import itemgetter
from typing import Final

from respkv.base.clock import TimeSlice
from respkv.base.entry import COMMANDS, CONFIGURATION, Entry
from respkv.base.errors import CommittedEntryConflict, InvariantViolation
from respkv.base.groups import group_name
from respkv.data.commands.table import Command, resolve_logged
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.cluster_wide.settings import Settings
from respkv.data.keyspace.cluster_wide.users import Users
from respkv.data.keyspace.deliveries import DeliveryCounts
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.log.apply_marks import DIVERGED, PartitionMarks
from respkv.data.log.damage import LogDamaged
from respkv.data.scripts.preemption import Task
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.store import Store
from respkv.data.wire.run import Argv, Run, encode_command
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.consensus.messages import TRANSFER_REQUEST, Message
from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.batch import (
    LOCAL,
    REFUSED,
    SENT,
    WATCH,
    Batch,
    count_commands,
    replying,
)
from respkv.replication.replica.client import Client
from respkv.replication.replica.core.base import ReplicaParts
from respkv.replication.replica.core.confirmations import Confirmations
from respkv.replication.replica.core.deferred_calls import is_standalone
from respkv.replication.replica.core.forwarding import Forwarder, may_forward
from respkv.replication.replica.core.holder_watch import HolderWatch
from respkv.replication.replica.core.keyspace_state import PARTIAL, SPECULATIVE, UNDOING
from respkv.replication.replica.core.late_writes import drop_late_writes
from respkv.replication.replica.core.lost_scripts import count_lost_leader
from respkv.replication.replica.core.message_forwarding import (
    discard_messages,
    drop_aborted,
    publish_messages,
    track_transactions,
)
from respkv.replication.replica.core.proposing import ProposalPath
from respkv.replication.replica.execution.call import execute
from respkv.replication.replica.execution.replay import EntryReplay, is_parsed_in_parts, parse_entry
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.legacy.script_marks import ScriptMarks
from respkv.replication.replica.prefetch import look_ahead, probe_entry
from respkv.replication.replica.protocol.forward import Forward, ForwardAnswer
from respkv.replication.replica.refusals import refusal_of

logger = logging.getLogger("respkv")

DELAYED_MESSAGES_MAX: Final = 64  # while a script runs; older ones are dropped
APPLY_MS: Final = 10  # after this, no further entry begins, and the event loop serves others
REPLAY_SLICE_MS: Final = 50  # an entry pauses only after this, as nothing can be read meanwhile
APPLIED_BYTES_MAX: Final = 16 << 10  # of entries that a sole voter keeps in memory
POISON_ENTRY_SKIPPED: Final = b"ERR this command crashed every node that ran it, and was skipped"


class Replica(ProposalPath):
    """One partition's replicated state machine: drives Raft and applies committed entries.

    The base classes take commands, and get them into the log. Components own the rest of the state:
    `KeyspaceState`, `Routing`, `ProposalQueue`, `ReadIndexQueue`, `LogClock`, `BlockedClients`,
    `Executor` and `Forwarder`.

    Not thread-safe: every call belongs to one turn of the event loop.
    """

    def __init__(self, parts: ReplicaParts) -> None:
        super().__init__(parts)
        raft, runtime = parts.raft, parts.runtime
        self.snapshot_index = raft.log.base_index  # a durable snapshot covers up to here
        self._snapshot_peers: list[int] = []
        self._holder_watch = HolderWatch(raft, runtime)
        self.keyspaces_replaced = 0  # by a snapshot or a rebuild
        self.after_entry: Callable[[], None] | None = None  # within a wave, `is_ahead` still holds
        self._stored: list[Entry] = []  # the next entries to apply, read from the WAL; last first
        self._cache_share = self.log_writer.wal.cache_share()
        self._when_applied: list[tuple[int, Callable[[], None]]] = []  # by ascending index
        self._split_partitions = self.keyspace.split.partitions  # as last reported to `peers`
        self.initial_databases = len(self.keyspace.databases)  # before the first entry of the log
        self._time_slice = TimeSlice(runtime, REPLAY_SLICE_MS)
        self._persist_divergence: Callable[[], None] = lambda: None
        self._own_applied: Batch | None = None  # the first of this node's in the time slice
        self._was_damaged = False
        self._used_bytes = 0  # as last measured while no script ran
        self._probed_index = 0  # the entries up to here need no further probe
        self._delayed: list[Message] = []  # by a running script
        self.script_marks: ScriptMarks | None = None  # for old entries that hold scripts
        self._known_leader = (0, 0)  # (leader, term), as last reported to `peers`
        self._without_leader_since_ms = runtime.monotonic_ms()
        self.hold_ms = 1_500  # how long commands wait while there is no leader
        self.busy_after_ms = 5_000  # clients get BUSY once a script has run this long; 0: never
        # The last applied entry that began a term or changed the members. Every policy syncs those,
        # so only later entries can be lost. All of them have its term.
        self.synced_index = self.applied_index
        self.on_writes_doubted: Callable[[int, int], None] | None = None  # see `doubt_writes`
        self.sweeps = True  # DEBUG SET-ACTIVE-EXPIRE

    def check(self) -> None:
        """Assert what holds between two turns, also in Raft. Only the simulator calls this."""
        raft, state = self.raft, self.state
        raft.check()
        assert self.snapshot_index <= self.applied_index <= raft.commit_index
        assert self.synced_index <= raft.commit_index  # a rebuild sets only `applied_index` back
        assert self.applied_term <= raft.log.last_term
        assert raft.term_at(self.applied_index) in (0, self.applied_term)
        if self._when_applied and not self.keyspaces_replaced:  # a snapshot may skip their entries
            assert self._when_applied[0][0] > self.applied_index
        assert self._own_applied is None
        assert (self._forwarder is not None) == self.routing.forwards_writes
        assert (state.replay is not None) == (state.value == PARTIAL)
        assert raft.is_reserved == self.is_script_running()
        assert not self._fence_index or self.leading_term
        assert not state.reads_without_quorum or (self.is_sole_voter and self.serving)
        assert self.is_ahead or self._split_partitions == self.keyspace.split.partitions
        if not self.is_touched:  # otherwise the next turn follows Raft
            assert self.leading_term == (raft.term if raft.role == LEADER else 0)
            assert self._known_leader == (raft.leader_id, raft.term)
            assert self.is_sole_voter == raft.is_alone

    # --- events ------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Handle one Raft message from a peer."""
        if self.is_script_running():  # its batch has reserved the next log index
            if message.term == self.raft.term and message.kind == TRANSFER_REQUEST:
                self.raft.transfer(message.sender)  # which cuts the batch short
            elif message.term == self.raft.term:
                self._delayed.append(message)
                del self._delayed[:-DELAYED_MESSAGES_MAX]
            return
        try:
            self.raft.step(message)
        except CommittedEntryConflict as conflict:
            self._handle_conflict(conflict)
        except Exception as error:  # otherwise only the peer connection would close
            self.runtime.fail(error)
            return
        self.log_writer.touch(self)

    def keeps_committed(self) -> bool:
        """Return False if the policy allows a power loss to take committed entries from a majority."""
        return self.log_writer.wait_for_sync or self.is_always_synced

    def _handle_conflict(self, conflict: CommittedEntryConflict) -> None:
        if self.keeps_committed():
            self.runtime.fail(conflict)
        elif self.raft.ask_for_snapshot():
            logger.warning(
                "%s: the other nodes have lost acknowledged writes that they had not "
                "synced. This node gives them up too, and waits for the leader's snapshot. With "
                "appendfsync always, a power loss costs no write",
                group_name(self.partition),
            )
            self.doubt_writes()

    def doubt_writes(self) -> None:
        """Report that the partition may continue without the entries after `synced_index`."""
        if self.log_writer.unawaited_lsn and self.on_writes_doubted is not None:
            self.on_writes_doubted(self.partition, self.synced_index)

    def tick(self) -> None:
        """Advance all timers by one heartbeat interval (100 ms)."""
        self._queue_in_order()
        if self.is_script_running():
            for message in self.raft.heartbeats():
                self.peers.send(message)
            if self._executor.becomes_busy(self, self.busy_after_ms):
                if self._forwarder is not None:
                    self._forwarder.refuse_queued(self)
                    self._answer_refused()
                self._executor.refuse_waiting(self)
            return
        has_work = self.raft.tick()
        self._note_leader()
        # Commands may be waiting for a timeout, such as that of a failed leadership transfer.
        has_work |= self.poison.needs_bound and self.poison.find_bound(self.follows)
        if self.poison.tick() or has_work or not self.is_settled:
            self.log_writer.touch(self)
        self._advance_log_clock()
        self._cache_share = self.log_writer.wal.cache_share()
        self._compact_memory()
        self.keyspace.rearrange()
        if self.log_clock.is_usable():
            self.keyspace.begin_idle_times(self.log_clock.now_ms())
        self.sweep()
        self._abandon_stale_proposals()
        self._blocked.tick(self)
        if self._forwarder is not None:
            self._forwarder.tick(self)
            self._answer_refused()
        if self.leading_term == 0 and self.read_queue.is_late():
            self._move_reads_to_batch()

    def flush(self) -> None:
        """Before the turn's write: propose its batch, and start its ReadIndex round."""
        if self.is_script_running():
            return  # `flush` is called again when the script has finished
        while self._delayed:
            self.step(self._delayed.pop(0))
        self._handle_new_term()
        self._propose_unless_busy()
        self._start_round()
        if self.read_queue.has_open_round():
            self.runtime.has_readers = True
        self._drain_raft()

    def advance(self) -> None:
        """After the turn's write: apply what is committed, and serve the reads that are confirmed.

        The order of the phases matters:
        - A new term is handled before applying, as before proposing: neither may use a keyspace
          that holds the effects of an overwritten entry.
        - Reads are served after `_drain_raft` has confirmed their round, and after `_advance_state`
          has applied their index.
        - Lost leadership is handled after that, as it moves all waiting reads into a batch.
        - Batches without an entry are answered once the role is current.
        - `_continue_proposing` follows all phases that can add commands, as expiry does.
        """
        if self.is_script_running():
            return
        self._handle_new_term()
        if self.raft.has_messages():  # about what the write has committed
            self._drain_raft()
        self._advance_state()
        self._serve_reads()
        self._sync_role()
        self._report_leader()
        self._resume_writes()
        log = self.raft.log
        if (
            log.cached_bytes > (APPLIED_BYTES_MAX if self.is_sole_voter else self._cache_share)
            or self.snapshot_index > log.base_index
        ):
            self._compact_memory()
        self._log_expiry()
        self._continue_proposing()
        if self.raft.grants.holders:
            self._holder_watch.watch()
        self.state.update_reads(self.serves_alone)
        self._time_read = False

    def _handle_new_term(self) -> None:
        speculation = self.state.speculation
        if speculation is not None and self.raft.term_at(speculation.index) != speculation.term:
            self._lose_state()
        if self.raft.role == LEADER and not self.leading_term:
            # Commands that were held for a leader are replicated with the term's first entry.
            self._sync_role()
            self._report_leader()

    def _advance_state(self) -> None:
        # The mark protects entries from another leader, which a sole voter cannot have.
        if self.raft.stored_commit_index > self.poison.committed_index and not self.raft.is_alone:
            self.poison.mark_committed(self.raft.stored_commit_index)
        if self.raft.role != LEADER:
            self._report_leader()  # clients that are refused below are redirected to it
        if self.applied_index < self.raft.commit_index:
            was_serving = self.serving
            self._apply_committed()
            if self.serving and not was_serving:
                self.log_writer.touch(self)  # reads and writes have waited for this
        poison = self.poison
        if poison.needs_bound and not poison.has_asked and poison.find_bound(self.follows):
            self.log_writer.touch(self)
        if self.leading_term and not self.log_clock.is_set:
            self._advance_log_clock()

    def _resume_writes(self) -> None:
        self.resolve_unproposed()
        self._blocked.continue_reblocking(self)
        if self.routing.is_rerouting:
            self._continue_rerouting()

    def _log_expiry(self) -> None:
        if self.keyspace.local.seen_expired:
            self._expirer.remove_seen(self)
        if self.routing.forwards_writes and self.leading_term:
            self._expirer.announce(self)

    def node_changed(self, node: int, up: bool, is_silent: bool) -> None:
        """Handle a peer going down or coming up. A silent one is down, although its link is open."""
        self._blocked.node_changed(self, node, up, is_silent)

    def peer_restarted(self, node: int) -> None:
        """Probe where a restarted peer's log ends: it may have lost entries that it acknowledged."""
        self._delayed = [message for message in self._delayed if message.sender != node]
        if self.raft.follower_restarted(node):
            self.log_writer.touch(self)

    def client_closed(self, client: Client) -> None:
        """Cancel the client's blocking command if it is not applied yet, and refuse later ones."""
        self._blocked.client_closed(self, client)

    @property
    def confirmations(self) -> Confirmations:
        """What this node knows about the elements that its clients have popped."""
        return self._blocked.confirmations

    def suspend_blocked(self) -> bool:
        """Keep pushes from serving this node's blocked calls; return whether that holds yet."""
        return self._blocked.suspend(self)

    def resume_blocked(self, excepted: Iterable[Client] = ()) -> None:
        """End `suspend_blocked`, except for these clients."""
        self._blocked.resume(self, set(excepted))
        self.log_writer.touch(self)

    @property
    def is_settled(self) -> bool:
        """Whether every command that this replica has accepted is applied."""
        return not (self.proposals.sealed or self._has_arrived() or self.proposals.current.items)

    def close_batches(self) -> int:
        """Return the serial of a batch behind all accepted writes, the followers' too."""
        if self.is_settled:
            return 0
        self._queue_in_order()
        self.join_batch(None, replying(None), [[]], LOCAL)
        return self.proposals.current.serial

    def owes_messages(self, before_term: int) -> bool:
        """Return whether this replica has yet to publish for a follower's batch of earlier terms."""
        sealed = self.proposals.sealed
        return any([each.messages is not None and 0 < each.term < before_term for each in sealed])

    def _drain_raft(self) -> None:
        """Process Raft's `Ready`: persist entries, send messages, and confirm ReadIndex rounds."""
        ready = self.raft.ready()
        if ready is None:
            return
        if ready.hard_state is not None or ready.entries or ready.messages_after_sync:
            self.log_writer.add(self, ready)
        for message in ready.messages:
            self.peers.send(message)
        for peer, index in ready.lagging:
            stored = self.log_writer.wal.read(self.partition, index, self.raft.log.evicted_index)
            if stored:  # otherwise Raft is about to learn of the snapshot that replaced them
                self.raft.send_stored(peer, stored)
                self.log_writer.touch(self)
        if ready.snapshot_peers:
            self._snapshot_peers.extend(ready.snapshot_peers)
        for number, read_index in ready.reads:
            self.read_queue.round_confirmed(number, read_index)
            if self.poison.needs_bound:
                self.poison.read_confirmed(number, read_index)
        self.raft.recycle(ready)
        self.is_sole_voter = self.raft.is_alone

    def _compact_memory(self) -> None:
        """Compact the in-memory log, and evict entries beyond this partition's cache share.

        A sole voter drops entries once they are applied. Other replicas drop them once a durable
        snapshot covers them, because a follower may still need them. A VOID entry stays that long
        too, because a rebuild of the state must skip the same entry.
        """
        covered = self.applied_index
        if not self.is_sole_voter or self.raft.skips.voids:
            covered = min(covered, self.snapshot_index)
        if covered > self.raft.log.base_index:
            self.raft.compact(covered)
        share = self._cache_share
        if self.raft.log.cached_bytes > share:
            # In bulk: each call shifts the rest of the list.
            self.raft.evict(share * 3 // 4, self.applied_index)

    def sweep(self, is_continued: bool = False) -> None:
        """Active expiry: as the leader, log the removal of expired keys and fields.

        A continued sweep takes only what the last one has left. It would otherwise log entries
        back to back while a deadline passes every millisecond.
        """
        if (
            self.leading_term
            and self.sweeps
            and not (self.is_script_running() or self.state.is_lost or self.state.replay)
        ):
            now_ms = self.keyspace.now_ms if is_continued else self.log_clock.now_ms()
            with suppress(RecordDamaged):
                self._expirer.sweep(self, now_ms, self._sweep_prefetched)

    # --- as the router of a node with one partition; `ClusterRouter` has the same methods ------

    def replica_for(self, client: Client, argv: Argv) -> Replica:
        """Return the replica that serves a command's keys."""
        return self

    def acl_replica(self) -> Replica:
        """Return the replica that can tell whether the node's ACL is current."""
        return self

    def holds_queued(self, client: Client, command: Command, argv: Argv) -> bool:
        """Return False: MULTI needs no leader to queue a command."""
        return False

    def holds_exec(self, client: Client, transaction: Transaction, argv: Argv) -> bool:
        """Return False: a transaction waits for a leader in its batch."""
        return False

    def awaits_watch(self, client: Client) -> bool:
        """Return whether EXEC must wait for a WATCH. A forwarded batch could be divided there."""
        return client.watches_in_flight > 0 and not is_standalone(self)

    def is_busy_for(self, command: Command, argv: Argv) -> bool:
        """Return whether a long script holds this partition."""
        return bool(self.refusals.busy)

    def notifies_for(self, key: bytes) -> bool:
        """Return True: every node publishes all keyspace events to its own subscribers."""
        return True

    def change_users(self, argv: Argv, client: Client) -> None:
        """Submit an ACL change."""
        self.submit_write(client, resolve_logged(argv), [argv], encode_command(argv))

    def read_any(self, command: Command, argv: Argv, client: Client) -> None:
        """Run a linearizable read."""
        self.begin_input()
        self.submit_read(client, command, [argv])

    def written_indexes(self, client: Client) -> dict[int, int]:
        """Return the log index of the client's last write, if any, by partition."""
        return {0: client.written_index} if client.written_index else {}

    def acknowledging_replicas(self, client: Client) -> tuple[int, bool]:
        """Return how many peers hold the client's writes on disk; that may always rise."""
        return self.followers_holding(client.written_index), True

    def push_in_order(self, client: Client, push: Callable[[], None]) -> None:
        """Call `push` now: replies go straight to the client's buffer."""
        push()

    def forget(self, client: Client) -> None:
        """Do nothing: the client holds its own state."""

    # --- leadership --------------------------------------------------------------------------

    def _sync_role(self) -> None:
        """Handle a change of Raft's role: this replica has gained or lost leadership."""
        leading_term = self.raft.term if self.raft.role == LEADER else 0
        if leading_term == self.leading_term:
            return
        self.runtime.notice_stall()
        if self.leading_term:
            self.outages.end_term(self.runtime.monotonic_ms())
        self.leading_term, self._fence_index = leading_term, 0
        self._note_leader()
        if leading_term:
            self.log_clock.begin_term()
            self.proposals.begin_leading()
            if self._forwarder is not None:
                self._forwarder.window.begin_leading()
            drop_late_writes(self, [*self.proposals.unproposed(), self.proposals.current])
        else:
            self._without_leader_since_ms = self.runtime.monotonic_ms()
            if self._forwarder is not None:
                self._forwarder.drop_arrived()
        self._move_reads_to_batch()
        if self.proposals.current.items:
            self._seal_batch()
        self.resolve_unproposed()

    def _report_leader(self) -> None:
        raft = self.raft
        if (raft.leader_id, raft.term) != self._known_leader:
            if not raft.leader_id and self._known_leader[0]:
                self._without_leader_since_ms = self.runtime.monotonic_ms()
            self._known_leader = (raft.leader_id, raft.term)
            self._note_leader()
            if self.leading_term == 0:
                self._move_reads_to_batch()  # their ReadIndex request went to the old leader
            self.peers.leader_changed(raft.leader_id, raft.term)

    def _note_leader(self) -> None:
        now_ms = self.runtime.monotonic_ms()
        heard_ms = now_ms - self.raft.silent_ticks() * TICK_MS
        self.outages.note_leader(self.leads or may_forward(self), heard_ms, now_ms)

    def _advance_log_clock(self) -> None:
        raft = self.raft
        if self.state.damage is not None:
            return  # the keyspace may lack the clock's offset
        if self.leading_term:
            last_index = raft.last_index
            self.log_clock.lead(self.keyspace, self.applied_index)
            if raft.last_index != last_index:  # a new clock offset
                self.log_writer.touch(self)
        else:
            is_current = self.follows and self.applied_index == raft.commit_index
            self.log_clock.follow(self.keyspace, is_current)

    # --- write forwarding --------------------------------------------------------------------

    def enable_forwarding(self, start: int) -> None:
        """Accept writes as a follower too, and forward them. `start`: this node's start count."""
        self._forwarder = Forwarder(self.proposals, self._blocked, self.raft.node_id, start)
        self._blocked.node_starts = start
        self._log_deferred()
        self.routing.begin_forwarding()

    def log_fence(self, command: Command, *arguments: bytes) -> int:
        """Like `log_alone`; this leader proposes nothing behind the entry until it is applied."""
        self._fence_serial = self._seal_batch().serial
        return self.log_alone(command, *arguments)

    def end_forwarding(self) -> None:
        """Leave replicated mode, and answer or close every client that waits. No script may run.

        No command of that mode is logged behind the SHARD entry. So if the keyspace has it, what is
        in flight will never run. Otherwise this replica lags, and the outcome is unknown.
        """
        if self._forwarder is not None:
            self._forwarder.drop_arrived()
        self._forwarder = None
        self.confirmations.end()
        self.routing.begin_rerouting()
        self.state.update_reads(False)
        if not self.keyspace.split.partitions:
            self.abandon_proposals()
        for batch in self.proposals.sealed:
            if batch.is_in_flight:
                batch.requeue()
        self.proposals.recheck_older_term(self.leading_term)
        self._move_reads_to_batch()
        while self.routing.is_rerouting:
            self._resume_writes()
        if self.raft.role == LEADER:
            self.raft.broadcast_commit()
        self.log_writer.touch(self)

    def handle_forward(self, message: Forward) -> None:
        """Handle a batch that a follower has forwarded."""
        if self._forwarder is not None:
            self._forwarder.handle_forward(self, message)

    def handle_forward_answer(self, answer: ForwardAnswer) -> None:
        """Handle the leader's notice about a batch that this node has forwarded."""
        if self._forwarder is not None:
            self._forwarder.handle_answer(self, answer)
            if answer.error:
                self._answer_refused()

    # --- speculative execution ---------------------------------------------------------------

    def _lose_state(self) -> None:
        """Discard a speculation whose entry was overwritten: the keyspace is now wrong."""
        self.state.mark_lost()

    @property
    def committed_libraries(self) -> Libraries:
        """The function libraries, without changes that are not committed."""
        is_ahead = self.is_ahead and self.state.replay is None
        return self._executor.libraries_before_run if is_ahead else self.keyspace.libraries

    @property
    def committed_settings(self) -> Settings:
        """The shared options, without changes that are not committed."""
        is_ahead = self.is_ahead and self.state.replay is None
        return self._executor.settings_before_run if is_ahead else self.keyspace.settings

    @property
    def committed_users(self) -> Users:
        """The ACL users, without changes that are not committed."""
        is_ahead = self.is_ahead and self.state.replay is None
        return self._executor.users_before_run if is_ahead else self.keyspace.users

    @property
    def committed_sizes(self) -> list[tuple[int, int, int, int]]:
        """`Keyspace.sizes`, without changes that are not committed."""
        is_ahead = self.state.value in (SPECULATIVE, UNDOING)
        return self.keyspace.sizes_before_wave if is_ahead else self.keyspace.sizes()

    @property
    def committed_deliveries(self) -> DeliveryCounts:
        """`Deliveries.counts`, without changes that are not committed."""
        keyspace, is_ahead = self.keyspace, self.state.value in (SPECULATIVE, UNDOING)
        return keyspace.deliveries_before_wave if is_ahead else keyspace.deliveries.counts()

    def used_bytes(self) -> int:
        """Return `Keyspace.used_bytes`. An undo has no data, so it repeats a value from before."""
        if self.state.undo is not None:
            return self._used_bytes
        used_bytes = self.keyspace.used_bytes()
        if not self.is_script_running():
            self._used_bytes = used_bytes
        return used_bytes

    @property
    def script_has_written(self) -> bool:
        """Whether a paused script has changed the keyspace."""
        speculation = self.state.speculation
        return self.state.undo is not None or (
            speculation is not None and not speculation.is_logged and speculation.script_has_written
        )

    def end_undo(self, keyspace: Keyspace | None) -> None:
        """Go on with a keyspace that lacks the undone batch; None: it could not be rebuilt."""
        if keyspace is not None:
            keyspace.continue_from(self.keyspace)
            self.keyspace = keyspace
        self.keyspaces_replaced += 1
        batch, undo = self._executor.end_undo(self)
        self.runtime.on_undo(undo.cost_ms, undo.traits)
        self._queue_in_order()
        if self.proposals.current.items:
            self._seal_batch()
        self.proposals.give_back(self.proposals.unproposed())
        if self._forwarder is not None:
            self._forwarder.announce_undo(self, batch, undo)
        if keyspace is None:
            self.state.mark_lost()
        self.log_writer.touch(self)

    def end_script(self) -> None:
        """Ask the paused script, if there is one, to abort."""
        task = self.paused_task()
        if task is not None:
            task.must_abort = True

    def paused_task(self) -> Task[None] | None:
        """Return the task of the paused script, or None."""
        speculation = self.state.speculation
        return None if speculation is None or speculation.is_logged else speculation.task

    # --- applying ----------------------------------------------------------------------------

    def _apply_committed(self) -> None:
        last = self.state.speculation
        if last is not None:
            if last.index > self.raft.commit_index:
                return  # replies and hooks would see the writes of the wave's uncommitted entries
            if self._forwarder is not None:
                is_shared = (
                    len(self.state.wave) > 1 or len(last.outcomes) > 1 or self._has_waiting()
                )
                self.state.wave.mark_committed(is_shared)
        self._time_slice.begin()
        try:
            self._apply_for_one_turn()
        finally:
            work_ms = self._time_slice.used_ms()
            self.replay_ms += work_ms
            if self._own_applied is not None:  # the other entries of a slice take little time
                self.count_work(self._own_applied, work_ms)
                self._own_applied = None

    def _apply_for_one_turn(self) -> None:
        first_index, watchdog_factor = self.applied_index, 1
        while self.applied_index < self.raft.commit_index:
            if self.state.is_lost or self.awaits_record:
                return
            may_pause = not self.state.wave.speculations
            if may_pause and self.raft.role != LEADER and self._is_backlogged():
                return  # a leader refuses writes instead, and must apply those that free space
            has_begun = self.applied_index > first_index
            if may_pause and has_begun and self._time_slice.used_ms() >= APPLY_MS:
                self.log_writer.touch(self)
                return
            runs: list[Run] | None = None
            if self.state.replay is not None:
                entry = self.state.replay.entry
            else:
                entry = self._next_entry()
                runs = self._probe(entry) if self._needs_probe(entry) else None
                if self._entry_wait.is_waiting:
                    return
                if self.poison.must_check(entry.index):
                    allowed = self.poison.allowed(entry)
                    if allowed is None:
                        if self.poison.advance_skip():
                            self.log_writer.touch(self)
                        return
                    if allowed is not entry:
                        self._refuse_poisoned(entry)
                    entry = allowed
                if self._stored:
                    self._stored.pop()
            factor = self.poison.watchdog_factor(entry.index)
            if factor != watchdog_factor:
                watchdog_factor = factor
                self.runtime.set_watchdog(factor)
            if not self._apply_marked(entry, runs):
                return
            if self.keyspace.split.partitions != self._split_partitions:
                self._slots_changed(self.is_draining)
            if self.after_entry is not None:
                self.after_entry()
            while self._when_applied and self._when_applied[0][0] <= entry.index:
                self._when_applied.pop(0)[1]()

    def _apply_marked(self, entry: Entry, runs: list[Run] | None) -> bool:
        """Apply an entry, which is blamed for a crash meanwhile; return whether it is finished."""
        self.poison.begin(entry.index)
        try:
            is_finished = self._apply(entry, runs)
        except OSError as error:  # the entry is not to blame
            self.poison.end(entry.index, False)
            self.state.mark_lost()
            if isinstance(error, RecordDamaged):
                return False
            raise
        self.poison.end(entry.index, is_finished)
        if not is_finished:
            self.log_writer.touch(self)
        return is_finished

    def _is_backlogged(self) -> bool:
        halves = self.keyspace.split.halves
        if halves is not None and any([each.is_backlogged() for each in halves.records()]):
            return True
        return self.store.records.is_backlogged()

    def _needs_probe(self, entry: Entry) -> bool:
        """A leader has probed its own commands before it logged them."""
        if not self.runtime.storage.budget.is_partial or entry.index <= self._probed_index:
            return False
        return not (
            (entry.term == self.leading_term and entry.kind == COMMANDS)
            or self.state.speculation is not None
            or self._entry_wait.is_waiting
            or entry.index == self.poison.halted_before
            or entry.index in self.raft.skips.voids
            or is_parsed_in_parts(entry)
        )

    def _probe(self, entry: Entry) -> list[Run] | None:
        """Start to wait for the cold records of the next entry, if any; return its commands."""
        runs = parse_entry(entry)
        probe = probe_entry(self.keyspace, entry, runs or [])
        if probe.cold:
            if self._stored:
                following = self._stored[-2::-1]
            else:
                following = self.raft.log.slice(entry.index + 1, self.raft.commit_index)
            self._probed_index = entry.index + look_ahead(probe, following)
            self._entry_wait.begin(probe, self._prefetched)
        return runs

    def _sweep_prefetched(self) -> None:
        if not self.is_dropped:
            self.sweep()

    def call_when_applied(self, index: int, call: Callable[[], None]) -> None:
        """Invoke `call` after the committed entry `index`; if a snapshot skips it, after the next."""
        insort(self._when_applied, (index, call), key=itemgetter(0))
        if index > self.raft.commit_index:
            self.request_replication_progress()  # otherwise the next heartbeat brings the commit

    def _next_entry(self) -> Entry:
        if not self._stored and self.applied_index < self.raft.log.evicted_index:
            self._read_stored()
        return self._stored[-1] if self._stored else self.raft.log.at(self.applied_index + 1)

    def _read_stored(self) -> None:
        first, last, log = self.applied_index + 1, self.raft.commit_index, self.raft.log
        stored = self.log_writer.wal.read(self.partition, first, min(last, log.evicted_index))
        if not stored:
            raise InvariantViolation(f"entry {first} is needed, but a snapshot has replaced it")
        self._stored = stored[::-1]

    def _apply(self, entry: Entry, runs: list[Run] | None) -> bool:
        """Apply one committed entry and answer its clients; return False if it has paused."""
        replay = self.state.resume_replay() or self._begin_entry(entry, runs)
        if replay is not None and not replay.run():
            self.state.pause_replay(replay)
            return False
        batch = self._pop_own_batch(entry)
        self._executor.items_begun = 0
        if batch is not None:
            self.runtime.sent_messages = batch.sent_messages
            if self._own_applied is None and batch.origin is None:
                self._own_applied = batch
            if replay is not None and replay.transactions is not None:
                drop_aborted(batch, replay.transactions)
        try:
            self._finish_entry(entry, batch, replay is not None)
        except RecordDamaged:
            if batch is not None and batch not in self.proposals.sealed:
                self.poison.mark_answered(entry.index)
                del batch.items[: max(self._executor.items_begun - 1, 0)]  # those are answered
                batch.abandon()
                discard_messages(self, batch)
                self.proposals.mark_done(batch)
            raise
        finally:
            self.runtime.sent_messages = None
        return True

    def _begin_entry(self, entry: Entry, runs: list[Run] | None) -> EntryReplay | None:
        """Return the replay of an entry, unless it has run already or runs for clients here."""
        if entry.index != self.applied_index + 1:
            raise InvariantViolation(f"applying {entry.index} on top of {self.applied_index}")
        self.resolve_unproposed()
        if entry.term > self.applied_term:
            self._requeue_lost(entry.term)
        if self.state.wave.speculations:
            return None
        batch = self._match_own_batch(entry)
        if batch is not None and batch.origin is None:
            if not batch.is_speculative:
                return None
            self.notify_changes(None)  # stale reads are tracked before the entry's changes count
        replay = EntryReplay(self.keyspace, entry, self.script_marks, runs, self._time_slice)
        track_transactions(batch, replay)
        return replay

    def _finish_entry(self, entry: Entry, batch: Batch | None, is_replayed: bool) -> None:
        commands = 0 if batch is None else count_commands(batch.items)  # a follower removes them
        speculation = self.state.end_speculation()
        if speculation is not None:
            term, index = speculation.term, speculation.index
            if (term, index) != (entry.term, entry.index):
                raise InvariantViolation(f"{entry} is committed, {term}.{index} has run")
            self._executor.deliver(self, speculation)
            if batch is not None and batch.origin is not None:
                self._blocked.record_forwarded(self, entry.index, batch.origin.sender)
        elif batch is None:
            pass
        elif not is_replayed:
            self.keyspace.begin_entry(entry.term, entry.index, entry.time_ms, entry.semantics)
            self._executor.run_items(self, batch.items)
            self.keyspace.end_entry()
        elif batch.origin is not None:
            self._blocked.record_forwarded(self, entry.index, batch.origin.sender)
        elif batch.results is not None:
            self._executor.deliver_forwarded(self, batch, batch.results, entry.index)
        else:
            # This node ran the batch, discarded the speculation when the entry was overwritten, and
            # got the entry back from a later leader (Raft paper, figure 8). The replies are gone,
            # and a second run could have other effects than the logged ones.
            batch.abandon()
        if self.keyspace.blocked.answered:
            self._blocked.answer_unblocked(self)
        self.notify_changes(None)
        if self.runtime.send_broadcasts is not None:  # before the reads that wait for this entry
            self.runtime.send_broadcasts()
        if entry.term != self.applied_term or entry.kind == CONFIGURATION:
            self.synced_index = entry.index
        self.applied_index = entry.index
        self.applied_term = entry.term
        if batch is not None and batch.messages is not None:
            publish_messages(self, batch)
        if self.raft.notice_limit < entry.index:
            self.raft.release_notices(entry.index)
            self.log_writer.touch(self)
        if batch is not None and not (batch.results is not None and batch.results.has_rest):
            self.proposals.mark_done(batch)
            stats = self.keyspace.node.command_stats
            seconds = stats.record_wait(stats.waits.write, commands, batch.since)
            if commands:
                self.runtime.note_latency("commit", seconds)
            if batch.serial == self._expirer.sweep_serial:
                self.sweep(is_continued=True)
        self.resolve_unproposed()

    def _match_own_batch(self, entry: Entry) -> Batch | None:
        """Return this node's batch behind an entry, if any: it is the head of the queue."""
        sealed = self.proposals.sealed
        if not sealed or sealed[0].term != entry.term:
            return None
        if sealed[0].index == entry.index:
            return sealed[0]
        return None if self._forwarder is None else self._forwarder.match(self, entry)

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
            if self._forwarder is not None:
                self._forwarder.window.answered()
        return self.proposals.pop()

    def _refuse_poisoned(self, entry: Entry) -> None:
        """Refuse this node's batch, if any, behind a poison entry that all replicas skip."""
        self.resolve_unproposed()
        batch = self._match_own_batch(entry)
        if batch is None:
            return
        if self._forwarder is None:
            batch.refuse(POISON_ENTRY_SKIPPED)
        else:
            self._forwarder.refuse(batch, POISON_ENTRY_SKIPPED)

    # --- batches that get no entry -----------------------------------------------------------

    def _requeue_lost(self, term: int) -> None:
        """Requeue the in-flight batches of terms before `term`, now that `term` has been applied.

        They can no longer commit, so they are proposed again, here or through the new leader. A
        script that may have crashed two leaders is refused instead.
        """
        for batch in self.proposals.sealed.copy():
            if not batch.is_in_flight or batch.term >= term:
                continue
            batch.requeue()
            if batch.origin is not None or batch.is_abandoned:
                batch.items, batch.origin = [], None
            if batch.items:
                self.outages.add(batch.began_ms, self.runtime.monotonic_ms())
            self._blocked.withdraw_cancelled(self, batch)
            if batch.may_have_crashed_leader:
                count_lost_leader(self.proposals, batch)
            self.proposals.has_unproposed = True
        self._note_leader()
        if self.proposals.has_older_term or self._forwarder is not None:  # otherwise it redirects
            drop_late_writes(self, [*self.proposals.unproposed(), self.proposals.current])
        self.proposals.recheck_older_term(self.leading_term)
        if self._forwarder is not None:
            self._forwarder.window.begin_term(term)
        self.log_writer.touch(self)

    def _refuse_batch(self, batch: Batch) -> None:
        """Answer the clients of a batch that will never be applied."""
        lacks_leader = self.routing.forwards_writes and batch.state != REFUSED
        self._blocked.save_unblock_commands(batch)
        for item in batch.items:
            client, handler, argvs = item.client, item.handler, item.argvs
            kind = item.kind
            if client is None:
                continue
            if lacks_leader and kind != LOCAL:  # the rest of its pipeline might find a leader
                client.refuse_rest(client.batch_serial == self.proposals.current.serial)
            for argv in argvs:
                if kind == LOCAL:
                    reply = execute(handler, client, argv)
                elif batch.state == REFUSED:
                    reply = refusal_of(argv, batch.refusal)
                    client.count_refused(argv)
                else:
                    reply = self._redirection(client, argv)
                self._blocked.finish_reblocking(client, reply)
                self.reply_all(client, [reply])
            if kind == WATCH:
                client.watches_in_flight -= 1

    def _answer_refused(self) -> None:
        """Answer refused commands at once, although earlier batches of others are not done."""
        taken = self.proposals.take_refused()
        if taken:
            for batch in taken:
                self._refuse_batch(batch)
            self.proposals.release(taken)

    def resolve_unproposed(self) -> None:
        """Answer the batches at the head of the queue that will never get an entry."""
        while self.proposals.sealed and not self.proposals.sealed[0].is_in_flight:
            batch = self.proposals.sealed[0]
            if batch.needs_entry() and self._may_yet_be_logged():
                return
            self.proposals.pop()
            self._refuse_batch(batch)
            self.proposals.mark_done(batch)

    def _may_yet_be_logged(self) -> bool:
        """Return whether a queued batch may still get an entry, here or from a future leader."""
        raft = self.raft
        if self.routing.is_rerouting:
            return False
        if self.leading_term or raft.role == LEADER:
            return True
        if raft.leader_id:
            return self.routing.forwards_writes
        return not self._has_hold_expired()

    def _has_hold_expired(self) -> bool:
        """Return whether there has been no leader for `hold_ms`, the longest that commands wait."""
        if self._known_leader[0] and not self.raft.leader_id:
            return False  # the leader was lost in this very turn
        return self.runtime.monotonic_ms() - self._without_leader_since_ms >= self.hold_ms

    def _abandon_stale_proposals(self) -> None:
        """Abandon open proposals and blocked calls after `hold_ms` without a usable leader."""
        if (
            self.leading_term
            or not (self.proposals.sealed or self._blocked.has_calls)
            or (self.routing.forwards_writes and self.raft.leader_id)
            or not self._has_hold_expired()
        ):
            return
        # The link may only stall. Cluster mode has no load balancer to take these clients away.
        is_replicated = self.routing.forwards_writes
        self.abandon_proposals(self._blocked.awaiting_elements() if is_replicated else ())

    def abandon_proposals(self, excepted: Container[Client] = ()) -> None:
        """Close the clients of in-flight batches and blocked calls, and refuse queued batches."""
        self.resolve_unproposed()
        for speculation in self.state.wave.speculations:
            if not speculation.batch.has_client_in(excepted):
                speculation.abandon()
        for batch in list(self.proposals.sealed):
            if batch.is_in_flight and batch.has_client_in(excepted):
                batch.abandon_clients(excepted)
            elif batch.is_in_flight:
                batch.abandon()
                discard_messages(self, batch)
            else:
                self._refuse_batch(batch)
                refused, batch.items = batch.items, []
                self.proposals.release_part(batch.serial, refused)  # the batches ahead may stay
        self._blocked.abandon_all(excepted)

    def leave(self) -> None:
        """Close all clients that wait for this replica, which is being stopped or removed."""
        self.abandon_proposals()
        readers = [read.client for read in self.read_queue.pop_all()]
        for client in readers:
            while client is not None and client.pop_read() is not None:
                pass  # which breaks a reference cycle
        writers = [item.client for item in self.proposals.current.items]
        for client in {*readers, *writers}:
            if client is not None:
                client.close_unknown()

    # --- splits ------------------------------------------------------------------------------

    def _waiting_clients(self) -> list[Client]:
        """Return the clients with commands that have not run yet."""
        batches = [*self.proposals.sealed, self.proposals.current]
        items = [item for batch in batches for item in batch.items] + self.read_queue.items()
        clients = [item.client for item in items if item.client is not None]
        return clients + self._blocked.dropped_clients()

    def is_reblocking(self) -> bool:
        """Return whether blocked calls that a leader has dropped are on their way to block again."""
        return any([client.is_blocked for client in self._waiting_clients()])

    def _slots_changed(self, is_drained: bool) -> None:
        self._split_partitions = self.keyspace.split.partitions
        self.draining_term = 0
        if self.routing.forwards_writes:
            self.peers.sharded()
        self.peers.slots_changed()
        if not is_drained and self._waiting_clients():
            self.routing.begin_rerouting()
            self._move_reads_to_batch()
        self.log_writer.touch(self)

    def _continue_rerouting(self) -> None:
        if self.proposals.current.items:
            self._seal_batch()
        if self.is_settled:
            self.routing.end_rerouting()

    # --- snapshots and divergence ------------------------------------------------------------

    @property
    def store(self) -> Store:
        """The files of the current keyspace."""
        store = self.keyspace.backing.store
        assert store is not None
        return store

    def pop_snapshot_peers(self) -> list[int]:
        """Remove and return the followers that need a snapshot: their next entry is compacted."""
        peers, self._snapshot_peers = self._snapshot_peers, []
        return peers

    def snapshot_installed(self, keyspace: Keyspace, index: int, term: int) -> None:
        """Continue from a leader's snapshot that is durable here and ahead of this replica.

        No entry is applied on top of the snapshot before `snapshot_recorded`. If such an entry
        crashed the process, the next process would restart from the state before the snapshot.
        """
        if index <= self.last_valid_index:
            return
        self.awaits_record = True
        self._abandon_up_to(index, term)
        if term > self.applied_term:
            self._requeue_lost(term)
            self.doubt_writes()  # a snapshot does not tell where the earlier term ended
        self._replace_keyspace(keyspace, index, term)
        self._blocked.abandon_all()  # the outcome of the blocked calls is unknown here

    def _abandon_up_to(self, index: int, term: int) -> None:
        """Drop the batches whose entries this keyspace will not apply, and close their clients."""
        self.resolve_unproposed()
        while self.proposals.sealed and self.proposals.sealed[0].may_be_in_snapshot(index, term):
            batch = self.proposals.pop()
            self._blocked.save_unblock_commands(batch)
            batch.abandon()
            discard_messages(self, batch)
            if batch.state == SENT and self._forwarder is not None:
                self._forwarder.window.give_up(batch.number)
            self.proposals.mark_done(batch)
            self.resolve_unproposed()

    def snapshot_recorded(self) -> None:
        """Resume applying: the WAL now durably records that recovery starts at the snapshot."""
        self.awaits_record = False
        if not self.state.is_lost:
            self.forget_divergence()
        self.log_writer.touch(self)

    def forget_divergence(self) -> None:
        """Let the next process trust the saved state, which has been replaced or deleted."""
        if self.poison.marks[DIVERGED]:
            self.poison.marks[DIVERGED] = 0
            self._persist_divergence()

    def state_rebuilt(self, keyspace: Keyspace, index: int, term: int) -> None:
        """Replace a lost state with a keyspace rebuilt from the local snapshot and log."""
        if self.state.is_lost:  # otherwise a leader's snapshot arrived first
            self._replace_keyspace(keyspace, index, term)
            self.forget_divergence()  # of a child, whose parent has given it its state
            if self.is_sole_voter and self.raft.role != LEADER:
                self.raft.campaign_first()

    def restore_marks(self, marks: PartitionMarks) -> None:
        """Adopt the apply marks that the previous process left; see `respkv.data.log.apply_marks`."""
        self.poison.restore_marks(marks, self.applied_index)
        self.log_clock.marks, self._persist_divergence = marks.cells, marks.persist_divergence
        if marks.cells[DIVERGED]:
            self.mark_diverged()

    def mark_damaged(self, damage: LogDamaged) -> None:
        """Neither read, apply nor save from now on; a command may be half done."""
        self.state.mark_damaged(damage)
        self._was_damaged = True

    def drop_keyspace(self) -> None:
        """Release the files of a state that is lost."""
        old = self.keyspace
        self.keyspace = Keyspace(len(old.databases), old.backing.another())
        self.keyspace.inherit_from(old)
        self.keyspaces_replaced += 1

    def give_up_proposals(self) -> None:
        """After `mark_damaged`, between turns: resign, and close the clients of open proposals."""
        self.raft.resign()
        self._sync_role()
        self._abandon_up_to(self.raft.last_index, self.raft.term)
        self.state.mark_lost()
        self._blocked.abandon_all()
        if self.keyspace.local.changed is not None:
            self.keyspace.local.changed = [None]  # clients' caches would miss the next changes
            self.notify_changes(None)
        self.log_writer.touch(self)

    def mark_diverged(self) -> None:
        """Mark the state as diverged: neither serve nor lead until a leader's snapshot arrives."""
        self.poison.marks[DIVERGED] = 1
        self.state.mark_diverged()
        self.poison.halt_before(max(self.applied_index, 1))
        self.raft.resign()
        self.log_writer.touch(self)
        try:
            self._persist_divergence()
        except OSError as error:  # after a reboot, the node would serve the wrong state
            self.runtime.fail(error)

    @property
    def last_valid_index(self) -> int:
        """The last index up to which this replica's state is not known to be wrong."""
        return self.applied_index - 1 if self.state.needs_snapshot else self.applied_index

    def _replace_keyspace(self, keyspace: Keyspace, index: int, term: int) -> None:
        keyspace.inherit_from(self.keyspace)
        if keyspace.local.changed is not None:
            keyspace.local.changed = [None]  # None: any key may have changed
        self.keyspace = keyspace
        self.state.mark_replaced()
        self.keyspaces_replaced += 1
        self.notify_changes(None)
        if self.watches_changes and (self.applied_index or self.routing.forwards_writes):
            self.runtime.notifier.changes_missed()
        if term > self.applied_term:
            self.synced_index = index
        self.applied_index, self.applied_term = index, term
        self.read_queue.forget_served()
        self._stored.clear()
        self._probed_index = 0
        self.poison.moved_to(index)
        self.replay_ms = 0
        if self._was_damaged:
            self._was_damaged = False
            self.runtime.storage.damage_repairs += 1
            logger.info("%s is repaired", group_name(self.partition))
        self.raft.advance_log_time(keyspace.now_ms)
        if keyspace.split.partitions != self._split_partitions:
            self._slots_changed(False)
        self.log_writer.touch(self)

    def reload(self) -> None:
        """Dump the keyspace, load the dump, and continue with the loaded copy (DEBUG RELOAD).

        Raises:
            InvariantViolation: the loaded keyspace has a different digest.
        """
        old = self.keyspace
        if old.split.halves is not None:
            return  # a dump would lack them
        keyspace = load_state(dump_state(old), old.backing.another())
        if state_digest(keyspace) != state_digest(old):
            raise InvariantViolation("the reloaded keyspace differs from the one that was dumped")
        keyspace.inherit_from(old)
        self.keyspace = keyspace
