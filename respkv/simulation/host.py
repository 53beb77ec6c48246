"""The simulated `Runtime` of a real `Node`: clocks, turns and fsyncs on virtual time."""

from collections.abc import Callable, Coroutine
from typing import Any

from respkv.clock import SeededRng
from respkv.config import Config
from respkv.keyspace.cache.cache import PAGE_BYTES
from respkv.keyspace.cache.value_records import ATTACHED_ELEMENTS
from respkv.log.apply_marks import ApplyMarks
from respkv.log.wal import Wal
from respkv.node.backup.service import BackupService
from respkv.node.clients.streamed_replies import StreamedReplyScheduler
from respkv.node.node import Node
from respkv.node.runtime.checkpoint_scheduler import CheckpointScheduler
from respkv.replica.client import Client
from respkv.replica.log_writer import LogWriter
from respkv.replica.node_storage import NodeStorage
from respkv.replica.replica import Replica
from respkv.replica.runtime import Runtime
from respkv.simulation.faulty_disk import FaultyDisk
from respkv.simulation.world import MILLISECOND, SECOND, World
from respkv.steps import Steps, failure_of

WALL_AT_START_MS = 1_700_000_000_000
DIRECTORY = "data"
CACHE_BYTES = (0, 2 << 10, 16 << 10, 64 << 20)  # each process draws one, so that replicas differ
PAGE_LIMITS = ((0, 16), (2, 128), (8, 64), (ATTACHED_ELEMENTS, PAGE_BYTES))  # likewise
PORT_BASE = 7000  # a node's port is this plus its number


class Timer:
    """A cancellable timer."""

    def __init__(self, call: Callable[[], object]) -> None:
        self._call: Callable[[], object] | None = call

    def cancel(self) -> None:
        """Cancel the call."""
        self._call = None

    def fire(self) -> None:
        """Run the call, unless it was cancelled."""
        if self._call is not None:
            self._call()


class SimulatedStreamedReplies(StreamedReplyScheduler):
    """Streams long replies in slices of random length, interleaved with other events."""

    def __init__(self, host: "Host") -> None:
        super().__init__(self, host, host.fail)
        self._host = host

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule the next slice after a random delay, which models one turn of the loop."""
        self._host.later(self._host.world.between(0, MILLISECOND), call)

    def call_later(self, seconds: float, call: Callable[[], object]) -> Timer:
        """Schedule a call on the host's clock."""
        return self._host.call_later(seconds, call)

    def has_time(self) -> bool:
        """Decide at random whether the current slice continues."""
        return self._host.world.happens(900)


class SimulatedProcess:
    """The `ProcessService` of a simulated node, which has no listeners, tasks or Sentinel port."""

    export_in_child = None

    def __init__(self, host: "Host") -> None:
        self._host = host

    def listen(self) -> None:
        """Do nothing: simulated clients and peers need no listener."""

    def stop(self) -> None:
        """Exit the simulated process."""
        self._host.retire()

    def spawn(self, work: Coroutine[object, object, None]) -> None:
        """Fail: a simulated node has no asyncio loop."""
        work.close()
        raise NotImplementedError("background tasks are not simulated")

    def grow(self) -> None:
        """Fail: a simulated node always has peers."""
        raise NotImplementedError("standalone mode is not simulated")

    def persist_users(self, rules: dict[bytes, bytes]) -> None:
        """Do nothing: a simulated node accepts no clients until it has loaded its log."""

    def stored_settings(self) -> bytes:
        """Return what an earlier process of this host has stored."""
        return self._host.stored_settings

    def persist_settings(self, content: bytes) -> None:
        """Store the shared options in the host, where they survive a restart."""
        self._host.stored_settings = content

    def on_users_changed(self) -> None:
        """Do nothing: there is no HTTP process."""

    def on_config_changed(self) -> None:
        """Do nothing: the options of the process are not simulated."""

    def on_leader_changed(self) -> None:
        """Do nothing: there are no Sentinel clients."""

    def on_cut_off(self) -> None:
        """Do nothing: there are no Sentinel clients."""


