"""What every part of a replica knows, and how it answers clients."""

from collections import deque

from respkv.commands.table import Command, lookup
from respkv.consensus.messages import Message
from respkv.consensus.raft import Raft
from respkv.entry import Entry
from respkv.errors import CommandError, InvariantViolation
from respkv.keyspace.blocked import WaiterId
from respkv.keyspace.cluster_wide.functions import Libraries
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.admission import Refusals, Weighing
from respkv.replica.apply.poison_entries import FatalEntries
from respkv.replica.apply.speculative_run import BatchRun
from respkv.replica.batch import Argv, Batch, Handler
from respkv.replica.client import Client
from respkv.replica.core.blocked_call import ParkedCall
from respkv.replica.core.log_clock import LogClock
from respkv.replica.core.read_index_queue import WaitingReads
from respkv.replica.legacy.script_marks import ScriptMarks
from respkv.replica.log_writer import LogWriter, Writer
from respkv.replica.protocol.forward import Forward, Forwarding
from respkv.replica.runtime import Peers, Runtime
from respkv.wire.reply import Reply


class ReplicaState(Writer):
    """The state that all layers of `Replica` share; see the module's text."""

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
        self.pending_bytes = 0
        self.log_clock = LogClock(runtime, partition, raft)
        self.snapshot_index = raft.log.base_index  # a durable snapshot covers the log up to here
        self._snapshot_peers: list[int] = []
        self._runtime = runtime
        self._log_writer = log_writer
        self._sole_voter = raft.voters == [raft.node_id]
        self._leading_term = 0  # the term this replica leads in, 0 when it does not lead
        # Where every node takes every command, a follower hands its clients' commands on.
        self._forwarding: Forwarding | None = None
        self._redirects = True  # clients are sent to the leader
        self._arrived: list[Forward] = []  # from followers, for the next entries
        self._batch = Batch(1)
        self._has_older = False  # batches of an earlier term are open: they come first
        self._without_leader_since_ms = runtime.monotonic_ms()
        self.hold_ms = 1_500  # how long a proposal may stay open without a leader
        self._known_leader = (0, 0)  # and its term, as last told to `peers`
        self._done_serial = 0
        self._proposed: deque[Batch] = deque()
        self._without_room: deque[tuple[Client, int, int]] = deque()  # a write's size and weight
        self._has_unproposed = False  # some of these batches have no entry yet
        self._committed: deque[Entry] = deque()  # the next few entries after `applied_index`
        self.wants_pause = False  # see `is_paused`
        # The batch that runs, or has run and is not committed: the keyspace is ahead of the log.
        self._run: BatchRun | None = None
        self._run_began_ms = 0  # or resumed
        self._running_since_ms = 0
        self.busy_after_ms = 5_000  # clients get BUSY once a script has run so long; 0: never
        self._awaits_record = False  # of a leader's snapshot that this replica goes on from
        self.lost_state = False  # another entry was committed instead: the keyspace is rebuilt
        self.keyspaces_replaced = 0  # by a snapshot or a rebuild
        self._libraries_before_run = Libraries()
        self.fatal = FatalEntries(partition, raft)
        self._waiting_reads = WaitingReads()
        self._weighing = Weighing()
        self._round_began_ms = 0
        self._renews_lease = False
        self.lease_reads = 0  # runs of commands answered without a round
        self._parked: dict[WaiterId, ParkedCall] = {}
        self._gone: set[int] = set()  # other nodes that are not reached
        self._unresponsive: list[int] = []  # followers, as of the last tick
        self._tokens_made = 0
        self._closed_calls: list[WaiterId] = []  # in `_parked` until the next tick
        self._unlogged_ends: list[tuple[Command, Argv]] = []  # of calls; their batch got no entry
        self._unparked: dict[Client, ParkedCall] = {}  # on their way to be parked again
        self.sweeps = True  # DEBUG SET-ACTIVE-EXPIRE
        self.script_marks: ScriptMarks | None = None  # for scripts that entries hold
        self._sweep_serial = 0
        self._reads_at_once = False  # a sole voter that serves: no quorum to ask
        self._time_read = False  # whether `keyspace.leader_ms` is set for this input
        self._sweep: Command = _internal(b"RESPKV.SWEEP")
        self._evict_serial = 0
        self._evict: Command = _internal(b"RESPKV.EVICT")
        self._unpark: Command = _internal(b"RESPKV.UNPARK")
        self._caller: Command = _internal(b"RESPKV.CALLER")
        self._cancel: Command = _internal(b"RESPKV.CANCEL")
        self._databases: Command = _internal(b"RESPKV.DATABASES")
        self._register: Command = _internal(b"RESPKV.REGISTER")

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
        """Whether nothing changes the keyspace, as a snapshot of it is being written.

        The pause begins once a batch that has run ahead of the log is committed or lost.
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
        """Whether this replica hears a leader, and has applied an entry of that leader's term.

        Its state then lags by the time that replication takes, and at most an election timeout
        more.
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
        """Return how many followers are known to hold the log up to an applied `index` on disk.

        A majority holds every applied entry, and this replica may be one of that majority. A
        follower knows of no others before all hold the entry.
        """
        if self._leading_term == 0 and index <= self.raft.held_by_all:
            return len(self.raft.voters) - 1
        majority = max([len(voters) // 2 for voters in self.raft.electorates])
        return max(majority, self.raft.matching(index))

    def is_idle(self, client: Client) -> bool:
        """Return whether every command of the client has been answered."""
        return (
            not client.reads_pending
            and client.batch_serial <= self._done_serial
            and not client.is_parked
        )

    def send(self, message: Message) -> None:
        """Send a message that had to wait for the log to be durable."""
        self.peers.send(message)

    def persisted(self, term: int, index: int) -> bool:
        """The log is durable here up to (term, index); return whether `flush` has work since."""
        return self.raft.persisted(term, index)

    def _reply_all(self, client: Client, replies: list[Reply]) -> None:
        if not client.replies:
            self._runtime.replies_ready(client)
        client.reply_all(replies)

    def _redirection(self, client: Client, argv: Argv) -> CommandError:
        return CommandError(self.peers.redirection(client, self.raft.leader_id, argv))

    def _redirecting(self, client: Client) -> Handler:
        """Return a handler that redirects a read when its turn comes."""
        return lambda _, argv: self._redirection(client, argv)

    def _tell_changed(self, client: Client | None) -> None:
        changed = self.keyspace.changed
        if changed:
            self.keyspace.changed = []
            self._runtime.audience.keys_changed(client, changed)

    def _read_done(self, client: Client) -> None:
        client.reads_pending -= 1
        while client.held and not client.reads_pending:
            held, client.held = client.held, []
            selected_db = client.db
            for position, (db, submit) in enumerate(held):
                client.db = db
                submit()
                client.db = selected_db
                if client.reads_pending:
                    # Whatever this one held again is already in `client.held`; the rest follows.
                    client.held.extend(held[position + 1 :])
                    break


def _internal(name: bytes) -> Command:
    command = lookup(name)
    if command is None:
        raise InvariantViolation(f"{name!r} is not declared")
    return command
