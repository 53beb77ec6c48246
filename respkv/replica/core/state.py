"""The state that all parts of a replica share, and the delivery of replies."""

from collections import deque

from respkv.commands.table import Command, lookup
from respkv.consensus.messages import Message
from respkv.consensus.raft import Raft
from respkv.entry import Entry
from respkv.errors import CommandError, InvariantViolation
from respkv.keyspace.blocked import WaiterId
from respkv.keyspace.cluster_wide.functions import Libraries
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.admission import CostEstimator, Refusals
from respkv.replica.apply.poison_entries import FatalEntries
from respkv.replica.apply.speculative_run import BatchRun
from respkv.replica.batch import Argv, Handler
from respkv.replica.client import Client
from respkv.replica.core.blocked_call import BlockedClientCall
from respkv.replica.core.log_clock import LogClock
from respkv.replica.core.proposal_queue import ProposalQueue
from respkv.replica.core.read_index_queue import ReadIndexQueue
from respkv.replica.legacy.script_marks import ScriptMarks
from respkv.replica.log_writer import LogWriter, Writer
from respkv.replica.protocol.forward import Forward, Forwarding
from respkv.replica.runtime import Peers, Runtime
from respkv.wire.reply import Reply


class ReplicaState(Writer):
    """The state that all parts of `Replica` share."""

    def __init__(
        self,
        partition: int,
        raft: Raft,
        keyspace: Keyspace,
        applied: tuple[int, int],
        log_writer: LogWriter,
        runtime: Runtime,
        peers: Peers,
    ) -> None:
        super().__init__(partition)
        self.peers = peers
        self.raft = raft
        self.keyspace = keyspace
        self.applied_index, self.applied_term = applied
        self.refusals = Refusals()
        self.proposals = ProposalQueue()
        self.log_clock = LogClock(runtime, partition, raft)
        self.snapshot_index = raft.log.base_index  # a durable snapshot covers up to here
        self._snapshot_peers: list[int] = []
        self._runtime = runtime
        self._log_writer = log_writer
        self._sole_voter = raft.voters == [raft.node_id]
        self._leading_term = 0  # the term in which this replica leads; 0 if it does not
        # Set in replicated mode, where a follower forwards its clients' writes to the leader.
        self._forwarding: Forwarding | None = None
        self._redirects = True  # clients are redirected to the leader
        self._arrived: list[Forward] = []  # followers' batches, not queued yet
        self._without_leader_since_ms = runtime.monotonic_ms()
        self.hold_ms = 1_500  # how long commands wait while there is no leader
        self._known_leader = (0, 0)  # (leader, term), as last reported to `peers`
        self._backpressured: deque[tuple[Client, int, int]] = deque()  # with size and cost
        self._committed: deque[Entry] = deque()  # the next few entries after `applied_index`
        self.wants_pause = False  # see `is_paused`
        # The speculative run that is executing or uncommitted: the keyspace is ahead of the log.
        self._run: BatchRun | None = None
        self._run_began_ms = 0  # or resumed
        self._running_since_ms = 0
        self.busy_after_ms = 5_000  # clients get BUSY once a script has run this long; 0: never
        self._awaits_record = False  # an installed snapshot is not yet recorded in the WAL
        self.lost_state = False  # the keyspace is wrong, and must be rebuilt or replaced
        self.keyspaces_replaced = 0  # by a snapshot or a rebuild
        self._libraries_before_run = Libraries()
        self.fatal = FatalEntries(partition, raft)
        self._read_queue = ReadIndexQueue()
        self._cost_estimator = CostEstimator()
        self._round_began_ms = 0
        self._renews_lease = False
        self.lease_reads = 0  # runs of commands answered under the lease, without a round
        self._blocked: dict[WaiterId, BlockedClientCall] = {}
        self._unreachable: set[int] = set()  # node ids
        self._unresponsive: list[int] = []  # followers, as of the last tick
        self._token_count = 0
        self._closed_calls: list[WaiterId] = []  # in `_blocked` until the next tick
        self._unlogged_unblocks: list[tuple[Command, Argv]] = []  # their batch got no entry
        self._reblocking: dict[Client, BlockedClientCall] = {}  # dropped, and submitted again
        self.sweeps = True  # DEBUG SET-ACTIVE-EXPIRE
        self.script_marks: ScriptMarks | None = None  # for old entries that hold scripts
        self._sweep_serial = 0
        self._reads_without_quorum = False  # a serving sole voter needs no ReadIndex round
        self._time_read = False  # whether `keyspace.leader_ms` is set for this input
        self._sweep_command: Command = _internal(b"RESPKV.SWEEP")
        self._evict_serial = 0
        self._evict_command: Command = _internal(b"RESPKV.EVICT")
        self._unblock_command: Command = _internal(b"RESPKV.UNPARK")
        self._caller_command: Command = _internal(b"RESPKV.CALLER")
        self._cancel_command: Command = _internal(b"RESPKV.CANCEL")
        self._databases_command: Command = _internal(b"RESPKV.DATABASES")
        self._topology_command: Command = _internal(b"RESPKV.REGISTER")

    @property
    def pending_bytes(self) -> int:
        """The payload bytes of the batches that are sealed and not yet answered."""
        return self.proposals.pending_bytes

    @property
    def leads(self) -> bool:
        """Whether this replica leads its partition; it may not be `serving` yet."""
        return self._leading_term != 0

    @property
    def serving(self) -> bool:
        """Whether this leader has applied an entry of its own term, so its reads are current."""
        return self._leading_term != 0 and self.applied_term == self._leading_term

    @property
    def is_paused(self) -> bool:
        """Whether applying is paused, because a snapshot of the live keyspace is being written.

        The pause begins once a speculative run, if there is one, is committed or lost.
        """
        return self.wants_pause and self._run is None

    @property
    def is_ahead(self) -> bool:
        """Whether the keyspace holds uncommitted changes, which no client may see."""
        return self._run is not None or self.lost_state

    @property
    def committed_libraries(self) -> Libraries:
        """The function libraries, without changes that are not committed."""
        return self._libraries_before_run if self.is_ahead else self.keyspace.libraries

    @property
    def follows(self) -> bool:
        """Whether this follower has a live leader and has applied an entry of that leader's term.

        Its state then lags by the replication delay, plus at most one election timeout.
        """
        raft = self.raft
        return (
            self._leading_term == 0
            and raft.leader_id != 0
            and self.applied_term == raft.term
            and not self.is_ahead
            and not self.refusals.busy
        )

    def copies(self, index: int) -> int:
        """Return how many followers are known to have persisted the log up to an applied `index`.

        A majority holds every applied entry, and this replica may be part of that majority. A
        follower learns of no further replicas until all of them hold the entry.
        """
        if self._leading_term == 0 and index <= self.raft.held_by_all:
            return len(self.raft.voters) - 1
        majority = max([len(voters) // 2 for voters in self.raft.electorates])
        return max(majority, self.raft.matching(index))

    def is_idle(self, client: Client) -> bool:
        """Return whether every command of the client has been answered."""
        return (
            not client.barriers
            and client.batch_serial <= self.proposals.done_serial
            and not client.is_blocked
        )

    def send(self, message: Message) -> None:
        """Send a Raft message that had to wait for the WAL sync."""
        self.peers.send(message)

    def persisted(self, term: int, index: int) -> bool:
        """Tell Raft that the log is durable up to (term, index); return whether to `flush`."""
        return self.raft.persisted(term, index)

    def _reply_all(self, client: Client, replies: list[Reply]) -> None:
        if not client.replies:
            self._runtime.replies_ready(client)
        client.reply_all(replies)

    def _redirection(self, client: Client, argv: Argv) -> CommandError:
        return CommandError(self.peers.redirection(client, self.raft.leader_id, argv))

    def _redirecting(self, client: Client) -> Handler:
        """Return a handler that redirects a read, to the leader known when the handler runs."""
        return lambda _, argv: self._redirection(client, argv)

    def _notify_changes(self, client: Client | None) -> None:
        changed = self.keyspace.changed
        if changed:
            self.keyspace.changed = []
            self._runtime.audience.keys_changed(client, changed)

    def _release_barrier(self, client: Client) -> None:
        client.barriers -= 1
        while client.held and not client.barriers:
            held, client.held = client.held, []
            selected_db = client.db
            for position, (db, submit) in enumerate(held):
                client.db = db
                submit()
                client.db = selected_db
                if client.barriers:
                    # Submissions that this one deferred are in `client.held`; the rest follows.
                    client.held.extend(held[position + 1 :])
                    break


def _internal(name: bytes) -> Command:
    command = lookup(name)
    if command is None:
        raise InvariantViolation(f"{name!r} is not declared")
    return command
