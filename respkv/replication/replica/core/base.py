"""The base of `Replica`: its role, its keyspace, batching of commands, and delivery of replies.

The components of a replica (`BlockedClients`, `Executor`, `Forwarder`) get this class as an
argument, and never store it. The server freezes its heap and rarely scans the frozen objects, so a
reference cycle would keep the keyspace of a deleted replica in memory for a long time.
"""

from typing import NamedTuple

from respkv.base.errors import CommandError, DataUnreadable, InvariantViolation
from respkv.data.commands.table import Command, lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import encode_command
from respkv.replication.consensus.messages import Message
from respkv.replication.consensus.raft import Raft
from respkv.replication.replica.batch import (
    COMPOSED,
    LOGGED,
    READ,
    WATCH,
    Argv,
    Batch,
    Handler,
    is_plain_read,
    is_script,
)
from respkv.replication.replica.client import Client, Item
from respkv.replication.replica.core.keyspace_state import COMMITTED, KeyspaceState
from respkv.replication.replica.core.log_clock import LogClock
from respkv.replication.replica.core.proposal_queue import ProposalQueue
from respkv.replication.replica.core.read_index_queue import ReadIndexQueue
from respkv.replication.replica.core.routing import FORWARDING, REROUTING, Routing
from respkv.replication.replica.log_writer import LogClient, LogWriter
from respkv.replication.replica.outages import Outages
from respkv.replication.replica.pipeline import Pipeline
from respkv.replication.replica.refusals import Refusals
from respkv.replication.replica.runtime import Peers, Runtime


class ReplicaParts(NamedTuple):
    """What a replica is constructed from."""

    partition: int
    raft: Raft
    keyspace: Keyspace
    applied: tuple[int, int]  # the index and the term of the keyspace's last entry
    log_writer: LogWriter
    runtime: Runtime
    peers: Peers


