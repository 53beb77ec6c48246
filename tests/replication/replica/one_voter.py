"""A single replica on a faulty disk, with its turns and its clock driven by the test."""

from collections.abc import Callable
from typing import Any

from respkv.base.clock import Clock, SeededRng
from respkv.base.steps import Steps, failure_of, finish
from respkv.data import commands  # noqa: F401  (importing it declares them)
from respkv.data.commands.table import resolve
from respkv.data.log.wal import Wal
from respkv.data.wire.run import encode_command
from respkv.replication.consensus.messages import VOTE_REPLY, Message
from respkv.replication.replica.client import BlockedCallHandle, Client
from respkv.replication.replica.log_writer import LogWriter
from respkv.replication.replica.node_storage import NodeStorage
from respkv.replication.replica.peer_clocks import PeerClocks
from respkv.replication.replica.recovery import recovering_replica
from respkv.testing.simulation.faulty_disk import FaultyDisk

SEGMENT_BYTES = 4096


class RecordingClient(Client):
    """A client that records its replies; `closed` is set when an outcome is unknown."""

    def __init__(self) -> None:
        super().__init__()
        self.closed = False
        self.waits: list[BlockedCallHandle] = []

    def block(self, wait: BlockedCallHandle) -> None:
        """Record the blocked call, so that the test can end it."""
        self.waits.append(wait)

    def send_replies(self) -> None:
        """Leave the replies in `replies`."""

    def close_unknown(self) -> None:
        """Record that the connection was closed."""
        self.closed = True


class OneVoter(Clock):
    """A replica together with a fake of every interface in `respkv.replication.replica.runtime`."""

    inputs, has_quick_syncs, send_broadcasts = 0, True, None  # see `Runtime`
    awake_ms, delayed_ms, late_ms = 0, 1 << 60, 1 << 60
    clients_work_ms, behind_ms = 0, 1 << 60
    export_in_child = None  # see `CheckpointHooks`

    def __init__(self, disk: FaultyDisk, follower: int = 0) -> None:
        """`follower`, if given, is a second voter that grants its vote and then stays silent."""
        self.rng = SeededRng(1)
        self.notifier = self
        self.peer_clocks = PeerClocks()
        self.now = 1_700_000_000_000
        self.disk = disk
        self.storage = NodeStorage(disk, "data")
        self.wal = Wal.open(disk, "data", SEGMENT_BYTES)
        self.log_writer = LogWriter(self.wal, self, wait_for_sync=True, when_full=lambda: None)
        voters = [1, follower] if follower else [1]
        self.replica = finish(
            recovering_replica(self.wal, self.log_writer, self, self, 0, 1, voters, databases=1)
        )
        self._turn_requested = False
        self.replica.raft.campaign()
        self.log_writer.touch(self.replica)
        self.turns()
        if follower:
            self.replica.step(Message(VOTE_REPLY, follower, 1, self.replica.raft.term))
            self.turns()

    def now_ms(self) -> int:
        """Return the wall clock, which advances with `tick`."""
        return self.now

    def monotonic_ms(self) -> int:
        """Return the monotonic clock, which advances with `tick`."""
        return self.now

    def note_latency(self, event: str, seconds: float) -> None:
        """Do nothing: there is no latency monitor."""

    def notice_stall(self) -> None:
        """Do nothing: there is no process that could stall."""

    def monotonic_us(self) -> int:
        """Like `monotonic_ms`, in microseconds."""
        return 1000 * self.now

    def send(self, message: Any) -> None:
        """Drop the message."""

    def call_soon(self, call: Callable[[], object]) -> None:
        """Call at once."""
        call()

    def request_end_of_turn(self) -> None:
        """Request a turn, which `turns` runs."""
        self._turn_requested = True

    def start_sync(self, lsn: int) -> None:
        """Sync inline."""
        self.wal.sync_file.datasync()
        self.log_writer.synced(lsn)

    def is_time_up(self, began_ms: int) -> bool:
        """Never interrupt a script."""
        return False

    def set_watchdog(self, factor: int) -> None:
        """Do nothing: there is no watchdog."""

    def run_steps(self, steps: Steps[None]) -> None:
        """Run all steps without yielding."""
        finish(steps)

    def run_blocking(
        self, call: Callable[[], None], then: Callable[[OSError | None], None]
    ) -> None:
        """Run the call at once."""
        then(failure_of(call))

    def replies_ready(self, client: Client) -> None:
        """Do nothing: the clients record their replies."""

    def publish(self, channel: bytes, message: bytes, to_shard: bool) -> None:
        """Do nothing: there are no subscribers."""

    def changes_missed(self) -> None:
        """Do nothing: there are no subscribers."""

    messages_lost = changes_missed

    def leader_changed(self, leader_id: int, term: int) -> None:
        """Ignore the change of leader."""

    def redirection(self, client: Client, leader_id: int, argv: list[bytes]) -> bytes:
        """Return a fixed error instead of a redirect."""
        return b"LOADING"

    def before_truncating(self, partition, index):
        """Keep nothing: there are no backups."""
        return ()

    def is_log_needed(self, partition):
        """Return False: there are no splits."""
        return False

    def digest_begun(self, partition, index):
        """Do nothing: there are no peers."""

    def digest_computed(self, partition, index, digest):
        """Do nothing: there are no peers."""

    def turns(self) -> None:
        """End turns until no further turn is requested."""
        while self._turn_requested:
            self._turn_requested = False
            self.log_writer.end_turn()

    def tick(self) -> None:
        """Advance one heartbeat interval, as a node does."""
        self.now += 100
        if self.log_writer.idle:
            self.log_writer.seal()
        else:
            self.request_end_of_turn()
        self.replica.tick()
        self.turns()

    def submit(self, client: Client, *argv: bytes) -> None:
        """Submit one logged command without ending the turn."""
        command = resolve(list(argv))
        self.replica.submit_write(client, command, [list(argv)], encode_command(list(argv)))

    def write(self, client: Client, *argv: bytes) -> None:
        """Submit one command and end the turn."""
        self.submit(client, *argv)
        self.turns()
