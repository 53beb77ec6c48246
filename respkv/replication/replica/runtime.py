"""The I/O interfaces of a replica: asyncio in production, virtual time in the simulator.

Interfaces that are called on every turn are base classes rather than protocols, because compiled
code can call those without an attribute lookup.
"""

from collections.abc import Callable
from typing import Protocol

from respkv.base.clock import Clock, Rng
from respkv.base.steps import Steps
from respkv.data.keyspace.local import Change
from respkv.data.storage.prefetch import Probe
from respkv.replication.consensus.messages import Message
from respkv.replication.replica.client import Client
from respkv.replication.replica.node_storage import NodeStorage
from respkv.replication.replica.outages import DELAYED_MS, LATE_MS, STALL_MS, Intervals
from respkv.replication.replica.peer_clocks import PeerClocks
from respkv.replication.replica.protocol.forward import Forward, ForwardAnswer
from respkv.replication.replica.protocol.forwarded_messages import SentMessages
from respkv.replication.replica.protocol.snapshot_transfer import SnapshotAck, SnapshotChunk


class Notifier(Protocol):
    """Delivers key changes and script-published messages to this node's clients."""

    def keys_changed(self, client: Client | None, changes: list[Change]) -> None:
        """Report the keys that a command changed; called only while `LocalState.changed` is set."""
        ...

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Deliver a message that a script published to a channel or shard channel."""
        ...

    def changes_missed(self) -> None:
        """Report that a replica has replaced its state, without reporting each change."""

    def messages_lost(self) -> None:
        """Report that messages of scripts were discarded, although their entry may commit."""


class Runtime(Clock):
    """The services that a node provides to its replicas: time, scheduling, syncs and replies."""

    rng: Rng
    notifier: Notifier
    storage: NodeStorage
    peer_clocks: PeerClocks
    awake_ms: int = 0  # a recent `monotonic_ms`; it precedes any stall that is not noticed yet
    check_stall: Callable[[], None]  # updates `awake_ms`, these intervals and the replicas' outages
    freezes: Intervals  # of the process
    long_turns: Intervals  # in which it ran, or waited for a CPU
    delayed_ms: int = DELAYED_MS  # `late-write-ms`
    late_ms: int = LATE_MS  # or more, if the options let a failover take longer
    clients_work_ms: int = 0  # the time that the batches of this node's clients have taken to run
    behind_ms: int = 1 << 30  # `on_behind` is called if a batch waits for more of that than this
    on_behind: Callable[[], None]
    on_undo: Callable[
        [int, list[int]], None
    ]  # gets the cost in milliseconds, and the call's traits
    send_messages: Callable[[], None]  # flushes the messages to peers
    inputs: int = 0  # counts the arrivals of requests from the node's clients
    has_readers: bool = False  # this turn has clients that need not wait for its sync
    has_quick_syncs: bool = False  # most of the recent ones took under a millisecond
    has_remote_peers: bool = False  # they can commit while this machine's disk stalls
    sent_messages: SentMessages | None = None  # of the forwarded batch that is being applied
    may_be_busy: bool = False  # set when a replica begins to reply BUSY; the node clears it
    send_broadcasts: Callable[[], None] | None = None  # set while BCAST invalidations wait
    slow_request_ms: int = 1 << 60  # `slowlog-log-slower-than`
    spike_seconds: float = 1e9  # `latency-monitor-threshold`
    on_spike: Callable[[str, float], None]

    def note_latency(self, event: str, seconds: float) -> None:
        """Pass a duration to the latency monitor, if it reaches the threshold."""
        if seconds >= self.spike_seconds:
            self.on_spike(event, seconds)

    def note_holder_wait(self, peer: int, waited_ms: int) -> None:
        """Record that entries which a quorum had have just waited for a holder of a lease."""

    def monotonic_us(self) -> int:
        """Like `monotonic_ms`, in microseconds."""
        raise NotImplementedError

    def notice_stall(self) -> None:
        """Record a stall that has just ended: any callback may be the first one after it."""
        if self.fast_monotonic_ms() - self.awake_ms >= STALL_MS:
            self.check_stall()

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule a call for the next turn."""
        raise NotImplementedError

    def call_later(self, seconds: float, call: Callable[[], object]) -> object:
        """Schedule a call; timers have a resolution of a millisecond."""
        raise NotImplementedError

    def request_end_of_turn(self) -> None:
        """Call `LogWriter.end_turn()` once all input of this turn has been handled."""
        raise NotImplementedError

    def start_sync(self, lsn: int) -> None:
        """Make the log durable up to `lsn`, then call `LogWriter.synced(lsn)`, at once or later."""
        raise NotImplementedError

    def is_time_up(self, began_ms: int) -> bool:
        """Return whether work started at `began_ms` (`monotonic_ms`) has used up its time slice."""
        raise NotImplementedError

    def set_watchdog(self, factor: int) -> None:
        """Let the rest of this turn take so many times the usual limit of CPU time."""

    def run_steps(self, steps: Steps[None]) -> None:
        """Run `steps` to completion, a few milliseconds per turn, serving clients in between."""
        raise NotImplementedError

    def run_blocking(
        self, call: Callable[[], None], then: Callable[[OSError | None], None]
    ) -> None:
        """Run a call that waits for the disk on a thread, and pass its error to `then` later."""
        raise NotImplementedError

    def prefetch(self, probe: Probe, then: Callable[[], None]) -> None:
        """Call `then` once the cold records of a probe have been read."""
        self.storage.prefetcher.read(probe, self, then)

    def replies_ready(self, client: Client) -> None:
        """Send `client.replies` before the turn ends."""
        raise NotImplementedError

    def fail(self, error: BaseException) -> None:
        """Stop the node with this error."""
        raise NotImplementedError


class Peers:
    """The transport from one partition's replica to the other nodes."""

    def send(
        self, message: Message | SnapshotChunk | SnapshotAck | Forward | ForwardAnswer
    ) -> None:
        """Send to `message.recipient`; the message may be lost, duplicated or delayed."""
        raise NotImplementedError

    def chunks_in_flight(self, peer: int) -> int:
        """Return how many snapshot chunks of all partitions that peer has yet to acknowledge."""
        raise NotImplementedError

    def send_read_round(self) -> None:
        """Send the latest read round, together with those of the node's other partitions."""
        raise NotImplementedError

    def leader_changed(self, leader_id: int, term: int) -> None:
        """Report the partition's current leader (0: unknown) and term."""
        raise NotImplementedError

    def sharded(self) -> None:
        """Report that the replica's state has left replicated mode; see `Replica.end_forwarding`."""

    def slots_changed(self) -> None:
        """Report that the replica's state now follows another split."""

    def redirection(self, client: Client, leader_id: int, argv: list[bytes]) -> bytes:
        """Return the error that redirects this client's command to the leader (0: unknown)."""
        raise NotImplementedError