class ReplicaBase(LogClient):
    """The state and the operations that the read path, the write path and the components share."""

    def __init__(self, parts: ReplicaParts) -> None:
        partition, raft, keyspace, applied, log_writer, runtime, peers = parts
        super().__init__(partition)
        self.peers = peers
        self.raft = raft
        self.keyspace = keyspace
        self.state = KeyspaceState(raft, runtime)
        self.routing = Routing()
        self.applied_index, self.applied_term = applied
        self.replay_ms = 0  # the time that the entries after the saved state have taken to run
        self.work_ms = 0  # this partition's share of `Runtime.clients_work_ms`
        self.refusals = Refusals()
        self.outages = Outages(runtime.monotonic_ms())
        self.proposals = ProposalQueue()
        self.log_clock = LogClock(runtime, partition, raft)
        keyspace.local.clock.source = self.log_clock.now_us
        keyspace.local.clock.source_ms = self.log_clock.live_ms
        keyspace.local.read_seed = raft.node_id
        self.runtime = runtime
        self.log_writer = log_writer
        self.is_sole_voter = raft.is_alone
        self.leading_term = 0  # the term in which this replica leads; 0 if it does not
        self.is_child = False  # of a split
        self.draining_term = 0  # while it leads in this term, the router holds new commands
        self.routed_calls = 0  # of this node's clients, in cluster mode
        self.read_queue = ReadIndexQueue()
        self.watches_changes = False  # this node has a consumer of `LocalState.changed`
        self._evict_serial = 0
        self._evict_command: Command = internal_command(b"RESPKV.EVICT")

    @property
    def pending_bytes(self) -> int:
        """The payload bytes of the batches that are sealed and not yet answered."""
        return self.proposals.pending_bytes

    @property
    def leads(self) -> bool:
        """Whether this replica leads its partition; it may not be `serving` yet."""
        return self.leading_term != 0

    @property
    def redirects(self) -> bool:
        """Whether clients are redirected, because this replica may not take their commands."""
        role = self.routing.value
        return role == REROUTING or (self.leading_term == 0 and role != FORWARDING)

    @property
    def is_draining(self) -> bool:
        """Whether this leader takes no new commands, because its slots are about to change."""
        return self.leading_term != 0 and self.leading_term == self.draining_term

    @property
    def takes_commands(self) -> bool:
        """Whether the router may submit commands to this replica as the leader."""
        return not self.redirects and self.leading_term not in (0, self.draining_term)

    @property
    def serving(self) -> bool:
        """Whether this leader has applied an entry of its own term, so its reads are current."""
        return self.leading_term != 0 and self.applied_term == self.leading_term

    @property
    def serves_alone(self) -> bool:
        """Whether this sole voter's reads need no round.

        Its last follower may have acknowledged any entry before the one that has removed it.
        """
        return (
            self.is_sole_voter
            and self.serving
            and self.applied_index >= self.raft.configuration_index
        )

    @property
    def is_ahead(self) -> bool:
        """Whether the keyspace holds changes that no client may see: uncommitted, or incomplete."""
        return self.state.value != COMMITTED

    @property
    def follows(self) -> bool:
        """Whether this follower has a live leader and has applied an entry of that leader's term.

        Its state then lags by the replication delay, plus at most one election timeout.
        """
        raft = self.raft
        return (
            self.leading_term == 0
            and raft.leader_id != 0
            and self.applied_term == raft.term
            and not self.is_ahead
            and not self.refusals.busy
        )

    def is_script_running(self) -> bool:
        """Return whether a long script is in mid-run, paused so that other clients are served."""
        wave = self.state.wave.speculations
        return len(wave) > 0 and not wave[-1].is_logged

    def followers_holding(self, index: int) -> int:
        """Return how many followers are known to have persisted the log up to an applied `index`.

        A majority holds every applied entry, and this replica may be part of that majority. A
        follower learns of no further replicas until all of them hold the entry.
        """
        if self.leading_term == 0 and index <= self.raft.durable_on_all:
            return len(self.raft.voters) - 1
        majority = max([len(voters) // 2 for voters in self.raft.electorates])
        return max(majority, self.raft.matching(index))

    def is_idle(self, client: Client) -> bool:
        """Return whether every command of the client has been answered."""
        return (
            client.first_read is None
            and client.batch_serial <= self.proposals.done_serial
            and not client.is_blocked
        )

    def send(self, message: Message) -> None:
        """Send a Raft message that had to wait for the WAL sync."""
        self.peers.send(message)

    def persisted(self, term: int, index: int) -> bool:
        """Tell Raft that the log is durable up to (term, index); return whether to `advance`."""
        return self.raft.persisted(term, index)

    # --- replies -----------------------------------------------------------------------------

    def reply_all(self, client: Client, replies: list[Reply]) -> None:
        """Append replies to the client's buffer, which is sent before the turn ends."""
        if not client.replies:
            self.runtime.replies_ready(client)
        client.reply_all(replies)

    def _note_refusal(self, client: Client, argv: Argv, error_line: bytes) -> None:
        """Refuse the rest of the client's pipeline too, if this node's disk may soon work again."""
        if error_line == DataUnreadable.default_text:  # the next command may have another key
            last_run = None if client.pipeline is None else client.pipeline.last_run
            client.refuse_rest(last_run is not None and last_run[-1] is not argv)
        elif error_line.startswith(b"MASTERDOWN "):
            client.refuse_rest()

    def _redirection(self, client: Client, argv: Argv) -> CommandError:
        return CommandError(self.peers.redirection(client, self.raft.leader_id, argv))

    def _redirecting(self, client: Client) -> Handler:
        """Return a handler that redirects a read, to the leader known when the handler runs."""
        return lambda _, argv: self._redirection(client, argv)

    def watch_changes(self, is_wanted: bool) -> None:
        """Start or stop recording changed keys; a running batch may need them for its follower."""
        self.watches_changes = is_wanted
        speculation = self.state.speculation
        if speculation is not None and not speculation.is_logged:
            is_wanted = is_wanted or speculation.batch.reports_changes
        if not is_wanted:
            self.keyspace.local.changed = None
        elif self.keyspace.local.changed is None:
            self.keyspace.local.changed = []

    def notify_changes(self, client: Client | None) -> None:
        """Report the keys changed since the last call to the notifier, as changes by `client`."""
        changed = self.keyspace.local.changed
        if changed:
            self.keyspace.local.changed = []
            self.runtime.notifier.keys_changed(client, changed)

    # --- batching ----------------------------------------------------------------------------

    def join_batch(
        self, client: Client | None, handler: Handler, argvs: list[Argv], kind: int, db: int = -1
    ) -> None:
        """Add an item to the current batch; `db` defaults to the client's database."""
        batch = self.proposals.current
        if kind in (READ, WATCH) and argvs[0]:
            batch = self._batch_for_read(None if client is None else client.pipeline, argvs)
        if client is not None:
            is_replayed = kind in (LOGGED, COMPOSED) and not batch.is_speculative
            principal = batch.principal if is_replayed else client.principal
            batch.items.append(
                Item(client, handler, argvs, client.db if db < 0 else db, kind, principal)
            )
            client.batch_serial = batch.serial
        else:
            batch.items.append(Item(None, handler, argvs, 0, kind, batch.principal))
        if len(batch.items) == 1:
            self._date(batch)
        self.log_writer.touch(self)

    def _date(self, batch: Batch) -> None:
        batch.since = self.keyspace.node.command_stats.clock()
        batch.began_ms = self.runtime.awake_ms
        batch.began_work_ms = self.runtime.clients_work_ms

    def count_work(self, batch: Batch, work_ms: int) -> None:
        """Count time that a batch has taken to run, if its clients are this node's."""
        if work_ms and batch.origin is None:
            runtime = self.runtime
            self.work_ms += work_ms
            runtime.clients_work_ms += work_ms
            if runtime.clients_work_ms - batch.began_work_ms > runtime.behind_ms:
                runtime.on_behind()

    def _batch_for_read(self, pipeline: Pipeline | None, argvs: list[Argv]) -> Batch:
        """Return the batch that a read joins. The leader runs all of a follower's speculative one."""
        is_speculative = not (pipeline is not None and pipeline.is_plain) and is_script(argvs)
        if pipeline is not None and pipeline.is_short:
            self._enter_pipeline(pipeline)
            if self.leading_term == 0 and (
                pipeline.has_scripts or self.proposals.current.is_speculative
            ):
                is_speculative = is_speculative or is_plain_read(argvs)
        if is_speculative:
            return self._speculative_batch()
        batch = self.proposals.current
        if self.leading_term == 0 and batch.is_speculative and batch.items:
            return self._seal_batch()
        return batch

    def _speculative_batch(self) -> Batch:
        """Make the current batch speculative, and return it."""
        batch = self.proposals.current
        if (
            self.leading_term == 0
            and not batch.is_speculative
            and (batch.has_reply_in_parts or batch.has_reads())
        ):
            batch = self._seal_batch()
        batch.is_speculative = True
        return batch

    def _enter_pipeline(self, pipeline: Pipeline) -> None:
        """Before a short pipeline's first item, seal a batch that could not take all of them."""
        batch = self.proposals.current
        if pipeline.batch_serial == batch.serial:
            return
        if self.leading_term == 0 and batch.items and pipeline.has_scripts != batch.is_speculative:
            has_reads = batch.has_reads() if pipeline.has_scripts else pipeline.has_reads
            if has_reads or batch.has_reply_in_parts:
                batch = self._seal_batch()
        pipeline.batch_serial = batch.serial

    def log_client_context(self, client: Client) -> None:
        """Log SELECT and RESPKV.AUTHOR if the database or the principal has changed."""
        batch = self.proposals.current
        if client.db != batch.payload_db:
            batch.select(client.db)
        if client.principal is not batch.principal:
            batch.log_principal(client.principal)

    def log_internal(self, command: Command, *arguments: bytes) -> None:
        """Add an internal command (RESPKV.*) to the current batch."""
        self.log_argv(command, [command.name, *arguments])

    def log_argv(self, command: Command, argv: list[bytes]) -> None:
        """Like `log_internal`, for an `argv` that begins with the command's name."""
        self._log_deferred()
        self.proposals.current.log(encode_command(argv))
        self.join_batch(None, command.handler, [argv], LOGGED)

    def log_alone(self, command: Command, *arguments: bytes) -> int:
        """Like `log_internal`, in a batch of its own, which is not speculative; return its serial."""
        if self.proposals.current.items or self.proposals.current.is_speculative:
            self._seal_batch()
        self.log_internal(command, *arguments)
        self.proposals.current.is_alone = True
        return self._seal_batch().serial - 1

    def _seal_batch(self, in_flush: bool = False) -> Batch:
        """Queue the current batch, propose it if possible, and return the new current batch.

        Scripts wait for `flush`. A submission may come from a caller that goes on to read
        the keyspace, so it must not leave uncommitted writes there.
        """
        batch = self.proposals.seal()
        if batch.is_speculative and self.leading_term and not in_flush:
            self.proposals.has_unproposed = True
        elif batch.needs_entry():  # a batch of LOCAL items only waits for the batches before it
            self.propose_in_order(batch)
        if not in_flush:
            self.log_writer.touch(self)
        return self.proposals.current

    def propose_in_order(self, batch: Batch) -> None:
        """Propose the newest sealed batch, unless an earlier one still needs an entry."""
        if self.proposals.has_unproposed or not self._propose(batch):
            self.proposals.has_unproposed = True

    @property
    def is_evicting(self) -> bool:
        """Whether an eviction that `evict` logged is not applied yet."""
        return self._evict_serial > self.proposals.done_serial

    def evict(self, victims: list[tuple[int, bytes]]) -> None:
        """Log the eviction of (database, key) pairs; a key that changes before then stays."""
        keyspace = self.keyspace
        by_database: dict[int, list[bytes]] = {}
        for db, key in victims:
            pairs = by_database.setdefault(db, [])
            pairs += (key, b"%d" % keyspace.counter(db, key))
        for db, pairs in by_database.items():
            self.log_internal(self._evict_command, b"%d" % db, *pairs)
            self._evict_serial = self.proposals.current.serial

    def log_database_count(self, count: int) -> None:
        """Log the number of databases, which holds from this entry on."""
        self.log_internal(internal_command(b"RESPKV.DATABASES"), b"%d" % count)

    def log_topology(self, version: int, document: str) -> None:
        """Log a new version of the cluster topology; only the metadata group stores one."""
        self.log_internal(internal_command(b"RESPKV.REGISTER"), b"%d" % version, document.encode())

    def _log_deferred(self) -> None:
        """Log the deferred blocking calls, which an expiry or an eviction may serve or end."""
        raise NotImplementedError

    def _propose(self, batch: Batch) -> bool:
        """Propose or forward a batch; return whether the batches behind it may follow now."""
        raise NotImplementedError

    def resolve_unproposed(self) -> None:
        """Answer the batches at the head of the queue that will never get an entry."""
        raise NotImplementedError


def internal_command(name: bytes) -> Command:
    """Return the table entry of an internal command (RESPKV.*)."""
    command = lookup(name)
    if command is None:
        raise InvariantViolation(f"{name!r} is not declared")
    return command