class Host(Runtime):
    """One simulated server process. Subclasses implement its life cycle."""

    # Set by the constructor of `Node`, like `send_messages`.
    on_end_of_turn: Callable[[], None]

    def __init__(self, world: World, number: int, options: dict[str, str]) -> None:
        self.world = world
        self.id = number
        self.rng = SeededRng(world.rng.below(1 << 62))
        self.disk = FaultyDisk(SeededRng(world.rng.below(1 << 62)))
        self.skew_ms = 0
        self.speed_per_mille = 1000
        self.sync_us = (50, 2000)
        self.disk_hangs_until = 0  # no sync completes before this time
        self.quick_syncs = 200  # per mille of syncs that complete inline, within the turn
        self.slow_scripts = 0  # per mille of a script's time checks that suspend it
        self.syncs, self.sync_seconds = 0, 0.0  # read by INFO; not counted in the simulator
        self.config = Config()
        for name, value in {**options, "port": f"{PORT_BASE + number}"}.items():
            self.config.set(name, value, "simulation")
        self.stored_settings = b""
        self.wal: Wal
        self.apply_marks: ApplyMarks
        self.log_writer: LogWriter
        self.reset()

    def reset(self) -> None:
        """Discard all in-memory state, as a process restart does."""
        self.background_syncs = 0  # those of `disk.syncs` that the event loop has not waited for
        self.current_client: Client | None = None
        self.before_replies: Callable[[], None] | None = None
        self._turn_requested = self._in_turn = False
        self._ready_clients: list[Client] = []
        self.storage = NodeStorage(self.disk, DIRECTORY)
        self.storage.volume.file_bytes_min, self.storage.volume.buffer_bytes = 2 << 10, 256
        pages, cache = divmod(self.rng.below(len(PAGE_LIMITS) * len(CACHE_BYTES)), len(CACHE_BYTES))
        self.cache_bytes = CACHE_BYTES[cache]
        self.storage.trim_cache(self.cache_bytes)
        budget = self.storage.budget
        budget.paged_elements, budget.page_bytes = PAGE_LIMITS[pages]
        host: Any = self  # implements the parts of `NodeRuntime` that the node uses
        self.node = Node(self.config, SimulatedProcess(self), host, host, f"{self.id}", float)
        self.node.config_changed()
        self.node.backups = BackupService(
            self.config, host, self.node.replicas, self.node.snapshot_managers
        )
        self.node.checkpoints = CheckpointScheduler(self.config, host, self.node.snapshot_managers)
        self.node.long_replies = SimulatedStreamedReplies(self)

    def retire(self) -> None:
        """Exit after the node was removed from its cluster."""
        raise NotImplementedError

    def later(self, delay: int, call: Callable[[], object]) -> None:
        """Schedule a call in this process; it is dropped if the process dies first."""
        raise NotImplementedError

    def adopt(self, replica: Replica) -> None:
        """Attach a replica to this node, and restore its apply marks."""
        self.node.adopt(replica)
        replica.restore_marks(self.marks_of(replica))

    def marks_of(self, replica: Replica) -> Any:
        """Return the marks in which a replica records the entry that it is applying."""
        return self.apply_marks.of(replica.partition)

    # --- Runtime -----------------------------------------------------------------------------

    def now_ms(self) -> int:
        """Return the wall clock, which is skewed and can jump."""
        return WALL_AT_START_MS + self.world.now // MILLISECOND + self.skew_ms

    def monotonic_ms(self) -> int:
        """Return the monotonic clock, which drifts slightly."""
        return self.world.now * self.speed_per_mille // (1000 * MILLISECOND)

    def monotonic_us(self) -> int:
        """Like `monotonic_ms`, in microseconds."""
        return self.world.now * self.speed_per_mille // 1000

    def request_end_of_turn(self) -> None:
        """Schedule the end of the turn after the other events of this instant."""
        if not self._turn_requested:
            self._turn_requested = True
            self.later(0, self.end_turn)

    def request_sending(self) -> None:
        """Make sure that queued messages are sent at the end of a turn."""
        if not self._in_turn:
            self.request_end_of_turn()

    def end_turn(self) -> None:
        """Write this turn's log entries, then send its peer messages and client replies."""
        self._turn_requested = False
        self._in_turn = True
        self.log_writer.end_turn()
        if self.before_replies is not None:
            callback, self.before_replies = self.before_replies, None
            callback()
        self._in_turn = False
        self.send_messages()
        ready, self._ready_clients = self._ready_clients, []
        for client in ready:
            client.send_replies()
        self.on_end_of_turn()

    def start_sync(self, lsn: int) -> None:
        """Sync the WAL, inline or after a random delay during which the node may crash."""
        self.send_messages()
        file = self.wal.sync_file
        self.has_quick_syncs = self.quick_syncs > 0
        if self.world.happens(self.quick_syncs) and self.world.now >= self.disk_hangs_until:
            file.datasync()
            self.log_writer.synced(lsn)
            return

        def complete() -> None:
            file.datasync()
            self.background_syncs += 1
            self._turn_requested = self._in_turn = True
            self.log_writer.synced(lsn)
            self.end_turn()

        self._use_disk(self.world.between(*self.sync_us), complete)

    def _use_disk(self, delay: int, call: Callable[[], None]) -> None:
        """Run `call` after a delay, and not while the disk hangs."""

        def attempt() -> None:
            if self.world.now < self.disk_hangs_until:
                self._use_disk(50 * MILLISECOND, call)
            else:
                call()

        self.later(delay, attempt)

    def is_time_up(self, began_ms: int) -> bool:
        """Decide at random whether a running script has used up its time slice."""
        stops = self.world.happens(self.slow_scripts)
        self.world.count("scripts left in the middle", stops)
        return stops

    def run_steps(self, steps: Steps[None]) -> None:
        """Run an incremental job, one step per event."""
        if next(steps, None) is not None:
            self.later(self.step_time(), lambda: self.run_steps(steps))

    def run_blocking(
        self, call: Callable[[], None], then: Callable[[OSError | None], None]
    ) -> None:
        """Run a call after a random delay, and `then` after another; the node may crash in between."""

        def run() -> None:
            before = self.disk.syncs
            failure = failure_of(call)
            self.background_syncs += self.disk.syncs - before
            self.later(self.world.between(0, MILLISECOND), lambda: then(failure))

        self._use_disk(self.world.between(*self.sync_us), run)

    def step_time(self) -> int:
        """Return the delay before the next step, in microseconds."""
        return self.world.between(100, MILLISECOND)

    def replies_ready(self, client: Client) -> None:
        """Queue a client's replies for the end of the turn."""
        if client is not self.current_client:
            self._ready_clients.append(client)
            self.request_sending()

    def begin_input(self, client: Client) -> None:
        """Do nothing: a simulated turn always ends in an event of its own."""

    def end_input(self) -> None:
        """Do nothing, like `begin_input`."""

    def input_answered(self, client: Client) -> None:
        """Send the replies immediately, since only one client is read at a time."""
        client.send_replies()

    def input_partly_answered(self, client: Client) -> None:
        """Send the replies immediately: coalescing them would only save system calls."""
        client.send_replies()

    def fail(self, error: BaseException) -> None:
        """Raise the error, so that the simulation fails."""
        raise error

    # --- the event loop ----------------------------------------------------------------------

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule a call after the other events of this instant."""
        self.later(0, call)

    def call_later(self, seconds: float, call: Callable[[], object]) -> Timer:
        """Schedule a call after `seconds` on this machine's drifting clock."""
        timer = Timer(call)
        self.later(int(seconds * SECOND) * 1000 // self.speed_per_mille, timer.fire)
        return timer
